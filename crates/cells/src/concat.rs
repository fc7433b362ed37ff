//! Concatenation on the stack, for lookups, and for hashing: a one-shot hash is several times
//! faster than a streaming one.

/// Inputs up to this size stay on the stack.
const SHORT_SIZE_MAX: usize = 128;

/// Calls `see` with the concatenation of `head` and `parts`.
#[inline]
pub(crate) fn with_concatenated<T, const HEAD_SIZE: usize>(
    head: [u8; HEAD_SIZE],
    parts: [&[u8]; 2],
    see: impl FnOnce(&[u8]) -> T,
) -> T {
    let size = HEAD_SIZE + parts[0].len() + parts[1].len();
    let mut short = [0; SHORT_SIZE_MAX];
    let Some(whole) = short.get_mut(..size) else { return with_long(&head, parts, see) };
    let (start, rest) = whole.split_at_mut(HEAD_SIZE);
    start.copy_from_slice(&head);
    let (first, second) = rest.split_at_mut(parts[0].len());
    for (place, part) in [(first, parts[0]), (second, parts[1])] {
        // The column of a string is one byte, and its subkey none: no call of `memcpy` for those.
        match (place, part) {
            (_, []) => {}
            ([place], [byte]) => *place = *byte,
            (place, part) => place.copy_from_slice(part),
        }
    }
    see(whole)
}

#[cold]
fn with_long<T>(head: &[u8], parts: [&[u8]; 2], see: impl FnOnce(&[u8]) -> T) -> T {
    see(&[head, parts[0], parts[1]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_any_length_are_concatenated() {
        for size in [0, 1, 120, 125, 126, 127, 128, 1_000] {
            let part = vec![7; size];
            let whole = with_concatenated([1, 2], [&part, b"c"], <[u8]>::to_vec);
            assert_eq!(whole, [&[1, 2], &part[..], b"c"].concat());
        }
    }
}
