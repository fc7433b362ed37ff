//! LZ4 for the bodies of frames.
//!
//! ```text
//! size varint | LZ4 block
//! ```
//!
//! A write is mostly like the ones before it, and too short to compress alone. So a block may refer
//! to the last bytes of the compressed bodies before it on its link.

use std::ops::RangeInclusive;

use codec::{DecodeError, Reader, put_varint};
use lz4_flex::block::{compress_with_dict, decompress_into_with_dict};

/// The sizes of the bodies that are compressed. The pages of logs and snapshots are among them.
pub(crate) const SIZES: RangeInclusive<usize> = 128..=4 << 20;

/// No block expands by more. So memory is taken only in proportion to what a peer has sent.
const RATIO_MAX: usize = 255;

/// The compressor indexes all of it for each frame.
const HISTORY_SIZE: usize = 4 << 10;

/// The last bytes that were compressed on a link; both of its ends have the same.
#[derive(Clone, Debug, Default)]
pub(crate) struct History(Vec<u8>);

impl History {
    /// Compresses the body that `out` has from `start` on.
    pub(crate) fn compress(&mut self, out: &mut Vec<u8>, start: usize) {
        let size = out.len() - start;
        let block = compress_with_dict(&out[start..], &self.0);
        self.add(&out[start..]);
        out.truncate(start);
        put_varint(out, size as u64);
        out.extend(block);
    }

    pub(crate) fn expand(&mut self, bytes: &[u8]) -> Result<Vec<u8>, DecodeError> {
        let mut reader = Reader::new(bytes);
        let size_max = bytes.len().saturating_mul(RATIO_MAX).min(*SIZES.end());
        let mut body = vec![0; reader.count("expanded frame", size_max)?];
        if decompress_into_with_dict(reader.rest(), &mut body, &self.0).ok() != Some(body.len()) {
            return Err(DecodeError::Inconsistent("compressed frame"));
        }
        self.add(&body);
        Ok(body)
    }

    fn add(&mut self, body: &[u8]) {
        let new = &body[body.len().saturating_sub(HISTORY_SIZE)..];
        self.0.drain(..(self.0.len() + new.len()).saturating_sub(HISTORY_SIZE));
        self.0.extend_from_slice(new);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Decoder, Encoder, FrameLimit, Message, ProtocolVersion, Scan, scan};

    #[test]
    fn bodies_of_any_size_arrive_and_a_repeated_one_is_short() {
        let limit = FrameLimit::USUAL;
        let mut encoder = Encoder::new(ProtocolVersion::CURRENT, limit);
        let mut decoder = Decoder::new();
        encoder.set_compression(true);
        let mut send = |body: &[u8]| {
            let message = Message::Gossip(body.into());
            let mut bytes = Vec::new();
            encoder.message(&message, &mut bytes).unwrap();
            let Ok(Scan::Complete { frame, size }) = scan(&bytes, limit) else { panic!() };
            assert!(decoder.message(&frame) == Ok(message));
            assert_eq!((size, frame.expanded_size()), (bytes.len(), body.len()));
            size
        };
        let mut noise = vec![0; 9_000];
        fastrand::Rng::with_seed(1).fill(&mut noise);
        assert!(send(&noise[..1_000]) > 1_000);
        assert_eq!(send(b"short"), 11);
        assert!(send(&noise[..1_000]) < 30);
        (0..noise.len()).step_by(127).for_each(|size| _ = send(&noise[..size]));
        assert!(send(&vec![0; *SIZES.end()]) < 20_000);
        assert!(send(&vec![0; SIZES.end() + 1]) > *SIZES.end());
    }

    #[test]
    fn a_body_expands_to_what_it_declares_and_no_more_than_the_bound() {
        let expand = |declared: usize, size: usize| {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, declared as u64);
            bytes.extend(compress_with_dict(&vec![0; size], &[]));
            History::default().expand(&bytes).map(|body| body.len())
        };
        assert_eq!(expand(1_000, 1_000), Ok(1_000));
        assert!(expand(999, 1_000).is_err() && expand(1_001, 1_000).is_err());
        let refused = Err(DecodeError::Limit("expanded frame"));
        assert_eq!([expand(1 << 20, 1_000), expand(5 << 20, 5 << 20)], [refused; 2]);
    }
}
