//! The payloads of `DUMP` and `FUNCTION DUMP`.

use crate::encode::{Layout, put_string, put_value};
use crate::input::{Error, Input};
use crate::template::Templates;
use crate::value::{self, Value};
use crate::{CRC, Dialect, kind, opcode};

const BUFFER_SIZE_MAX: usize = 64 * 1024;
const VERSION_AFTER_REDIS_7: u16 = 13;

/// A payload is too short, or its checksum is wrong. The message is that of Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("DUMP payload version or checksum are wrong")]
pub struct FrameError;

/// A payload whose checksum is right.
#[derive(Clone, Copy, Debug)]
pub struct Payload<'a> {
    /// The kind and the value.
    pub body: &'a [u8],
    /// Whose kind that is.
    pub dialect: Dialect,
}

impl<'a> Payload<'a> {
    /// Checks the checksum, if there is one.
    ///
    /// # Errors
    /// It is wrong.
    pub fn open(bytes: &'a [u8]) -> Result<Self, FrameError> {
        let (summed, sum) = bytes.split_last_chunk().ok_or(FrameError)?;
        let (body, version) = summed.split_last_chunk().ok_or(FrameError)?;
        let dialect = Dialect::of_version(u16::from_le_bytes(*version));
        // Redis sends each `HIMPORT SET` to its replicas as a `RESTORE` with 0 for a checksum.
        let sum = u64::from_le_bytes(*sum);
        if sum != 0 && sum != CRC.checksum(summed) {
            return Err(FrameError);
        }
        let body = match body {
            [opcode::NEVER_EVICTED, rest @ ..] if dialect == Dialect::Redis => rest,
            _ => body,
        };
        Ok(Self { body, dialect })
    }

    /// Reads the value. `take` gets each part, and whether it is the last.
    ///
    /// # Errors
    /// The value is damaged, or `take` has failed. Or a string of it has more than
    /// `string_size_max` bytes, or all together more than three times that.
    pub fn value<E: From<Error>>(
        self,
        string_size_max: usize,
        mut take: impl FnMut(Value, bool) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut input = self.input(string_size_max);
        let kind = input.byte()?;
        value::read(&mut input, (kind, self.dialect), &Templates::default(), &mut take)?;
        if self.has_more(&input) {
            Err(input.damaged("the end of the value").into())
        } else {
            Ok(())
        }
    }

    /// Returns the size of the string that a compressed bitmap says it is, or else 0. Any other
    /// string is at most 88 times as large as its part of the payload.
    #[must_use]
    pub fn declared_size(self) -> u64 {
        let mut input = self.input(0);
        let is_bitmap = self.dialect == Dialect::Redis && input.byte().ok() == Some(kind::BITMAP);
        is_bitmap.then(|| input.length().ok()).flatten().unwrap_or(0)
    }

    /// Reads the value at once, however large it is.
    ///
    /// # Errors
    /// The value is damaged.
    pub fn whole(self) -> Result<Value, Error> {
        let mut whole = None;
        self.value(usize::MAX, |part, _| {
            part.append_to(&mut whole);
            Ok::<(), Error>(())
        })?;
        Ok(whole.expect("every value has a last part"))
    }

    /// Reads the sources of libraries, of at most `size_max` bytes together.
    ///
    /// # Errors
    /// It holds anything else.
    pub fn libraries(self, size_max: usize) -> Result<Vec<Vec<u8>>, Error> {
        let (mut input, mut sources, mut size) = (self.input(size_max), Vec::new(), 0);
        while self.has_more(&input) {
            let source = (input.byte()? == opcode::LIBRARY).then(|| input.string()).transpose()?;
            size += source.as_ref().map_or(0, Vec::len);
            sources.push(source.filter(|_| size <= size_max).ok_or(input.damaged("a library"))?);
        }
        Ok(sources)
    }

    fn input(self, string_size_max: usize) -> Input<&'a [u8]> {
        let buffer_size = self.body.len().min(BUFFER_SIZE_MAX);
        let mut input = Input::new(self.body, buffer_size, string_size_max);
        input.budget = (string_size_max as u64).saturating_mul(3);
        input
    }

    const fn has_more(self, input: &Input<&[u8]>) -> bool {
        input.offset() < self.body.len() as u64
    }
}

/// Returns the payload of a whole value, with the lowest version that has its layout.
#[must_use]
pub fn payload(value: &Value) -> Vec<u8> {
    /// The kind, a length, the version and the checksum.
    const FRAME_SIZE_MAX: usize = 1 + 9 + 2 + 8;
    let layout = Layout::of(value, Some(Dialect::Redis));
    // A buffer that had grown just for a long string would be doubled for the footer.
    let mut out = Vec::with_capacity(FRAME_SIZE_MAX + value.length());
    out.push(layout.kind());
    put_value(&mut out, layout, value);
    with_footer(out, if value.crashes_redis_7() { VERSION_AFTER_REDIS_7 } else { layout.version() })
}

/// Returns the payload of `FUNCTION DUMP`.
pub fn libraries_payload<'a>(sources: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    for source in sources {
        out.push(opcode::LIBRARY);
        put_string(&mut out, source);
    }
    seal(out)
}

/// Adds a version and the checksum to a body.
#[must_use]
pub fn seal(body: Vec<u8>) -> Vec<u8> {
    with_footer(body, Layout::String.version())
}

fn with_footer(mut out: Vec<u8>, version: u16) -> Vec<u8> {
    out.extend_from_slice(&version.to_le_bytes());
    let sum = CRC.checksum(&out);
    out.extend_from_slice(&sum.to_le_bytes());
    out
}
