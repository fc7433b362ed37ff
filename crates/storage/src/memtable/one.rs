//! A row that is alone in its group, in one allocation.
//!
//! ```text
//! group length varint | column length * 2 + (removed) varint | group | column | value
//! ```
//!
//! Besides this allocation, a group takes half a cache line. A lookup finds the bytes and their
//! lengths in the same cache line.

use codec::{put_varint, varint_len};

use super::prefetch::touch_lines;

/// One row in one allocation.
#[derive(Debug)]
pub(crate) struct One {
    data: Vec<u8>,
}

/// The offsets of a row's parts.
struct Parts {
    /// The byte whose lowest bit marks a tombstone.
    flag_at: usize,
    group_at: usize,
    column_at: usize,
    value_at: usize,
}

impl One {
    pub(crate) fn new(group: &[u8], column: &[u8], value: Option<&[u8]>) -> Self {
        let kept = value.unwrap_or_default();
        let heads = varint_len(group.len() as u64) + varint_len(column.len() as u64 * 2);
        let mut data = Vec::with_capacity(heads + group.len() + column.len() + kept.len());
        put_varint(&mut data, group.len() as u64);
        put_varint(&mut data, (column.len() * 2 + usize::from(value.is_none())) as u64);
        data.extend_from_slice(group);
        data.extend_from_slice(column);
        data.extend_from_slice(kept);
        Self { data }
    }

    #[inline]
    pub(crate) fn group(&self) -> &[u8] {
        let parts = self.parts();
        &self.data[parts.group_at..parts.column_at]
    }

    /// Returns column and value together.
    #[inline]
    pub(crate) fn row(&self) -> (&[u8], Option<&[u8]>) {
        let parts = self.parts();
        let is_removed = self.data[parts.flag_at] & 1 == 1;
        let (before, value) = self.data.split_at(parts.value_at);
        (&before[parts.column_at..], (!is_removed).then_some(value))
    }

    /// Prefetches the row.
    pub(crate) fn fetch(&self) {
        touch_lines(&self.data);
    }

    pub(crate) fn set(&mut self, value: Option<&[u8]>) {
        let parts = self.parts();
        self.data.truncate(parts.value_at);
        let kept = value.unwrap_or_default();
        self.data.reserve_exact(kept.len());
        self.data.extend_from_slice(kept);
        let flag = &mut self.data[parts.flag_at];
        *flag = *flag & !1 | u8::from(value.is_none());
        if self.data.len() < self.data.capacity() / 2 {
            self.data.shrink_to_fit();
        }
    }

    pub(crate) fn capacity(&self) -> usize {
        self.data.capacity()
    }

    #[inline]
    fn parts(&self) -> Parts {
        let ((group_len, flag_at), (twice, group_at)) = match self.data[..] {
            [group @ ..0x80, column @ ..0x80, ..] => ((group.into(), 1), (column.into(), 2)),
            _ => {
                let group = len_at(&self.data, 0);
                (group, len_at(&self.data, group.1))
            }
        };
        let column_at = group_at + group_len;
        Parts { flag_at, group_at, column_at, value_at: column_at + twice / 2 }
    }
}

/// Reads a varint and returns it with the offset after it.
#[cold]
fn len_at(data: &[u8], mut at: usize) -> (usize, usize) {
    let (mut len, mut shift) = (0, 0);
    loop {
        let byte = data[at];
        len |= usize::from(byte & 0x7f) << shift;
        at += 1;
        if byte < 0x80 {
            return (len, at);
        }
        shift += 7;
    }
}

#[cfg(test)]
mod tests {
    use super::One;

    #[test]
    fn groups_and_columns_of_any_length_round_trip() {
        for group_len in [0, 1, 63, 64, 127, 128, 300, 16_384, 70_000] {
            for column_len in [0, 1, 63, 64, 127, 128, 8191, 8192, 70_000] {
                let (group, column) = (vec![1; group_len], vec![2; column_len]);
                let mut one = One::new(&group, &column, Some(b"value"));
                let check = |one: &One, value: Option<&[u8]>| {
                    assert_eq!(one.group(), group);
                    assert_eq!(one.row(), (&column[..], value));
                };
                check(&one, Some(b"value"));
                assert_eq!(one.capacity(), one.data.len(), "no spare capacity");
                one.set(None);
                check(&one, None);
                one.set(Some(b"a longer value"));
                check(&one, Some(b"a longer value"));
                one.set(Some(b""));
                check(&one, Some(b""));
                check(&One::new(&group, &column, None), None);
            }
        }
    }
}
