//! Buffered input that knows its offset and checksum, and reads lengths and strings.

use std::io::{self, Read};

use thiserror::Error;

use crate::{CRC, Checksum};

/// LZF turns three bytes into at most 264.
const EXPANSION_MAX: usize = 88;

/// Where and why a dump cannot be read.
#[derive(Debug, Error)]
#[error("at byte {offset}, {fault}")]
pub struct Error {
    /// How many bytes were read before.
    pub offset: u64,
    /// What is wrong there.
    pub fault: Fault,
}

/// What is wrong with a dump.
#[derive(Debug, Error)]
#[expect(missing_docs, reason = "each is described by its message")]
pub enum Fault {
    #[error("the dump ends early")]
    Truncated,
    #[error("this is not a Redis or Valkey dump")]
    NotADump,
    #[error("{0} is damaged")]
    Damaged(&'static str),
    #[error("a value or record has the unknown type {0}")]
    UnknownKind(u8),
    #[error("{name} (type {number}) cannot be read")]
    Unsupported { name: &'static str, number: u8 },
    #[error("a value is too large")]
    TooLarge,
    #[error("the dump was made while slots were being moved, and contains only part of them")]
    MovingSlots,
    #[error("the checksum does not match: the dump is damaged somewhere before this point")]
    Checksum,
    #[error("reading failed: {0}")]
    Io(io::Error),
}

pub(crate) struct Input<R> {
    source: R,
    buffer: Box<[u8]>,
    /// What is unread of the buffer.
    start: usize,
    end: usize,
    /// The number and the checksum of the bytes before the buffer.
    pub(crate) passed: u64,
    checksum: Checksum,
    string_size_max: usize,
    /// How much more may be unpacked.
    pub(crate) budget: u64,
}

impl<R: Read> Input<R> {
    pub(crate) fn new(source: R, buffer_size: usize, string_size_max: usize) -> Self {
        let (buffer, checksum) = (vec![0; buffer_size.max(1)].into(), CRC.digest());
        Self {
            source,
            buffer,
            start: 0,
            end: 0,
            passed: 0,
            checksum,
            string_size_max,
            budget: u64::MAX,
        }
    }

    pub(crate) const fn offset(&self) -> u64 {
        self.passed + self.start as u64
    }

    /// The checksum of all that was read.
    pub(crate) fn checksum(&self) -> u64 {
        let mut checksum = self.checksum.clone();
        checksum.update(&self.buffer[..self.start]);
        checksum.finalize()
    }

    pub(crate) const fn fail(&self, fault: Fault) -> Error {
        Error { offset: self.offset(), fault }
    }

    pub(crate) const fn damaged(&self, what: &'static str) -> Error {
        self.fail(Fault::Damaged(what))
    }

    #[cold]
    fn refill(&mut self) -> Result<(), Error> {
        self.checksum.update(&self.buffer[..self.end]);
        (self.passed, self.start, self.end) = (self.offset(), 0, 0);
        while self.end == 0 {
            match self.source.read(&mut self.buffer) {
                Ok(0) => return Err(self.fail(Fault::Truncated)),
                Ok(count) => self.end = count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.fail(Fault::Io(error))),
            }
        }
        Ok(())
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Error> {
        if self.start == self.end {
            self.refill()?;
        }
        self.start += 1;
        Ok(self.buffer[self.start - 1])
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut array = [0; N];
        for byte in &mut array {
            *byte = self.byte()?;
        }
        Ok(array)
    }

    /// Reads a time in milliseconds since 1970, which may be negative.
    pub(crate) fn time(&mut self) -> Result<i64, Error> {
        self.array().map(i64::from_le_bytes)
    }

    /// Reads a length: 6 bits, 14 bits, or a marker and 32 or 64 bits.
    pub(crate) fn length(&mut self) -> Result<u64, Error> {
        let first = self.byte()?;
        self.length_from(first)
    }

    fn length_from(&mut self, first: u8) -> Result<u64, Error> {
        match first {
            0..0x40 => Ok(first.into()),
            0x40..0x80 => Ok(u16::from_be_bytes([first & 0x3f, self.byte()?]).into()),
            0x80 => Ok(u32::from_be_bytes(self.array()?).into()),
            0x81 => self.array().map(u64::from_be_bytes),
            _ => Err(self.damaged("a length")),
        }
    }

    pub(crate) fn skip_lengths(&mut self, count: usize) -> Result<(), Error> {
        (0..count).try_for_each(|_| self.length().map(drop))
    }

    /// Reads a string, which may be stored as an integer or compressed.
    pub(crate) fn string(&mut self) -> Result<Vec<u8>, Error> {
        let number = match self.byte()? {
            0xc0 => i8::from_le_bytes(self.array()?).into(),
            0xc1 => i16::from_le_bytes(self.array()?).into(),
            0xc2 => i32::from_le_bytes(self.array()?),
            0xc3 => {
                let (stored_size, size) = (self.length()?, self.length()?);
                let (size, stored) = (self.allowed(size)?, self.bytes(stored_size)?);
                return decompress(&stored, size).ok_or(self.damaged("a compressed string"));
            }
            first => return self.length_from(first).and_then(|size| self.bytes(size)),
        };
        Ok(number.to_string().into_bytes())
    }

    /// Memory grows with the bytes that are there, not with the size that is claimed.
    pub(crate) fn bytes(&mut self, size: u64) -> Result<Vec<u8>, Error> {
        let size = self.allowed(size)?;
        let mut bytes = Vec::with_capacity(size.min(self.buffer.len()));
        while bytes.len() < size {
            if self.start == self.end {
                self.refill()?;
            }
            let count = (size - bytes.len()).min(self.end - self.start);
            bytes.extend_from_slice(&self.buffer[self.start..][..count]);
            self.start += count;
        }
        Ok(bytes)
    }

    pub(crate) fn spend(&mut self, size: u64) -> Result<(), Error> {
        self.budget = self.budget.checked_sub(size).ok_or_else(|| self.fail(Fault::TooLarge))?;
        Ok(())
    }

    /// Spends the size of a string that is about to be made.
    pub(crate) fn allowed(&mut self, size: u64) -> Result<usize, Error> {
        self.spend(size)?;
        let allowed = usize::try_from(size).ok().filter(|size| *size <= self.string_size_max);
        allowed.ok_or_else(|| self.fail(Fault::TooLarge))
    }

    /// Skips what a module has written: tagged numbers and strings, up to the tag 0.
    pub(crate) fn skip_module_data(&mut self) -> Result<(), Error> {
        loop {
            match self.length()? {
                0 => return Ok(()),
                1 | 2 => drop(self.length()?),
                3 => drop(self.array::<4>()?),
                4 => drop(self.array::<8>()?),
                5 => drop(self.string()?),
                _ => return Err(self.damaged("a module's data")),
            }
        }
    }
}

/// LZF: runs of up to 32 literal bytes, and copies of what was written up to 8 KiB before.
fn decompress(stored: &[u8], size: usize) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(size.min(stored.len().saturating_mul(EXPANSION_MAX)));
    let mut reader = codec::Reader::new(stored);
    while let Ok(control) = reader.byte().map(usize::from) {
        if control < 32 {
            out.extend_from_slice(reader.take(control + 1).ok()?);
        } else {
            let more = if control >> 5 == 7 { reader.byte().ok()? } else { 0 };
            let end = out.len() + (control >> 5) + usize::from(more) + 2;
            let distance = ((control & 31) << 8 | usize::from(reader.byte().ok()?)) + 1;
            let from = out.len().checked_sub(distance)?;
            // A copy may overlap itself, which repeats it.
            while out.len() < end {
                out.extend_from_within(from..out.len().min(from + end - out.len()));
            }
        }
        if out.len() > size {
            return None;
        }
    }
    (out.len() == size).then_some(out)
}
