//! A line of progress on standard error: rewritten on a terminal, repeated now and then elsewhere.

use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use crate::clock;

pub(crate) struct Meter {
    started: Instant,
    shown: Instant,
    is_terminal: bool,
    is_line_open: bool,
}

impl Meter {
    pub(crate) fn start() -> Self {
        let (now, is_terminal) = (clock::now(), std::io::stderr().is_terminal());
        Self { started: now, shown: now, is_terminal, is_line_open: false }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        clock::now() - self.started
    }

    /// Shows a line, if the last was shown long enough ago.
    pub(crate) fn show(&mut self, line: impl FnOnce(Duration) -> String) {
        let interval = Duration::from_millis(if self.is_terminal { 250 } else { 2_000 });
        let now = clock::now();
        if now - self.shown < interval {
            return;
        }
        (self.shown, self.is_line_open) = (now, self.is_terminal);
        let (before, after) = if self.is_terminal { ("\r", "\x1b[K") } else { ("", "\n") };
        // A failure here cannot be reported.
        let _ = write!(std::io::stderr(), "{before}{}{after}", line(now - self.started));
    }

    /// Prints a line that stays.
    pub(crate) fn note(&mut self, text: &str) {
        self.clear();
        crate::output::note(text);
    }

    fn clear(&mut self) {
        if std::mem::take(&mut self.is_line_open) {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Writes a number of bytes in the unit that fits.
pub(crate) fn size(bytes: u64) -> String {
    match bytes {
        ..1_000 => format!("{bytes} B"),
        1_000..1_000_000 => format!("{:.1} kB", bytes as f64 / 1e3),
        1_000_000..1_000_000_000 => format!("{:.1} MB", bytes as f64 / 1e6),
        _ => format!("{:.1} GB", bytes as f64 / 1e9),
    }
}

/// Says how much of a transfer is done, how fast it goes since `first`, and how long the rest
/// takes.
pub(crate) fn transfer((first, done): (u64, u64), all: Option<u64>, elapsed: Duration) -> String {
    let millis = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX).max(1);
    let rate = (done.saturating_sub(first) * 1000 / millis).max(1);
    let Some(all) = all else { return format!("{}, {}/s", size(done), size(rate)) };
    let left = match all.saturating_sub(done).div_ceil(rate) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    };
    format!("{} % of {}, {}/s, {left} left", done * 100 / all.max(1), size(all), size(rate))
}
