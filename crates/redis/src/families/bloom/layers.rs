//! Where the bits of a Bloom filter are.
//!
//! ```text
//! header   "BLOOM 1\n" | capacity 4 B | expansion 2 B | writes 2 B | for each layer, 8 B
//! layer n  the 2^(11+n) bits from bit 2^(11+n) on; bit k-1 of its 8 B says it has k hashes
//! ```
//!
//! A layer's place depends on nothing but its size, and the hashes of an item are the first k of
//! one sequence. So the union of two filters has all items of both, even if two datacenters have
//! created them with other sizes: a lookup tries every layer, with the fewest hashes that it was
//! given.

use std::f64::consts::LN_2;
use std::ops::Range;

use api::{BitOverflow, Field, FieldStep, Operation, Sign, StringOperation};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::refusal::Refusal;

const MAGIC: [u8; 8] = *b"BLOOM 1\n";
const LAYERS_COUNT: u32 = 21;
const SIZE_MIN: u64 = 1 << 11;
const HASHES_COUNT_MAX: u32 = 64;
pub(super) const HEADER_SIZE: usize = 16 + 8 * LAYERS_COUNT as usize;
/// So many bits of a layer tell how full it is, to about one percent.
const SAMPLE_SIZE: u64 = 4096;

/// What a filter is created for. The defaults are those of Redis.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizing {
    pub(super) error: f64,
    pub(super) capacity: u32,
    /// By how much the capacity grows; 0 if it does not.
    pub(super) expansion: u16,
}

impl Default for Sizing {
    fn default() -> Self {
        Self { error: 0.01, capacity: 100, expansion: 2 }
    }
}

/// The header of a filter.
#[derive(Clone, Debug)]
pub(super) struct Filter {
    first_capacity: u32,
    pub(super) expansion: u16,
    /// From the smallest to the largest; never empty.
    pub(super) layers: Vec<Layer>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Layer {
    number: u32,
    /// A bit for each number of hashes with which it was filled.
    hashes: u64,
}

impl Layer {
    fn new(number: u32, hashes_count: u32) -> Option<Self> {
        let hashes = 1 << (hashes_count.clamp(1, HASHES_COUNT_MAX) - 1);
        (number < LAYERS_COUNT).then_some(Self { number, hashes })
    }

    pub(super) const fn size(self) -> u64 {
        SIZE_MIN << self.number
    }

    pub(super) const fn bits(self) -> Range<u64> {
        self.size()..2 * self.size()
    }

    pub(super) fn sample(self) -> Range<u64> {
        self.size()..self.size() + self.size().min(SAMPLE_SIZE)
    }

    const fn fewest_hashes(self) -> u32 {
        self.hashes.trailing_zeros() + 1
    }

    const fn most_hashes(self) -> u32 {
        self.hashes.ilog2() + 1
    }

    /// How many items set half of its bits.
    pub(super) fn capacity(self) -> u64 {
        self.estimate(self.size() / 2)
    }

    /// How many items set so many bits.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "rounded")]
    pub(super) fn estimate(self, set_count: u64) -> u64 {
        let (size, set) = (self.size() as f64, set_count.min(self.size() - 1) as f64);
        (-size / f64::from(self.most_hashes()) * (-set / size).ln_1p()).round() as u64
    }

    fn bits_of(self, item: &[u8], count: u32) -> impl Iterator<Item = Field> + use<> {
        let hash = xxh3_64_with_seed(item, self.number.into()).to_le_bytes();
        (0..count).map(move |index| {
            let offset = self.size() + xxh3_64_with_seed(&hash, index.into()) % self.size();
            Field { sign: Sign::Unsigned, width: 1, offset }
        })
    }
}

impl Filter {
    pub(super) fn new(Sizing { error, capacity, expansion }: Sizing) -> Result<Self, Refusal> {
        // Each further layer has one more hash, and so half the errors: they sum to twice the
        // first.
        let error = if expansion > 0 { error / 2.0 } else { error };
        let is_enough = |count: &u32| 0.5_f64.powf((*count).into()) <= error;
        let hashes_count = (1..HASHES_COUNT_MAX).find(is_enough).unwrap_or(HASHES_COUNT_MAX);
        // The sample may find a layer full a little early.
        let needed = 1.1 * f64::from(capacity) * f64::from(hashes_count) / LN_2;
        let mut layers = (0..LAYERS_COUNT).filter_map(|number| Layer::new(number, hashes_count));
        let layer = layers.find(|layer| layer.size() as f64 >= needed);
        let layer = layer.ok_or(Refusal::text("ERR a Bloom filter may have at most 2^31 bits"))?;
        Ok(Self { first_capacity: capacity, expansion, layers: vec![layer] })
    }

    pub(super) fn read(header: &[u8]) -> Option<Self> {
        let mut words = header.strip_prefix(&MAGIC)?.as_chunks::<8>().0.iter().copied();
        let [a, b, c, d, e, f, ..] = words.next()?;
        let layers = (0..).zip(words.map(u64::from_be_bytes)).filter(|(_, hashes)| *hashes != 0);
        let layers: Vec<_> = layers.map(|(number, hashes)| Layer { number, hashes }).collect();
        let (first_capacity, expansion) =
            (u32::from_be_bytes([a, b, c, d]), u16::from_be_bytes([e, f]));
        (!layers.is_empty()).then_some(Self { first_capacity, expansion, layers })
    }

    /// The layer that items are added to.
    pub(super) fn top(&self) -> Layer {
        self.layers[self.layers.len() - 1]
    }

    /// What was reserved, and what the further layers hold.
    pub(super) fn capacity(&self) -> u64 {
        let further = self.layers[1..].iter().map(|layer| layer.capacity());
        u64::from(self.first_capacity) + further.sum::<u64>()
    }

    /// Returns the filter with a top layer that has room, given the set bits of its sample.
    pub(super) fn with_room(&self, sample_count: u64) -> Option<Self> {
        let (top, mut grown) = (self.top(), self.clone());
        if 2 * sample_count >= top.size().min(SAMPLE_SIZE) {
            let step = self.expansion.checked_ilog2()?.max(1);
            let number = (top.number + step).min(LAYERS_COUNT - 1).max(top.number + 1);
            grown.layers.push(Layer::new(number, top.most_hashes() + 1)?);
        }
        Some(grown)
    }

    /// Reads the bits of items in all layers, for [`Self::found`].
    pub(super) fn probe(&self, items: &[Vec<u8>]) -> Operation {
        let of_item =
            |item| self.layers.iter().flat_map(move |it| it.bits_of(item, it.fewest_hashes()));
        let steps = items.iter().map(Vec::as_slice).flat_map(of_item).map(FieldStep::Get).collect();
        Operation::String(StringOperation::BitFields { steps })
    }

    /// Says for each item whether a layer has all its bits.
    pub(super) fn found(&self, bits: &[Option<i64>]) -> impl Iterator<Item = bool> {
        let counts = || self.layers.iter().map(|layer| layer.fewest_hashes() as usize);
        bits.chunks(counts().sum()).map(move |mut bits| {
            let mut layers = counts().map_while(|count| bits.split_off(..count));
            layers.any(|bits| bits.iter().all(|bit| *bit == Some(1)))
        })
    }

    /// Sets the bits of items, and the header.
    pub(super) fn write<'a>(&self, items: impl IntoIterator<Item = &'a [u8]>) -> Operation {
        let top = self.top();
        let field = |at: u32, width| Field { sign: Sign::Signed, width, offset: u64::from(at) * 8 };
        let header = [
            (field(0, 64), i64::from_be_bytes(MAGIC)),
            (field(8, 32), self.first_capacity.into()),
            (field(12, 16), self.expansion.into()),
            (field(16 + 8 * top.number, 64), top.hashes.cast_signed()),
        ];
        let bits = items.into_iter().flat_map(|item| top.bits_of(item, top.most_hashes()));
        let all = header.into_iter().chain(bits.map(|bit| (bit, 1)));
        let steps = all.map(|(field, value)| FieldStep::Set(field, value, BitOverflow::Wrap));
        // Only a header that changes is written, and so outlives a concurrent deletion.
        let steps = steps.chain([FieldStep::Add(field(14, 16), 1, BitOverflow::Wrap)]);
        Operation::String(StringOperation::BitFields { steps: steps.collect() })
    }
}
