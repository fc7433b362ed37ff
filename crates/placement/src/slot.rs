//! Hash slots, exactly as in Redis Cluster: CRC16 (XMODEM) of the key or of its hash tag.

use std::fmt;

use memchr::memchr;

/// How many slots there are.
pub const SLOT_COUNT: u16 = 16_384;

/// One of the [`SLOT_COUNT`] hash slots; a key has exactly one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(u16);

impl Slot {
    /// Returns the slot of a key.
    #[must_use]
    pub fn of(key: &[u8]) -> Self {
        Self(crc16_without_brace(key).unwrap_or_else(|| crc16_of_tag(key)) % SLOT_COUNT)
    }

    /// Returns the slot with a number, if there is one.
    #[must_use]
    pub const fn new(number: u16) -> Option<Self> {
        if number < SLOT_COUNT { Some(Self(number)) } else { None }
    }

    /// Returns the number, below [`SLOT_COUNT`].
    #[must_use]
    pub const fn number(self) -> u16 {
        self.0
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The part of a key that is hashed: the bytes between the first `{` and the next `}`, so that
/// related keys can share a slot; the whole key if there is no such part or it is empty.
fn hash_tag(key: &[u8]) -> &[u8] {
    let Some(open) = memchr(b'{', key) else { return key };
    let rest = &key[open + 1..];
    match memchr(b'}', rest) {
        None | Some(0) => key,
        Some(close) => &rest[..close],
    }
}

#[inline(never)]
fn crc16_of_tag(key: &[u8]) -> u16 {
    crc16(hash_tag(key))
}

/// The CRC of a key that has no `{`, as most keys do, in one pass.
fn crc16_without_brace(key: &[u8]) -> Option<u16> {
    let (front, eights) = key.as_rchunks();
    let Some(first) = key.first_chunk() else {
        return front.iter().try_fold(0, |crc, it| (*it != b'{').then(|| add_byte(crc, *it)));
    };
    // Leading zeros do not change this CRC, so the odd bytes at the front take one step too.
    let padded = (u64::from_be_bytes(*first) >> 8 >> (56 - 8 * front.len())).to_be_bytes();
    let add = |crc, bytes: &[u8; 8]| (!has_brace(*bytes)).then(|| add_eight(crc, bytes));
    eights.iter().try_fold(if front.is_empty() { 0 } else { add(0, &padded)? }, add)
}

fn has_brace(bytes: [u8; 8]) -> bool {
    const ONES: u64 = u64::from_ne_bytes([1; 8]);
    let differing = u64::from_ne_bytes(bytes) ^ (ONES * u64::from(b'{'));
    differing.wrapping_sub(ONES) & !differing & ONES << 7 != 0
}

/// CRC16/XMODEM: polynomial 0x1021, initial value 0, no reflection, no final inversion.
fn crc16(bytes: &[u8]) -> u16 {
    let (eights, rest) = bytes.as_chunks();
    rest.iter().copied().fold(eights.iter().fold(0, add_eight), add_byte)
}

/// Slicing-by-8.
#[inline]
#[expect(clippy::trivially_copy_pass_by_ref, reason = "loading a byte is cheaper than shifting")]
fn add_eight(crc: u16, bytes: &[u8; 8]) -> u16 {
    let at = |index: usize, byte: u8| CRC16_TABLES[7 - index][usize::from(byte)];
    let [high, low] = crc.to_be_bytes();
    let front = at(0, high ^ bytes[0]) ^ at(1, low ^ bytes[1]);
    (2..8).fold(front, |crc, index| crc ^ at(index, bytes[index]))
}

fn add_byte(crc: u16, byte: u8) -> u16 {
    let [high, low] = crc.to_be_bytes();
    u16::from_be_bytes([low, 0]) ^ CRC16_TABLES[0][usize::from(high ^ byte)]
}

/// Entry `[n][byte]` is the CRC of `byte` followed by `n` zero bytes.
static CRC16_TABLES: [[u16; 256]; 8] = crc16_tables();

const fn crc16_tables() -> [[u16; 256]; 8] {
    let mut tables = [[0; 256]; 8];
    let mut index: u16 = 0;
    while index < 256 {
        let (mut crc, mut behind) = (index << 8, 0);
        while behind < 8 {
            let mut bit = 0;
            while bit < 8 {
                crc = if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
                bit += 1;
            }
            tables[behind][index as usize] = crc;
            behind += 1;
        }
        index += 1;
    }
    tables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crc16_gives_the_known_values() {
        assert_eq!(crc16(b""), 0);
        assert_eq!(crc16(b"A"), 0x58E5);
        assert_eq!(crc16(b"123456789"), 0x31C3);
        assert_eq!(CRC16_TABLES[0][..4], [0x0000, 0x1021, 0x2042, 0x3063]);
        assert_eq!(CRC16_TABLES[0][255], 0x1EF0);
    }

    #[test]
    fn keys_have_the_slots_that_redis_gives_them() {
        let check = |key: &[u8], slot| assert_eq!(Slot::of(key).number(), slot, "{key:?}");
        check(b"", 0);
        check(b"foo", 12_182);
        check(b"bar", 5_061);
        check(b"hello", 866);
        check(b"somekey", 11_058);
        check(b"foo{hash_tag}", 2_515);
        check(b"bar{hash_tag}", 2_515);
        check(b"123456789", 0x31C3);
    }

    #[test]
    fn a_tag_counts_at_any_offset() {
        for (before, after) in (0..20).flat_map(|before| [(before, 0), (before, 9)]) {
            let key = format!("{}{{foo}}{}", "z".repeat(before), "|".repeat(after));
            assert_eq!(Slot::of(key.as_bytes()).number(), 12_182, "{key}");
        }
    }

    #[test]
    fn keys_of_every_length_have_the_crc_of_their_bytes() {
        let bytes = Vec::from_iter((1..=40_u8).map(|at| at.wrapping_mul(77)));
        for key in (0..bytes.len()).map(|size| &bytes[..size]) {
            let expected = key.iter().copied().fold(0, add_byte);
            assert_eq!(crc16_without_brace(key), (!key.contains(&b'{')).then_some(expected));
        }
    }

    #[test]
    fn only_the_first_pair_of_braces_counts() {
        let check = |key: &'static [u8], tag: &[u8]| assert_eq!(hash_tag(key), tag, "{key:?}");
        check(b"plain", b"plain");
        check(b"{user1000}.following", b"user1000");
        check(b"foo{bar}{zap}", b"bar");
        check(b"foo{{bar}}zap", b"{bar");
        check(b"foo{}{bar}", b"foo{}{bar}");
        check(b"{}", b"{}");
        check(b"{}key", b"{}key");
        check(b"open{only", b"open{only");
        check(b"close}only", b"close}only");
        check(b"close}first{tag}", b"tag");
        check(b"ends{", b"ends{");
        check(b"{a}", b"a");
        check(b"bytes{\x00\xff}\x80", b"\x00\xff");
    }

    #[test]
    fn numbers_beyond_the_last_slot_are_refused() {
        assert_eq!(Slot::new(16_383).map(Slot::number), Some(16_383));
        assert_eq!(Slot::new(16_384), None);
    }
}
