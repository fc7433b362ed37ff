//! Reads a dump file record by record.

use std::io::Read;

use crate::input::{Error, Fault, Input};
use crate::template::Templates;
use crate::value::{self, Value};
use crate::{Dialect, opcode};

const BUFFER_SIZE: usize = 256 * 1024;
/// Redis's own limit on a string, with room for the listpack around it.
const STRING_SIZE_MAX: usize = 513 << 20;
/// Earlier files end without a checksum.
const VERSION_WITH_CHECKSUM: u16 = 5;

/// What a dump holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A key. [`FileReader::value`] must be called next.
    Key(Key),
    /// The source of a library of functions.
    Library(Vec<u8>),
    /// The source of a script, which releases before 7.0 save for their replicas.
    Script(Vec<u8>),
    /// The database in which the replication stream continues after this dump.
    StreamDatabase(u64),
}

/// A key of a dump.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// The number of its database.
    pub database: u64,
    /// Its name.
    pub name: Vec<u8>,
    /// When it expires, in milliseconds since 1970.
    pub expiry: Option<u64>,
}

/// Where a value begins, so that it can be read a second time, unless it needs a template.
#[derive(Clone, Copy, Debug)]
pub struct ValueMark {
    /// Its offset in the file.
    pub offset: u64,
    kind: Option<u8>,
    dialect: Dialect,
}

/// Reads a dump file from front to back.
pub struct FileReader<R> {
    input: Input<R>,
    dialect: Dialect,
    version: u16,
    database: u64,
    /// The kind of the value that comes next.
    kind: Option<u8>,
    templates: Templates,
}

impl<R: Read> FileReader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// It is no dump.
    pub fn open(source: R) -> Result<Self, Error> {
        let mut input = Input::new(source, BUFFER_SIZE, STRING_SIZE_MAX);
        let header = input.array::<9>()?;
        let digits = header.strip_prefix(b"REDIS").or(header.strip_prefix(b"VALKEY"));
        let version = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
        let version = version.ok_or(Error { offset: 0, fault: Fault::NotADump })?;
        let dialect = Dialect::of_version(version);
        let templates = Templates::default();
        Ok(Self { input, dialect, version, database: 0, kind: None, templates })
    }

    /// Marks the value that comes next.
    pub const fn mark(&self) -> ValueMark {
        ValueMark { offset: self.offset(), kind: self.kind, dialect: self.dialect }
    }

    /// Opens a reader for one value; `source` must begin at the offset of the mark.
    pub fn at(source: R, ValueMark { offset, kind, dialect }: ValueMark) -> Self {
        let mut input = Input::new(source, BUFFER_SIZE, STRING_SIZE_MAX);
        input.passed = offset;
        Self { input, dialect, version: 0, database: 0, kind, templates: Templates::default() }
    }

    /// Returns how many bytes were read.
    pub const fn offset(&self) -> u64 {
        self.input.offset()
    }

    /// Reads the next record; `None` at the end, if the checksum is right.
    ///
    /// # Errors
    /// The dump is damaged, or cannot be read.
    pub fn record(&mut self) -> Result<Option<Record>, Error> {
        assert!(self.kind.is_none(), "the value of the last key was read");
        let (input, mut expiry) = (&mut self.input, None);
        loop {
            match input.byte()? {
                opcode::END => return self.check().map(|()| None),
                opcode::DATABASE => self.database = input.length()?,
                opcode::EXPIRY_MS => expiry = Some(input.time()?.max(1).cast_unsigned()),
                opcode::EXPIRY_SECONDS => {
                    expiry = Some((u64::from(u32::from_le_bytes(input.array()?)) * 1000).max(1));
                }
                opcode::LIBRARY => return Ok(Some(Record::Library(input.string()?))),
                opcode::PROPERTY => {
                    if let Some(record) = property(&input.string()?, input.string()?) {
                        return Ok(Some(record));
                    }
                }
                opcode::DATABASE_SIZES => input.skip_lengths(2)?,
                opcode::SLOT_SIZES => input.skip_lengths(3)?,
                opcode::IDLE_TIME => input.skip_lengths(1)?,
                opcode::FREQUENCY => drop(input.byte()?),
                opcode::MODULE_DATA => input.length().and_then(|_| input.skip_module_data())?,
                opcode::KEY_METADATA if self.dialect == Dialect::Valkey => {
                    return Err(input.fail(Fault::MovingSlots));
                }
                opcode::KEY_METADATA => {
                    for _ in 0..input.length()? {
                        input.array::<4>().and_then(|_| input.skip_module_data())?;
                    }
                }
                opcode::NEVER_EVICTED if self.dialect == Dialect::Redis => {}
                opcode::TEMPLATE if self.dialect == Dialect::Redis => self.templates.add(input)?,
                kind if kind > crate::kind::EXPIRING_SET => {
                    return Err(input.fail(self.dialect.refusal(kind)));
                }
                kind => {
                    let key = Key { database: self.database, name: input.string()?, expiry };
                    self.kind = Some(kind);
                    return Ok(Some(Record::Key(key)));
                }
            }
        }
    }

    /// Reads the value of the last key. `take` gets each part, and whether it is the last.
    ///
    /// # Errors
    /// The dump is damaged, or `take` has failed.
    pub fn value<E: From<Error>>(
        &mut self,
        mut take: impl FnMut(Value, bool) -> Result<(), E>,
    ) -> Result<(), E> {
        let kind = self.kind.take().expect("the last record was a key");
        value::read(&mut self.input, (kind, self.dialect), &self.templates, &mut take)
    }

    fn check(&mut self) -> Result<(), Error> {
        let computed = self.input.checksum();
        if self.version < VERSION_WITH_CHECKSUM {
            return Ok(());
        }
        // A server with `rdbchecksum no` writes 0.
        let stored = u64::from_le_bytes(self.input.array()?);
        if stored == computed || stored == 0 {
            Ok(())
        } else {
            Err(self.input.fail(Fault::Checksum))
        }
    }
}

fn property(name: &[u8], value: Vec<u8>) -> Option<Record> {
    match name {
        b"lua" => Some(Record::Script(value)),
        b"repl-stream-db" => str::from_utf8(&value).ok()?.parse().ok().map(Record::StreamDatabase),
        _ => None,
    }
}
