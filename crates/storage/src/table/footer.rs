//! Writes a table's footer incrementally: two checksummed copies of its index and filter.
//!
//! The footer grows with the table, so no single turn should write all of it. The checksum precedes
//! the content, which is therefore encoded three times: for the checksum and for each copy. The
//! format is that of [`crate::checksummed`].

use crc32fast::Hasher;

use super::META_MAGIC;
use super::filter::Filter;
use super::index::Index;
use crate::checksummed::{HEAD_BYTES, checksum_of_head, head};

/// The approximate size of a piece.
pub(super) const PIECE_BYTES: usize = 32 << 10;
const COPIES: u8 = 2;

/// The progress of writing a footer.
#[derive(Debug)]
pub(super) struct Footer {
    content_bytes: u64,
    checksum: Hasher,
    /// The header of each copy, when the checksum is known.
    head: Option<[u8; HEAD_BYTES]>,
    copies_left: u8,
    next_piece: NextPiece,
}

/// The block of the index or the filter at which the next piece begins.
#[derive(Clone, Copy, Debug)]
enum NextPiece {
    Index(usize),
    Filter(usize),
}

impl Footer {
    pub(super) fn new(index: &Index, filter: &Filter) -> Self {
        let content_bytes = index.encoded_bytes() + filter.encoded_bytes();
        Self {
            content_bytes,
            checksum: checksum_of_head(META_MAGIC, content_bytes),
            head: None,
            copies_left: COPIES,
            next_piece: NextPiece::Index(0),
        }
    }

    /// The size of the whole footer.
    pub(super) fn bytes(&self) -> u64 {
        u64::from(COPIES) * (HEAD_BYTES as u64 + self.content_bytes)
    }

    /// Processes one piece and appends its output, if any. False when done.
    pub(super) fn step(&mut self, index: &Index, filter: &Filter, out: &mut Vec<u8>) -> bool {
        if self.copies_left == 0 {
            return false;
        }
        let before = out.len();
        if let (NextPiece::Index(0), Some(head)) = (self.next_piece, self.head) {
            out.extend_from_slice(&head);
        }
        let is_end = self.put_piece(index, filter, out);
        if self.head.is_none() {
            self.checksum.update(&out[before..]);
            out.truncate(before);
        }
        if is_end {
            self.next_piece = NextPiece::Index(0);
            match self.head {
                Some(_) => self.copies_left -= 1,
                None => {
                    let sum = self.checksum.clone().finalize();
                    self.head = Some(head(META_MAGIC, self.content_bytes, sum));
                }
            }
        }
        true
    }

    /// Appends a piece of the content, and returns whether it was the last one.
    fn put_piece(&mut self, index: &Index, filter: &Filter, out: &mut Vec<u8>) -> bool {
        let next = match self.next_piece {
            NextPiece::Index(from) => match index.encode_some(from, PIECE_BYTES, out) {
                Some(next) => Some(NextPiece::Index(next)),
                None => Some(NextPiece::Filter(0)),
            },
            NextPiece::Filter(from) => {
                filter.encode_some(from, PIECE_BYTES, out).map(NextPiece::Filter)
            }
        };
        self.next_piece = next.unwrap_or(self.next_piece);
        next.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::{Filter, Footer, Index, META_MAGIC, PIECE_BYTES};
    use crate::checksummed::{Copies, seal, unseal};
    use crate::store::Row;
    use codec::Reader;

    #[test]
    fn a_footer_written_in_bounded_pieces_round_trips() {
        for rows in [1, 2, 3000, 60_000_u32] {
            let (mut index, mut filter) = (Index::default(), Filter::for_keys(rows as usize));
            for number in 0..rows / 10 + 1 {
                let group = number.to_be_bytes();
                let first = Row { shard: 3, group: &group, column: b"c" };
                index.push(first, u64::from(number) * 4000, 4000);
                filter.insert(u64::from(number) << 40);
            }
            let mut footer = Footer::new(&index, &filter);
            let (mut out, mut steps) = (Vec::new(), 0);
            while footer.step(&index, &filter, &mut out) {
                steps += 1;
                assert!(out.len() <= (steps + 1) * (PIECE_BYTES + 100), "a piece is too long");
            }
            assert_eq!(out.len() as u64, footer.bytes());
            assert!(steps >= 3 * out.len() / 2 / PIECE_BYTES, "{steps} for {}", out.len());
            let (content, copies) = unseal(META_MAGIC, &out).unwrap();
            assert_eq!(copies, Copies::Both);
            assert_eq!(seal(META_MAGIC, content), out);
            let mut reader = Reader::new(content);
            let read = Index::decode(&mut reader).unwrap();
            assert_eq!(read.firsts().count(), index.firsts().count());
            let read = Filter::decode(&mut reader).unwrap();
            assert!((0..=rows / 10).all(|number| read.may_contain(u64::from(number) << 40)));
            reader.finish().unwrap();
        }
    }
}
