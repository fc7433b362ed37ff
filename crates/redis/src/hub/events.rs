//! The classes of keyspace events: the value of `notify-keyspace-events`.

/// The class characters in display order. Those that `A` includes come first.
const CLASSES: &str = "g$lshzxetdnKEm";
/// How many classes `A` includes.
const ALL_COUNT: usize = 10;
/// Bit masks of the classes in `A`, and of the two channel kinds.
const ALL: u16 = (1 << ALL_COUNT) - 1;
const CHANNELS: u16 = bit(b'K') | bit(b'E');

/// The keyspace events that are published: a value of `notify-keyspace-events`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EventClasses(u16);

/// The bit of a class character; 0 if it is unknown.
const fn bit(letter: u8) -> u16 {
    let (classes, mut at) = (CLASSES.as_bytes(), 0);
    while at < classes.len() {
        if classes[at] == letter {
            return 1 << at;
        }
        at += 1;
    }
    0
}

impl EventClasses {
    /// Parses the parameter; `None` if a character is unknown.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let bit = |letter: char| match letter {
            'A' => Some(ALL),
            letter => CLASSES.find(letter).map(|at| 1 << at),
        };
        text.chars().try_fold(0, |all, letter| Some(all | bit(letter)?)).map(Self)
    }

    /// Formats the parameter as Redis does.
    pub(crate) fn show(self) -> String {
        let (head, skipped) = if self.0 & ALL == ALL { ("A", ALL_COUNT) } else { ("", 0) };
        let others =
            CLASSES.char_indices().filter(|(at, _)| *at >= skipped && self.0 >> at & 1 == 1);
        head.chars().chain(others.map(|(_, letter)| letter)).collect()
    }

    pub(crate) fn has(self, letter: char) -> bool {
        CLASSES.find(letter).is_some_and(|at| self.0 >> at & 1 == 1)
    }

    pub(crate) const fn has_misses(self) -> bool {
        self.0 & const { bit(b'm') } != 0 && self.0 & CHANNELS != 0
    }

    /// Whether at least one event class and one channel kind are enabled.
    pub(crate) fn is_enabled(self) -> bool {
        self.0 & CHANNELS != 0 && self.0 & (ALL | bit(b'n')) != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parameter_is_shown_as_redis_shows_it() {
        for (typed, shown) in [
            ("KEA", "AKE"),
            ("Kx", "xK"),
            ("", ""),
            ("Elg", "glE"),
            ("Kg$lshzxetd", "AK"),
            ("nKE", "nKE"),
            ("mE", "Em"),
        ] {
            assert_eq!(EventClasses::parse(typed).unwrap().show(), shown, "{typed}");
        }
        assert_eq!(EventClasses::parse("KQ"), None);
        assert!(!EventClasses::parse("KE").unwrap().is_enabled());
        assert!(!EventClasses::parse("A").unwrap().is_enabled());
        assert!(EventClasses::parse("Es").unwrap().is_enabled());
    }
}
