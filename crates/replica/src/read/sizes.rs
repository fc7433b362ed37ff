//! The largest keys of a scan, estimated from the few rows of each that the scan reads anyway.

use cells::{Family, KeyAddress, Keyspace};

use crate::index::key_metadata::KeyMetadata;

/// How many keys a list holds, and how many bytes of each name.
const COUNT_MAX: usize = 10;
const NAME_SIZE_MAX: usize = 256;

/// A key, and about how large it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySize {
    /// Its keyspace.
    pub keyspace: Keyspace,
    /// The start of its name.
    pub key: Vec<u8>,
    /// The family of its elements; `None` for a string.
    pub family: Option<Family>,
    /// How many elements it has.
    pub element_count: u64,
    /// About how many bytes they take.
    pub bytes: u64,
}

/// The largest keys, the largest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LargestKeys(pub Vec<KeySize>);

/// Follows the rows of a scan.
#[derive(Debug)]
pub(crate) struct Measuring {
    largest: LargestKeys,
    key: KeySize,
    /// Whether the bytes of `key` are known without its further rows.
    is_exact: bool,
    row_count: u64,
}

impl LargestKeys {
    /// Takes a key if it is among the largest. One that is here already gets the new size.
    pub fn offer(&mut self, size: &KeySize) {
        if self.0.get(COUNT_MAX - 1).is_some_and(|last| last.bytes >= size.bytes) {
            return;
        }
        self.0.retain(|one| (one.keyspace, &one.key) != (size.keyspace, &size.key));
        self.0.insert(self.0.partition_point(|one| one.bytes >= size.bytes), size.clone());
        self.0.truncate(COUNT_MAX);
    }
}

impl Measuring {
    pub(crate) fn new() -> Self {
        let (keyspace, key) = (Keyspace::OWN, Vec::new());
        let key = KeySize { keyspace, key, family: None, element_count: 0, bytes: 0 };
        Self { largest: LargestKeys::default(), key, is_exact: false, row_count: 0 }
    }

    /// Begins a key with its first row: its metadata, or a plain string of `size` bytes.
    pub(crate) fn begin(&mut self, key: KeyAddress<'_>, first: Result<&KeyMetadata, usize>) {
        self.end_key();
        let this = &mut self.key;
        this.keyspace = key.keyspace;
        key.key[..key.key.len().min(NAME_SIZE_MAX)].clone_into(&mut this.key);
        // Of a document, the family that stands for most of its bytes.
        let weight = |it: &KeyMetadata, family| match family {
            Family::JsonPack => 16 * it.count(family),
            Family::JsonValue => it.count(family),
            _ => 0,
        };
        let summed = |it: &KeyMetadata| {
            let all = it.families().filter(|family| family.is_collection());
            all.min_by_key(|family| std::cmp::Reverse(weight(it, *family)))
        };
        this.family = first.ok().and_then(summed);
        let count = first.ok().zip(this.family).map(|(it, family)| it.count(family));
        this.element_count = count.unwrap_or(1);
        let bytes = first.map_or_else(|size| Some(size as u64), |it| Some(it.sums?.bytes));
        (this.bytes, self.is_exact, self.row_count) = (bytes.unwrap_or(0), bytes.is_some(), 0);
    }

    /// Notes a further row of the key.
    pub(crate) fn add(&mut self, column: &[u8], size: usize) {
        let family = column.first().and_then(|byte| Family::from_byte(*byte));
        if !self.is_exact && family == self.key.family.or(Some(Family::Register)) {
            self.key.bytes += (column.len() + size) as u64;
            self.row_count += 1;
        }
    }

    pub(crate) fn finish(mut self) -> LargestKeys {
        self.end_key();
        self.largest
    }

    fn end_key(&mut self) {
        if let Some(average) = self.key.bytes.checked_div(self.row_count) {
            self.key.bytes = average * self.key.element_count;
        }
        if self.key.keyspace != Keyspace::OWN && self.key.bytes > 0 {
            self.largest.offer(&self.key);
        }
    }
}
