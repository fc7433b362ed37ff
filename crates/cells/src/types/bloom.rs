//! The Bloom filter: a header and layers of bits in a [`bitmap`](super::bitmap).
//!
//! ```text
//! header   "BLOOM 1\n" | capacity 4 B | expansion 2 B | 2 B, not 0 if items are scattered
//!          | for each layer, 8 B | 1 B, not 0 if items are in blocks
//! layer n  the 2^(11+n) bits from bit 2^(11+n) on; bit k-1 of its 8 B says it has k hashes
//! ```
//!
//! A layer's place depends on nothing but its size, and the hashes of an item are the first k of
//! one sequence. So the union of two filters has all items of both, even if two datacenters have
//! created them with other sizes: a lookup tries every layer, with the fewest hashes that it was
//! given, and every [`Spread`].
//!
//! All bits of an item lie in one chunk, so that it costs one cell (Putze, Sanders and Singler,
//! "Cache-, Hash- and Space-Efficient Bloom Filters", section 3). Items go into the highest layer.
//! Unlike in the paper, no chunk is filled beyond half, which keeps the error rate: a larger layer
//! follows instead. Nothing is counted, since counts would not merge.

use std::f64::consts::LN_2;
use std::ops::Range;

use codec::{Coded, DecodeError, Reader};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::TypeError;
use super::bitmap::{CHUNK_SIZE, Edit};
use crate::ReadCells;

const MAGIC: [u8; 8] = *b"BLOOM 1\n";
const LAYERS_COUNT: u32 = 21;
const SIZE_MIN: usize = 1 << 11;
const HASHES_COUNT_MAX: u32 = 64;
/// The bytes of a header.
pub const HEADER_SIZE: usize = IN_BLOCKS + 1;
/// Where the header says how items are spread.
const SCATTERED: Range<usize> = 14..16;
const IN_BLOCKS: usize = 16 + 8 * LAYERS_COUNT as usize;
/// The bits of a chunk.
const BLOCK_SIZE: u64 = 8 * CHUNK_SIZE as u64;
/// Where the header has the capacity and the expansion, of which one creation must count whole.
const SIZING: Range<usize> = 8..14;

/// What a filter is created for. The defaults are those of Redis.
#[derive(Clone, Copy, Debug)]
pub struct Sizing {
    /// The share of absent items that may be found.
    pub error: f64,
    /// How many items the first layer takes.
    pub capacity: u32,
    /// By how much the capacity grows; 0 if it does not.
    pub expansion: u16,
}

impl Default for Sizing {
    fn default() -> Self {
        Self { error: 0.01, capacity: 100, expansion: 2 }
    }
}

/// The header of a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    first_capacity: u32,
    expansion: u16,
    /// New items get the first.
    spreads: &'static [Spread],
    /// From the smallest to the largest; never empty.
    layers: Vec<Layer>,
}

/// Where in a layer the bits of an item are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Spread {
    /// In one chunk.
    InBlocks,
    /// Anywhere, as in the filters of release 0.2. Chunks fill more evenly, so it needs less room.
    Scattered,
}

/// One array of bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layer {
    number: u32,
    /// A bit for each number of hashes with which it was filled.
    hashes: u64,
}

/// A filter to which one command adds items.
#[derive(Debug)]
pub struct Adding<'e, 'c, R> {
    edit: &'e mut Edit<'c, R>,
    filter: Filter,
    has_added: bool,
}

impl Spread {
    /// How many times the room for its items a layer needs, so that no chunk is full before.
    fn margin(self, hashes_count: u32) -> f64 {
        const DEVIATIONS_COUNT: f64 = 6.0;
        let items_per_block = BLOCK_SIZE as f64 * LN_2 / f64::from(hashes_count);
        match self {
            Self::InBlocks => 1.0 + DEVIATIONS_COUNT / items_per_block.sqrt(),
            Self::Scattered => 1.1,
        }
    }
}

impl Layer {
    fn new(number: u32, hashes_count: u32) -> Option<Self> {
        let hashes = 1 << (hashes_count.clamp(1, HASHES_COUNT_MAX) - 1);
        (number < LAYERS_COUNT).then_some(Self { number, hashes })
    }

    /// Returns its number of bits.
    #[must_use]
    pub const fn size(self) -> u64 {
        (SIZE_MIN as u64) << self.number
    }

    /// Returns the offsets of its bits.
    #[must_use]
    pub const fn bits(self) -> Range<u64> {
        self.size()..2 * self.size()
    }

    /// Returns the offsets of its bytes.
    #[must_use]
    pub const fn bytes(self) -> Range<usize> {
        let size = (SIZE_MIN / 8) << self.number;
        size..2 * size
    }

    const fn fewest_hashes(self) -> u32 {
        self.hashes.trailing_zeros() + 1
    }

    const fn most_hashes(self) -> u32 {
        self.hashes.ilog2() + 1
    }

    /// How many items it takes before one of its chunks may be full.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "rounded")]
    fn capacity(self, spread: Spread) -> u64 {
        (self.estimate(self.size() / 2) as f64 / spread.margin(self.most_hashes())) as u64
    }

    /// Returns how many items set so many bits.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "rounded")]
    pub fn estimate(self, set_count: u64) -> u64 {
        let (size, set) = (self.size() as f64, set_count.min(self.size() - 1) as f64);
        (-size / f64::from(self.most_hashes()) * (-set / size).ln_1p()).round() as u64
    }

    #[inline]
    fn bits_of(self, item: &[u8], spread: Spread, count: u32) -> impl Iterator<Item = u64> + use<> {
        let (hash, size) = (xxh3_64_with_seed(item, self.number.into()), self.size());
        let reach = if spread == Spread::InBlocks { size.min(BLOCK_SIZE) } else { size };
        let start = size | hash & (size - reach);
        let hash = hash.to_le_bytes();
        (0..count).map(move |index| start | xxh3_64_with_seed(&hash, index.into()) & (reach - 1))
    }
}

impl Filter {
    /// Returns an empty filter; `None` if no layer is large enough.
    #[must_use]
    pub fn new(Sizing { error, capacity, expansion }: Sizing) -> Option<Self> {
        // Each further layer has one more hash, and so half the errors: they sum to twice the
        // first.
        let error = if expansion > 0 { error / 2.0 } else { error };
        let is_enough = |count: &u32| 0.5_f64.powf((*count).into()) <= error;
        let hashes_count = (1..HASHES_COUNT_MAX).find(is_enough).unwrap_or(HASHES_COUNT_MAX);
        let needed = f64::from(capacity) * f64::from(hashes_count) / LN_2;
        [&[Spread::InBlocks], &[Spread::Scattered]].into_iter().find_map(|spreads| {
            let needed = needed * spreads[0].margin(hashes_count);
            let mut layers = (0..LAYERS_COUNT).filter_map(|it| Layer::new(it, hashes_count));
            let layer = layers.find(|layer| layer.size() as f64 >= needed)?;
            Some(Self { first_capacity: capacity, expansion, spreads, layers: vec![layer] })
        })
    }

    /// Reads a header; `None` if it is not that of a filter.
    #[must_use]
    pub fn of_header(header: &[u8]) -> Option<Self> {
        let mut words = header.strip_prefix(&MAGIC)?.as_chunks::<8>().0.iter().copied();
        let [a, b, c, d, e, f, ..] = words.next()?;
        let layers =
            (0..LAYERS_COUNT).zip(words.map(u64::from_be_bytes)).filter(|(_, hashes)| *hashes != 0);
        let layers: Vec<_> = layers.map(|(number, hashes)| Layer { number, hashes }).collect();
        let (first_capacity, expansion) =
            (u32::from_be_bytes([a, b, c, d]), u16::from_be_bytes([e, f]));
        let spreads: &[_] = match (header.get(IN_BLOCKS), &header[SCATTERED]) {
            (None | Some(0), _) => &[Spread::Scattered],
            (_, [0, 0]) => &[Spread::InBlocks],
            _ => &[Spread::InBlocks, Spread::Scattered],
        };
        (!layers.is_empty()).then_some(Self { first_capacity, expansion, spreads, layers })
    }

    /// Returns its header.
    #[must_use]
    pub fn header(&self) -> Vec<u8> {
        let mut header =
            [&MAGIC[..], &self.first_capacity.to_be_bytes(), &self.expansion.to_be_bytes()]
                .concat();
        header.resize(HEADER_SIZE, 0);
        header[SCATTERED.start] = self.spreads.contains(&Spread::Scattered).into();
        header[IN_BLOCKS] = self.spreads.contains(&Spread::InBlocks).into();
        for layer in &self.layers {
            header[16 + 8 * layer.number as usize..][..8]
                .copy_from_slice(&layer.hashes.to_be_bytes());
        }
        header
    }

    /// Returns its layers, from the smallest to the largest.
    #[must_use]
    pub fn layers(&self) -> &[Layer] {
        &self.layers
    }

    /// Returns by how much the capacity grows; 0 if it does not.
    #[must_use]
    pub const fn expansion(&self) -> u16 {
        self.expansion
    }

    /// Returns what was reserved, and what the further layers hold.
    #[must_use]
    pub fn capacity(&self) -> u64 {
        let further = self.layers[1..].iter().map(|layer| layer.capacity(self.spreads[0]));
        u64::from(self.first_capacity) + further.sum::<u64>()
    }

    /// Returns the most bits that one item may take to find and to add.
    #[must_use]
    pub fn bits_count_max(&self) -> usize {
        self.layers.iter().chain([&self.top()]).map(|layer| layer.most_hashes() as usize).sum()
    }

    /// Returns whether a layer has all bits of an item.
    ///
    /// # Errors
    /// Those of `is_set`, which reads a bit.
    pub fn has<E>(
        &self,
        item: &[u8],
        mut is_set: impl FnMut(u64) -> Result<bool, E>,
    ) -> Result<bool, E> {
        for layer in self.layers.iter().rev() {
            'spreads: for spread in self.spreads {
                for offset in layer.bits_of(item, *spread, layer.fewest_hashes()) {
                    if !is_set(offset)? {
                        continue 'spreads;
                    }
                }
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The layer that items are added to.
    fn top(&self) -> Layer {
        self.layers[self.layers.len() - 1]
    }

    /// The layer that follows when the top one is full.
    fn next_layer(&self) -> Option<Layer> {
        let (top, step) = (self.top(), self.expansion.checked_ilog2()?.max(1));
        let number = (top.number + step).min(LAYERS_COUNT - 1).max(top.number + 1);
        Layer::new(number, top.most_hashes() + 1)
    }
}

impl<'e, 'c, R: ReadCells> Adding<'e, 'c, R> {
    /// Begins to add to the filter of a bitmap, or to create one in an empty bitmap.
    pub const fn begin(edit: &'e mut Edit<'c, R>, filter: Filter) -> Self {
        Self { has_added: edit.size() == 0, edit, filter }
    }

    /// Adds an item. Returns whether it was absent; `None` if it was, and there is no room.
    ///
    /// # Errors
    /// Reading failed, or a `Malformed` cell.
    pub fn add(&mut self, item: &[u8]) -> Result<Option<bool>, TypeError> {
        if self.filter.has(item, |offset| self.edit.bit(offset))? {
            return Ok(Some(false));
        }
        if !self.has_room(item)? {
            let Some(next) = self.filter.next_layer() else { return Ok(None) };
            self.filter.layers.push(next);
        }
        let top = self.filter.top();
        for offset in top.bits_of(item, self.filter.spreads[0], top.most_hashes()) {
            self.edit.set_bit(offset)?;
        }
        self.has_added = true;
        Ok(Some(true))
    }

    /// Writes the header with every new item, so that it outlives a concurrent deletion.
    ///
    /// # Errors
    /// Reading failed, or a `Malformed` cell.
    pub fn finish(self) -> Result<(), TypeError> {
        if !self.has_added {
            return Ok(());
        }
        let (header, mut old) = (self.filter.header(), [0; HEADER_SIZE]);
        self.edit.read(0, &mut old)?;
        // A clear bit that was written could undo the hashes that another datacenter has set.
        let mut mask = Vec::from_iter(header.iter().zip(old).map(|(new, old)| new & !old));
        if header[SIZING] != old[SIZING] {
            mask[SIZING].fill(u8::MAX);
        }
        self.edit.write(0, &header, &mask)
    }

    /// Returns how many chunks it has read or written.
    #[must_use]
    pub const fn chunks_count(&self) -> usize {
        self.edit.chunks_count()
    }

    /// Whether the chunk of the top layer that has the first bit of an item is less than half full.
    fn has_room(&mut self, item: &[u8]) -> Result<bool, TypeError> {
        let top = self.filter.top();
        let first = top.bits_of(item, self.filter.spreads[0], 1).sum::<u64>();
        let size = top.size().min(BLOCK_SIZE);
        Ok(2 * self.edit.count_bits(first - first % size)? < size)
    }
}

impl Coded for Filter {
    fn put(&self, out: &mut Vec<u8>) {
        self.header().put(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::of_header(&<Vec<u8>>::read(reader)?).ok_or(DecodeError::Inconsistent("Bloom filter"))
    }
}
