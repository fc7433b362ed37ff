//! Peeks at the pipelined commands in a buffer, for prefetching.

use super::header::{LINE_END_SIZE, short_header};

/// Returns the name and first two arguments of each complete command; a missing second argument is
/// empty. `buffer` must start at a command. Stops at anything unusual, which is left to
/// [`super::Parser`].
pub fn peek_commands(buffer: &[u8]) -> impl Iterator<Item = [&[u8]; 3]> {
    let mut position = 0;
    std::iter::from_fn(move || {
        let (count, next) = short_header(buffer, position, b'*')?;
        position = next;
        let mut command = [&[][..]; 3];
        for index in 0..count {
            let (size, start) = short_header(buffer, position, b'$')?;
            let arg = buffer.get(start..start + size)?;
            position = start + size + LINE_END_SIZE;
            if let Some(place) = command.get_mut(index) {
                *place = arg;
            }
        }
        (count > 1).then_some(command)
    })
}

#[cfg(test)]
mod tests {
    use super::peek_commands;

    #[test]
    fn lookahead_stops_at_unusual_input() {
        let keys = |text: &'static str| -> Vec<&[u8]> {
            peek_commands(text.as_bytes()).map(|[_, key, _]| key).collect()
        };
        let get = "*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n";
        let set = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$2\r\nvw\r\n";
        assert_eq!(keys(""), [b""; 0]);
        let both = format!("{get}{set}");
        let seen: Vec<_> = peek_commands(both.as_bytes()).collect();
        assert_eq!(seen, [[&b"GET"[..], b"key", b""], [b"SET", b"a", b"vw"]]);
        assert_eq!(keys(&format!("{get}{set}{get}").leak()[..]), [&b"key"[..], b"a", b"key"]);
        for end in ["*1\r\n$4\r\nPING\r\n", "PING\r\n", "*-1\r\n", "*2\r\n$9999999\r\n", "*0\r\n"] {
            assert_eq!(keys(&format!("{get}{end}{get}").leak()[..]), [b"key"], "{end}");
        }
        for cut in 0..set.len() - 2 {
            assert!(keys(&set[..cut]).is_empty(), "{cut}");
        }
    }
}
