//! The RDB format of Redis and Valkey: dump files, and the payloads of `DUMP`.
//!
//! ```text
//! file    := "REDIS" version 4 B | "VALKEY" version 3 B, then records, 0xff, CRC-64 8 B LE
//! record  := opcode and its arguments | [expiry] kind 1 B, key, value
//! payload := kind 1 B, value, version 2 B LE, CRC-64 8 B LE
//! ```
//!
//! Every layout from Redis 2.8 to 8.12 and Valkey 9.1 is read. No version is refused: a later dump
//! is read up to its first unknown kind or opcode. Only plain layouts are written, which all
//! releases from Redis 7.0 on load.
//!
//! Input is untrusted: any bytes give values or an [`Error`]. A collection is handed out in parts,
//! so reading takes the memory of one part, of the longest string and of the hash templates,
//! however large a key is.

mod bitmap;
mod encode;
mod file;
pub mod hyperloglog;
mod input;
mod packed;
mod payload;
mod stream;
mod template;
mod value;

pub use encode::{FileWriter, Layout};
pub use file::{FileReader, Key, Record, ValueMark};
pub use input::{Error, Fault};
pub use payload::{FrameError, Payload, libraries_payload, payload, seal};
pub use stream::{Consumer, Entry, Group, Pending, Stream, StreamState};
pub use value::{Field, PART_COUNT_MAX, Value};

/// Which server's numbers the kinds of values have. They differ from 22 on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// Redis, and Valkey before 9.
    #[default]
    Redis,
    /// Valkey 9.
    Valkey,
}

impl Dialect {
    /// Valkey has left the versions below to Redis.
    const VALKEY_VERSION_MIN: u16 = 80;

    const fn of_version(version: u16) -> Self {
        if version < Self::VALKEY_VERSION_MIN { Self::Redis } else { Self::Valkey }
    }

    /// Says what a kind or an opcode is that cannot be read, and so cannot be skipped either.
    const fn refusal(self, number: u8) -> Fault {
        let name = match (self, number) {
            (_, 6) => "a module's value of a release candidate of Redis 4.0",
            (_, 246) => "a function of a release candidate of Redis 7.0",
            (Self::Redis, opcode::KEY_METADATA) => "a module's metadata in a payload",
            (Self::Valkey, 23) => "a path hash",
            (Self::Valkey, 242) => "a write made during a forkless sync",
            _ => return Fault::UnknownKind(number),
        };
        Fault::Unsupported { name, number }
    }
}

/// The first byte of a value.
mod kind {
    pub(crate) const STRING: u8 = 0;
    pub(crate) const LIST: u8 = 1;
    pub(crate) const SET: u8 = 2;
    pub(crate) const ZSET_TEXT: u8 = 3;
    pub(crate) const HASH: u8 = 4;
    pub(crate) const ZSET: u8 = 5;
    pub(crate) const MODULE: u8 = 7;
    pub(crate) const HASH_ZIPMAP: u8 = 9;
    pub(crate) const LIST_ZIPLIST: u8 = 10;
    pub(crate) const SET_INTSET: u8 = 11;
    pub(crate) const ZSET_ZIPLIST: u8 = 12;
    pub(crate) const HASH_ZIPLIST: u8 = 13;
    pub(crate) const LIST_ZIPLISTS: u8 = 14;
    pub(crate) const STREAM_1: u8 = 15;
    pub(crate) const HASH_LISTPACK: u8 = 16;
    pub(crate) const ZSET_LISTPACK: u8 = 17;
    pub(crate) const LIST_LISTPACKS: u8 = 18;
    pub(crate) const STREAM_2: u8 = 19;
    pub(crate) const SET_LISTPACK: u8 = 20;
    pub(crate) const STREAM_3: u8 = 21;
    /// In Valkey; in Redis only the release candidates of 7.4 wrote this and the next.
    pub(crate) const EXPIRING_HASH_1: u8 = 22;
    pub(crate) const EXPIRING_LISTPACK_1: u8 = 23;
    pub(crate) const EXPIRING_HASH: u8 = 24;
    pub(crate) const EXPIRING_LISTPACK: u8 = 25;
    pub(crate) const STREAM_4: u8 = 26;
    pub(crate) const STREAM_5: u8 = 27;
    pub(crate) const ARRAY: u8 = 28;
    /// This and the next three are hashes with a template.
    pub(crate) const NAMES_AND_LISTPACK: u8 = 29;
    pub(crate) const TEMPLATE_AND_LISTPACK: u8 = 30;
    pub(crate) const NAMES_AND_VALUES: u8 = 31;
    pub(crate) const TEMPLATE_AND_VALUES: u8 = 32;
    pub(crate) const BITMAP: u8 = 33;
    pub(crate) const EXPIRING_SET_LISTPACK: u8 = 34;
    pub(crate) const EXPIRING_SET: u8 = 35;
}

/// The first byte of a record that is no key.
mod opcode {
    /// In Redis, the next key is exempt from eviction. Nothing follows.
    pub(crate) const NEVER_EVICTED: u8 = 241;
    /// Only in Redis.
    pub(crate) const TEMPLATE: u8 = 242;
    /// What modules keep about the next key in Redis; a slot that is being moved in Valkey.
    pub(crate) const KEY_METADATA: u8 = 243;
    pub(crate) const SLOT_SIZES: u8 = 244;
    pub(crate) const LIBRARY: u8 = 245;
    pub(crate) const MODULE_DATA: u8 = 247;
    pub(crate) const IDLE_TIME: u8 = 248;
    pub(crate) const FREQUENCY: u8 = 249;
    pub(crate) const PROPERTY: u8 = 250;
    pub(crate) const DATABASE_SIZES: u8 = 251;
    pub(crate) const EXPIRY_MS: u8 = 252;
    pub(crate) const EXPIRY_SECONDS: u8 = 253;
    pub(crate) const DATABASE: u8 = 254;
    pub(crate) const END: u8 = 255;
}

static CRC: crc::Crc<u64, crc::Table<16>> =
    crc::Crc::<u64, crc::Table<16>>::new(&crc::CRC_64_REDIS);

type Checksum = crc::Digest<'static, u64, crc::Table<16>>;
