//! Splits pipelined commands without the state of a parser, so that several can be held at once.

use super::header::{LINE_END_SIZE, short_header};

/// An incomplete command is split again as more of it arrives, so it must be short in words.
const WORDS_COUNT_MAX: usize = 256;

/// Shows `see` the words of the command at the start of `buffer`, and returns its size. Gives up,
/// perhaps after some words, on what is incomplete or unusual: that is for [`super::Parser`].
#[inline]
pub fn split_command<'a>(buffer: &'a [u8], mut see: impl FnMut(&'a [u8])) -> Option<usize> {
    let (count @ 1..=WORDS_COUNT_MAX, mut position) = short_header(buffer, 0, b'*')? else {
        return None;
    };
    for _ in 0..count {
        let (size, start) = short_header(buffer, position, b'$')?;
        position = start + size + LINE_END_SIZE;
        see(&buffer.get(start..position)?[..size]);
    }
    Some(position)
}

#[cfg(test)]
mod tests {
    use super::split_command;
    use crate::{Limits, Parsed, Parser};

    #[test]
    fn what_is_split_is_what_the_parser_finds() {
        let whole = b"*3\r\n$3\r\nSET\r\n$0\r\n\r\n$12\r\nhello\r\nworld\r\n";
        assert_eq!(split_command(whole, |_| {}), Some(whole.len()));
        for index in 0..whole.len() {
            assert_eq!(split_command(&whole[..index], |_| {}), None);
            for byte in *b"0129-*$\r\nx" {
                let mut changed = *whole;
                changed[index] = byte;
                let mut words = Vec::new();
                let Some(size) = split_command(&changed, |word| words.push(word)) else { continue };
                let mut parser = Parser::new(Limits::default());
                let Ok(Parsed::Command { command, consumed }) = parser.parse(&changed) else {
                    panic!("{} is no command", changed.escape_ascii());
                };
                assert_eq!((size, words), (consumed, command.iter().collect()));
            }
        }
    }
}
