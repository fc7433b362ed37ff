//! Percent-encoding of arbitrary bytes in paths and queries (RFC 3986).

/// Encodes bytes as one segment of a path, or one value of a query.
#[must_use]
pub fn encode(bytes: &[u8]) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_~".contains(&byte);
    let code = |byte: &u8| match is_plain(*byte) {
        true => char::from(*byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    bytes.iter().map(code).collect()
}

/// Decodes `%41` to `A`; `None` when a percent sign is not followed by two hex digits.
#[must_use]
pub fn decode(text: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let [first, tail @ ..] = rest {
        rest = match (*first, tail) {
            (b'%', [high, low, tail @ ..]) => {
                out.push(digit(*high)? << 4 | digit(*low)?);
                tail
            }
            (b'%', _) => return None,
            (byte, tail) => {
                out.push(byte);
                tail
            }
        };
    }
    Some(out)
}

/// Decodes a part of a query, in which a plus sign stands for a space.
pub(crate) fn decode_query(text: &[u8]) -> Option<Vec<u8>> {
    let spaced: Vec<u8> =
        text.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
    decode(&spaced)
}

fn digit(byte: u8) -> Option<u8> {
    let digit = char::from(byte).to_digit(16)?;
    u8::try_from(digit).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_encode_as_one_path_segment() {
        assert_eq!(encode(b"plain-1"), "plain-1");
        assert_eq!(encode(b"a/b c\xff.."), "a%2Fb%20c%FF%2E%2E");
    }

    #[test]
    fn percent_escapes_are_decoded() {
        assert_eq!(decode(b"a%2Fb%00%fF"), Some(b"a/b\0\xff".to_vec()));
        assert_eq!(decode(b"a+b"), Some(b"a+b".to_vec()));
        assert_eq!(decode_query(b"a+b%2B"), Some(b"a b+".to_vec()));
        for invalid in [&b"%"[..], b"a%4", b"%zz", b"%+1"] {
            assert_eq!(decode(invalid), None, "{invalid:?}");
        }
    }
}
