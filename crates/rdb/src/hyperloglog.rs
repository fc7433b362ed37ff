//! The string in which Redis keeps a `HyperLogLog`.
//!
//! ```text
//! "HYLL" | 0 dense, 1 sparse | 3 B unused | cached count 8 B LE, stale if its top bit is set
//! dense:  16,384 registers of 6 bits, little-endian
//! sparse: 00zzzzzz or 01zzzzzz zzzzzzzz: z + 1 zeros | 1vvvvvnn: n + 1 times v + 1
//! ```

const REGISTERS_COUNT: usize = 1 << 14;
const RANK_MAX: u8 = 51;
const HEADER_SIZE: usize = 16;
/// Redis's limits on the sparse form.
const SPARSE_RANK_MAX: u8 = 32;
const SPARSE_SIZE_MAX: usize = 3000;

/// Returns the registers, a byte each, if the string is a valid `HyperLogLog`.
#[must_use]
pub fn registers(string: &[u8]) -> Option<Vec<u8>> {
    let (header, mut body) = string.split_at_checked(HEADER_SIZE)?;
    let mut registers = Vec::new();
    match header.strip_prefix(b"HYLL")?[0] {
        0 if body.len() == REGISTERS_COUNT / 4 * 3 => {
            for [low, middle, high] in body.as_chunks().0 {
                let bits = u32::from_le_bytes([*low, *middle, *high, 0]);
                registers.extend([0, 6, 12, 18].map(|shift| (bits >> shift).to_le_bytes()[0] & 63));
            }
        }
        1 => {
            while let Some(&first) = body.split_off_first() {
                let (rank, more) = match first {
                    ..0x40 => (0, first.into()),
                    0x40..0x80 => (0, u16::from_be_bytes([first & 63, *body.split_off_first()?])),
                    _ => ((first >> 2 & 31) + 1, (first & 3).into()),
                };
                let end = registers.len() + usize::from(more) + 1;
                registers.resize(Some(end).filter(|end| *end <= REGISTERS_COUNT)?, rank);
            }
        }
        _ => return None,
    }
    let is_valid = registers.len() == REGISTERS_COUNT && registers.iter().all(|it| *it <= RANK_MAX);
    is_valid.then_some(registers)
}

/// Returns the string for 16,384 registers.
#[must_use]
pub fn string(registers: &[u8]) -> Vec<u8> {
    let mut out = b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80".to_vec();
    if registers.iter().all(|rank| *rank <= SPARSE_RANK_MAX) {
        for run in registers.chunk_by(|one, next| one == next) {
            let [low, high, ..] = (run.len() - 1).to_le_bytes();
            match run[0] {
                0 if run.len() <= 64 => out.push(low),
                0 => out.extend([0x40 | high, low]),
                rank => {
                    let more = |few: &[u8]| (few.len() - 1).to_le_bytes()[0];
                    out.extend(run.chunks(4).map(|few| 0x80 | (rank - 1) << 2 | more(few)));
                }
            }
        }
        if out.len() <= SPARSE_SIZE_MAX {
            return out;
        }
    }
    out.truncate(HEADER_SIZE);
    out[4] = 0;
    for four in registers.chunks(4) {
        let bits = four.iter().rev().fold(0, |bits, rank| bits << 6 | u32::from(*rank));
        out.extend_from_slice(&bits.to_le_bytes()[..3]);
    }
    out
}
