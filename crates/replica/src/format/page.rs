//! A page of a snapshot: consecutive rows as they are stored, derived ones too.
//!
//! ```text
//! row   = group | column (length, bytes) | value (length, bytes)
//! group = 0: that of the row before | 1, an index (length, bytes)
//!       | keyspace + 2, key (length, bytes)
//! ```

use cells::{KeyAddress, Keyspace};
use codec::{DecodeError, Reader, put_slice, put_varint};
use storage::{Row, RowKey};

use super::layout::{put_group, split_group};

const SAME: u64 = 0;
const INDEX: u64 = 1;
const FIRST_KEYSPACE: u64 = 2;

/// Builds a page.
#[derive(Debug, Default)]
pub(crate) struct PageWriter {
    pub(crate) bytes: Vec<u8>,
    group: Vec<u8>,
}

/// Reads the pages of one snapshot, in order.
#[derive(Debug, Default)]
pub(crate) struct PageReader {
    last: RowKey,
    group: Vec<u8>,
}

impl PageWriter {
    pub(crate) fn add(&mut self, Row { group, column, .. }: Row<'_>, value: &[u8]) {
        let out = &mut self.bytes;
        if self.group == group {
            put_varint(out, SAME);
        } else if let Some((key, _)) = split_group(group) {
            put_varint(out, FIRST_KEYSPACE + u64::from(key.keyspace.0));
            put_slice(out, key.key);
        } else {
            put_varint(out, INDEX);
            put_slice(out, group);
        }
        group.clone_into(&mut self.group);
        put_slice(out, column);
        put_slice(out, value);
    }
}

impl PageReader {
    /// The group and the column of the row that was read last.
    pub(crate) const fn last(&self) -> &RowKey {
        &self.last
    }

    /// Reads the next row's group and column, and its value. Rows must ascend.
    pub(crate) fn next<'a>(
        &mut self,
        page: &mut Reader<'a>,
    ) -> Result<(&RowKey, &'a [u8]), DecodeError> {
        match page.varint()? {
            SAME => {}
            INDEX => {
                let group = page.slice("index", usize::MAX)?;
                if split_group(group).is_some() {
                    return Err(DecodeError::Inconsistent("group of an index"));
                }
                group.clone_into(&mut self.group);
            }
            number => {
                let keyspace = u32::try_from(number - FIRST_KEYSPACE);
                let keyspace = Keyspace(keyspace.map_err(|_| DecodeError::Number)?);
                put_group(
                    KeyAddress { keyspace, key: page.slice("key", usize::MAX)? },
                    &mut self.group,
                );
            }
        }
        let column = page.slice("column", usize::MAX)?;
        if (&self.group[..], column) <= (&self.last.0[..], &self.last.1[..]) {
            return Err(DecodeError::Inconsistent("order of rows"));
        }
        self.group.clone_into(&mut self.last.0);
        column.clone_into(&mut self.last.1);
        Ok((&self.last, page.slice("value", usize::MAX)?))
    }
}
