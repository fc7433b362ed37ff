//! A summary of a key's families, available without reading its cells.

use crate::Family;

/// Which families of a key may have visible versions, and which certainly do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Families {
    possible: u32,
    certain: u32,
}

impl Families {
    /// Nothing is known: any family may be present.
    pub const UNKNOWN: Self = Self { possible: u32::MAX, certain: 0 };
    /// No family is present.
    pub const NONE: Self = Self { possible: 0, certain: 0 };
    /// Only the string's register may be present.
    pub const PLAIN: Self = Self { possible: bit(Family::Register), certain: 0 };

    /// Takes sets in which each family has the bit of its number.
    #[must_use]
    pub const fn from_bits(possible: u32, certain: u32) -> Self {
        Self { possible: possible | certain, certain }
    }

    /// Records that a family may have visible versions.
    #[must_use]
    pub const fn with_possible(self, family: Family) -> Self {
        Self { possible: self.possible | bit(family), ..self }
    }

    /// Records that a family has visible versions.
    #[must_use]
    pub const fn with_certain(self, family: Family) -> Self {
        let known = self.with_possible(family);
        Self { certain: known.certain | bit(family), ..known }
    }

    /// Whether only the string's register may be present.
    #[must_use]
    pub const fn is_plain(self) -> bool {
        self.possible & !bit(Family::Register) == 0
    }

    /// Whether a family may have visible versions; `false` is certain.
    #[must_use]
    pub const fn may_have(self, family: Family) -> bool {
        self.possible & bit(family) != 0
    }

    /// Whether the key has no other families than these.
    pub(crate) fn has_only(self, families: &[Family]) -> bool {
        let allowed = families.iter().copied().fold(Self::NONE, Self::with_possible);
        self.without(allowed).possible == 0
    }

    /// Whether a family that `others` may have may have visible versions here too.
    pub(crate) const fn may_have_any(self, others: Self) -> bool {
        self.possible & others.possible != 0
    }

    /// Rules out the families that `others` may have.
    pub(crate) const fn without(self, others: Self) -> Self {
        Self {
            possible: self.possible & !others.possible,
            certain: self.certain & !others.possible,
        }
    }

    /// Whether a family has visible versions; `true` is certain.
    #[must_use]
    pub const fn surely_has(self, family: Family) -> bool {
        self.certain & bit(family) != 0
    }
}

const fn bit(family: Family) -> u32 {
    1 << (family as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certain_families_are_possible_and_unlisted_ones_are_not() {
        let known = Families::PLAIN.with_certain(Family::SetMember).with_possible(Family::Sketch);
        assert!(!known.is_plain() && Families::PLAIN.is_plain());
        assert!(known.may_have(Family::Register) && !known.surely_has(Family::Register));
        assert!(known.surely_has(Family::SetMember) && known.may_have(Family::SetMember));
        assert!(known.may_have(Family::Sketch) && !known.surely_has(Family::Sketch));
        assert!(!known.may_have(Family::ListItem) && Families::UNKNOWN.may_have(Family::ListItem));
    }
}
