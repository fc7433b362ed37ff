//! A partition's Bloom filter, with about 1 % false positives.
//!
//! A split block Bloom filter (Putze, Sanders, Singler 2007; as in Parquet): a hash picks one block
//! of 32 bytes and sets one bit in each of its eight words, so that a query touches one cache line.

use codec::{DecodeError, Reader, put_varint};

const BITS_PER_KEY: usize = 12;
const WORDS: usize = 8;
const BLOCK_BYTES: usize = WORDS * 4;
const SALTS: [u32; WORDS] = [
    0x47b6_137b,
    0x4497_4d91,
    0x8824_ad5b,
    0xa2b7_289d,
    0x7054_95c7,
    0x2df1_424b,
    0x9efc_4947,
    0x5c6b_fb31,
];

/// The filter of one partition.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    blocks: Vec<[u32; WORDS]>,
}

impl Filter {
    /// Makes the filter of some hashes.
    pub(crate) fn of(hashes: &[u64]) -> Self {
        let count = (hashes.len() * BITS_PER_KEY).div_ceil(32 * WORDS).max(1);
        let mut filter = Self { blocks: vec![[0; WORDS]; count] };
        for hash in hashes {
            let block = filter.block(*hash);
            for (word, bit) in filter.blocks[block].iter_mut().zip(bits(*hash)) {
                *word |= bit;
            }
        }
        filter
    }

    /// False when the hash was certainly never inserted.
    pub(crate) fn may_contain(&self, hash: u64) -> bool {
        let block = &self.blocks[self.block(hash)];
        block.iter().zip(bits(hash)).all(|(word, bit)| word & bit != 0)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.blocks.capacity() * size_of::<[u32; WORDS]>()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.blocks.len() as u64);
        self.blocks.iter().flatten().for_each(|word| out.extend_from_slice(&word.to_le_bytes()));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let count = reader.count("filter", 1 << 27)?;
        let bytes = reader.take(count * BLOCK_BYTES)?;
        let (words, _) = bytes.as_chunks();
        let (blocks, _) = words.as_chunks::<WORDS>();
        let blocks: Vec<_> = blocks.iter().map(|block| block.map(u32::from_le_bytes)).collect();
        if blocks.is_empty() { Err(DecodeError::Truncated) } else { Ok(Self { blocks }) }
    }

    fn block(&self, hash: u64) -> usize {
        (((hash >> 32) * self.blocks.len() as u64) >> 32) as usize
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the lower half picks the bits")]
fn bits(hash: u64) -> impl Iterator<Item = u32> {
    let low = hash as u32;
    SALTS.iter().map(move |salt| 1 << (low.wrapping_mul(*salt) >> 27))
}

#[cfg(test)]
mod tests {
    use super::Filter;
    use codec::Reader;

    #[test]
    fn has_no_false_negatives_and_few_false_positives() {
        let mut rng = fastrand::Rng::with_seed(1);
        let members: Vec<u64> = (0..10_000).map(|_| rng.u64(..)).collect();
        let mut bytes = Vec::new();
        Filter::of(&members).encode(&mut bytes);
        let read = Filter::decode(&mut Reader::new(&bytes)).unwrap();
        assert!(members.iter().all(|member| read.may_contain(*member)));
        let wrong = (0..100_000).filter(|_| read.may_contain(rng.u64(..))).count();
        assert!(wrong < 1_500, "{wrong} of 100000");
        assert!(Filter::decode(&mut Reader::new(&bytes[..bytes.len() - 1])).is_err());
        assert!(Filter::decode(&mut Reader::new(&[0])).is_err(), "an empty filter");
    }
}
