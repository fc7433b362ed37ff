//! The operator's list of withdrawn writes, a file in the data directory. The node never reads it.

use crate::shared::Shared;

/// The name of the file that lists withdrawn writes.
pub const WITHDRAWN_FILE: &str = "withdrawn";

/// The most bytes in it; the oldest lines go first.
const SIZE_MAX: usize = 8 << 20;

/// Appends lines. A failure is only logged: none of these writes was acknowledged.
pub(super) fn list_withdrawn(shared: &Shared, lines: &[String]) {
    if lines.is_empty() {
        return;
    }
    let old = shared.directory.read(WITHDRAWN_FILE).unwrap_or_default();
    let text = last_lines(old.lines().chain(lines.iter().map(String::as_str)), SIZE_MAX);
    if let Err(error) = shared.directory.write(WITHDRAWN_FILE, &text) {
        shared.platform.warn(format_args!("withdrawn writes were not listed: {error}"));
    }
}

fn last_lines<'a>(lines: impl DoubleEndedIterator<Item = &'a str>, size_max: usize) -> String {
    let mut size = 0;
    let fits = |line: &&str| {
        size += line.len() + 1;
        size <= size_max
    };
    let kept: Vec<&str> = lines.rev().take_while(fits).collect();
    kept.into_iter().rev().flat_map(|line| [line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::last_lines;

    #[test]
    fn the_oldest_lines_go_first() {
        assert_eq!(last_lines(["one", "two", "three"].into_iter(), 10), "two\nthree\n");
    }
}
