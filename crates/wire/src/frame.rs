//! Framing of messages in a byte stream.
//!
//! ```text
//! length 4 B, little-endian: of all that follows | version 1 B | kind 1 B | body
//! ```
//!
//! The highest bit of the kind says that the body is [compressed](crate::compression).
//!
//! Invariants: a scan never allocates, whatever length a header claims. An invalid header is
//! rejected without waiting for the body. Bodies are parsed in `layout`.

use codec::{Coded, DecodeError, Reader};
use thiserror::Error;

use crate::compression::{self, History};
use crate::layout::Kind;
use crate::message::TEXT_SIZE_MAX;
use crate::version::{ProtocolRange, ProtocolVersion};

const LENGTH_SIZE: usize = 4;
const VERSION_AND_KIND_SIZE: usize = 2;
const COMPRESSED: u8 = 0x80;

/// The size of a frame without its body.
pub const HEADER_SIZE: usize = LENGTH_SIZE + VERSION_AND_KIND_SIZE;

/// The maximum length of a frame, excluding the four-byte length field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FrameLimit(pub u32);

/// One complete frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// The protocol version its body is written in.
    pub version: ProtocolVersion,
    /// The kind of message in the body.
    pub kind: Kind,
    /// The body.
    pub body: &'a [u8],
    /// Whether the body is compressed.
    pub is_compressed: bool,
}

impl<'a> Frame<'a> {
    /// Returns a frame of the current version that is not compressed.
    #[must_use]
    pub const fn plain(kind: Kind, body: &'a [u8]) -> Self {
        Self { version: ProtocolVersion::CURRENT, kind, body, is_compressed: false }
    }

    /// Returns the size of the body as it is decoded.
    #[must_use]
    pub fn expanded_size(&self) -> usize {
        let declared = || Reader::new(self.body).count("", *compression::SIZES.end()).ok();
        self.is_compressed.then(declared).flatten().unwrap_or(self.body.len())
    }
}

/// The result of looking for a frame at the start of a buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scan<'a> {
    /// Not yet a frame.
    Incomplete {
        /// The minimum number of additional bytes needed.
        missing: usize,
    },
    /// A frame.
    Complete {
        /// The frame.
        frame: Frame<'a>,
        /// How many bytes of the buffer it takes.
        size: usize,
    },
}

/// Why a peer's bytes cannot be decoded. The link must be closed. Only its decoder was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WireError {
    /// The frame is longer than allowed, or shorter than its own header.
    #[error("a frame of {found} bytes: 2 to {max} are allowed")]
    Length {
        /// The length in the frame's header.
        found: u32,
        /// The maximum length.
        max: u32,
    },
    /// The frame is written in a version that this node does not speak.
    #[error("a frame of protocol version {found}: this node speaks {supported}")]
    Version {
        /// The frame's version.
        found: ProtocolVersion,
        /// What this node speaks.
        supported: ProtocolRange,
    },
    /// The frame is of a kind that its version does not have.
    #[error("a frame of the unknown kind {0}")]
    Kind(u8),
    /// The body is malformed.
    #[error("a malformed {kind:?} message")]
    Body {
        /// The kind in the header.
        kind: Kind,
        /// The cause.
        source: DecodeError,
    },
    /// An earlier frame of the link was malformed.
    #[error("an earlier frame of this link was malformed")]
    Broken,
}

/// A message does not fit into a frame. Nothing was written, and the link is as it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("a {kind:?} message takes {size} bytes, more than the {max} of a frame")]
pub struct TooLong {
    /// The kind of the message.
    pub kind: Kind,
    /// How long the frame would be.
    pub size: usize,
    /// The maximum length.
    pub max: u32,
}

/// The kinds that a handshake is made of. Their numbers and layouts never change.
const HANDSHAKE_KINDS: [Kind; 3] = [Kind::Hello, Kind::Refused, Kind::Busy];

/// The largest `Refused` frame: a request id of up to ten bytes, a reason, a length and a text.
const REFUSED_SIZE_MAX: usize = VERSION_AND_KIND_SIZE + 10 + 1 + 2 + TEXT_SIZE_MAX;
const _: () = assert!(REFUSED_SIZE_MAX <= 1040, "a handshake holds a refusal");

impl FrameLimit {
    /// Enough for a handshake: a hello, or a refusal with its text. An unauthenticated peer gets no
    /// more.
    pub const HANDSHAKE: Self = Self(1040);

    /// 256 MiB, enough for a batch of the largest values. Memory is allocated as bytes arrive, and
    /// only authenticated peers get this limit.
    pub const USUAL: Self = Self(256 << 20);
}

/// Looks for a frame at the front of `input`.
///
/// # Errors
/// The header is one that this node refuses.
pub fn scan(input: &[u8], limit: FrameLimit) -> Result<Scan<'_>, WireError> {
    let Some((length, rest)) = input.split_first_chunk::<LENGTH_SIZE>() else {
        return Ok(Scan::Incomplete { missing: HEADER_SIZE - input.len() });
    };
    let length = checked_length(u32::from_le_bytes(*length), limit)?;
    let Some((version, kind)) = checked_header(rest)? else {
        return Ok(Scan::Incomplete { missing: HEADER_SIZE - input.len() });
    };
    match rest.get(VERSION_AND_KIND_SIZE..length) {
        Some(body) => {
            let frame = Frame { version, kind, body, is_compressed: rest[1] & COMPRESSED != 0 };
            Ok(Scan::Complete { frame, size: LENGTH_SIZE + length })
        }
        None => Ok(Scan::Incomplete { missing: length - rest.len() }),
    }
}

fn checked_length(found: u32, limit: FrameLimit) -> Result<usize, WireError> {
    let refused = WireError::Length { found, max: limit.0 };
    let length = usize::try_from(found).map_err(|_| refused)?;
    if VERSION_AND_KIND_SIZE <= length && found <= limit.0 { Ok(length) } else { Err(refused) }
}

/// Reads version and kind; `None` if they have not arrived. The frames of a handshake may have any
/// version, since they are sent before one is agreed.
fn checked_header(rest: &[u8]) -> Result<Option<(ProtocolVersion, Kind)>, WireError> {
    let [version, kind, ..] = *rest else { return Ok(None) };
    let found = ProtocolVersion(version);
    let supported = ProtocolRange::SUPPORTED;
    let is_handshake = HANDSHAKE_KINDS.iter().any(|one| *one as u8 == kind);
    if !is_handshake && !supported.contains(found) {
        return Err(WireError::Version { found, supported });
    }
    let kind = Kind::from_bytes(&[kind & !COMPRESSED]).map_err(|_| WireError::Kind(kind))?;
    Ok(Some((found, kind)))
}

/// Appends a frame to `out`, unless its body makes it too long.
pub(crate) fn write(
    out: &mut Vec<u8>,
    version: ProtocolVersion,
    kind: Kind,
    limit: FrameLimit,
    write_body: impl FnOnce(&mut Vec<u8>),
) -> Result<(), TooLong> {
    let start = out.len();
    out.extend_from_slice(&[0; LENGTH_SIZE]);
    out.extend_from_slice(&[version.0, kind as u8]);
    write_body(out);
    let size = out.len() - start - LENGTH_SIZE;
    let Some(length) = u32::try_from(size).ok().filter(|length| *length <= limit.0) else {
        out.truncate(start);
        return Err(TooLong { kind, size, max: limit.0 });
    };
    out[start..start + LENGTH_SIZE].copy_from_slice(&length.to_le_bytes());
    Ok(())
}

/// Compresses the last frame of `out`, which begins at `start`, if its size is right for that.
#[inline(never)]
pub(crate) fn compress(out: &mut Vec<u8>, start: usize, history: &mut History) {
    let body_start = start + HEADER_SIZE;
    if compression::SIZES.contains(&(out.len() - body_start)) {
        history.compress(out, body_start);
        let length = u32::try_from(out.len() - start - LENGTH_SIZE).expect("it has a few MiB");
        out[start..start + LENGTH_SIZE].copy_from_slice(&length.to_le_bytes());
        out[body_start - 1] |= COMPRESSED;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: FrameLimit = FrameLimit(100);
    const VERSION: u8 = ProtocolVersion::CURRENT.0;

    fn frame(version: u8, kind: u8, body: &[u8]) -> Vec<u8> {
        let mut bytes = u32::try_from(body.len() + 2).unwrap().to_le_bytes().to_vec();
        bytes.extend_from_slice(&[version, kind]);
        bytes.extend_from_slice(body);
        bytes
    }

    #[test]
    fn a_frame_is_complete_at_its_last_byte() {
        let mut stream = frame(VERSION, Kind::Gossip as u8, b"hello");
        let size = stream.len();
        for end in 0..size {
            let scanned = scan(&stream[..end], LIMIT).unwrap();
            let Scan::Incomplete { missing } = scanned else { panic!("{end}: {scanned:?}") };
            assert!(0 < missing && end + missing <= size, "{end}");
        }
        stream.extend_from_slice(b"next");
        let Scan::Complete { frame, size: taken } = scan(&stream, LIMIT).unwrap() else {
            panic!("a whole frame is there")
        };
        assert_eq!(
            (frame.version.0, frame.kind, frame.body),
            (VERSION, Kind::Gossip, &b"hello"[..])
        );
        assert_eq!(taken, size);
    }

    #[test]
    fn the_missing_byte_count_completes_a_frame_in_two_reads() {
        let stream = frame(VERSION, Kind::Gossip as u8, &[7; 90]);
        let mut reads = 0;
        let mut end = 0;
        while let Scan::Incomplete { missing } = scan(&stream[..end], LIMIT).unwrap() {
            end += missing;
            reads += 1;
        }
        assert_eq!((reads, end), (2, stream.len()));
    }

    #[test]
    fn invalid_headers_are_refused_before_the_body() {
        let check = |bytes: &[u8], expected| assert_eq!(scan(bytes, LIMIT), Err(expected));
        check(&[101, 0, 0, 0], WireError::Length { found: 101, max: 100 });
        check(&[0xff; 4], WireError::Length { found: u32::MAX, max: 100 });
        check(&[1, 0, 0, 0], WireError::Length { found: 1, max: 100 });
        check(&[50, 0, 0, 0, VERSION, 0xee], WireError::Kind(0xee));
        let supported = ProtocolRange::SUPPORTED;
        let version = WireError::Version { found: ProtocolVersion(9), supported };
        check(&[50, 0, 0, 0, 9, Kind::Gossip as u8], version);
        assert_eq!(version.to_string(), "a frame of protocol version 9: this node speaks 3 to 3");
        // A browser or a Redis client that connects to the peer port.
        check(b"GET / HTTP", WireError::Length { found: 0x2054_4547, max: 100 });
    }

    #[test]
    fn a_handshake_of_any_version_is_accepted() {
        for kind in [Kind::Hello, Kind::Refused, Kind::Busy] {
            for version in 0..=255 {
                let bytes = frame(version, kind as u8, b"");
                let Ok(Scan::Complete { frame, .. }) = scan(&bytes, LIMIT) else { panic!() };
                assert_eq!((frame.version.0, frame.kind), (version, kind));
            }
        }
    }

    #[test]
    fn an_oversized_frame_leaves_the_buffer_unchanged() {
        let mut out = b"before".to_vec();
        let (version, body) = (ProtocolVersion::CURRENT, |out: &mut Vec<u8>| out.extend([0; 99]));
        let refused = write(&mut out, version, Kind::Gossip, LIMIT, body).unwrap_err();
        assert_eq!(refused, TooLong { kind: Kind::Gossip, size: 101, max: 100 });
        assert_eq!(out, b"before");
    }
}
