//! A register combined with a counter: the representation of strings and map fields.
//!
//! The value is the register plus the increments. A write resets the increments it observes;
//! concurrent ones are added to the written value. If the register is not a number, increments are
//! ignored until a write resets them.

use causality::{Dots, Millis};

use super::birth::Birth;
use super::counter::{self, Tally};
use super::{Draft, Fixed, History, TypeError, deadline, float, logins, register};
use crate::{Cell, Change, Family, ReadCells};

/// The address of a register and its counter within a key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ValueAddress<'a> {
    pub(crate) family: Family,
    pub(crate) subkey: &'a [u8],
}

/// A register and its counter, as read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Number {
    /// The versions that a write supersedes. An edit leaves the settings standing: without them, a
    /// concurrent shorter deadline would win.
    pub(crate) dots: Dots,
    pub(crate) written: Option<Vec<u8>>,
    /// The deadline of the string or the field.
    pub(crate) expiry: Option<Millis>,
    pub(crate) tally: Tally,
    /// Those of a string's values.
    pub(crate) logins: Dots,
    /// States a field's deadline, if a race has left it to stamps.
    setting: Option<Box<Change>>,
    /// What a write continues; `None` if it starts a new life.
    pub(crate) life: Option<Life>,
}

/// The life of a string or a field that exists.
#[derive(Clone, Debug)]
pub(crate) struct Life {
    pub(crate) birth: Birth,
    /// If the deadline rests on versions that an edit removes, the edit states the deadline in
    /// place of these settings.
    pub(crate) restated: Option<Dots>,
}

impl ValueAddress<'_> {
    /// Reads the register and its counter.
    pub(crate) fn read(self, cells: &mut impl ReadCells) -> Result<Number, TypeError> {
        if !cells.families().may_have(self.family) {
            return Ok(Number::default());
        }
        let mut own = None;
        let mut settings = Dots::new();
        let mut has_entry = false;
        let mut birth = None;
        let mut number = cells.read_in(self.family, self.subkey, |cell| {
            let written = register::winner(cell)?.map(|winner| winner.value.to_vec());
            own = self.is_field().then(|| deadline::of_cell(self.family, cell)).flatten();
            let mut dots = Dots::new();
            for version in &cell.live {
                let list =
                    if deadline::is_setting(version.payload) { &mut settings } else { &mut dots };
                list.push(version.dot);
            }
            has_entry = counter::has_entry(cell);
            birth = (!dots.is_empty()).then(|| Birth::of_cell(cell));
            Ok::<_, TypeError>(Number {
                dots,
                written,
                tally: Tally::of(cell)?,
                logins: logins::of_cell(cell),
                ..Number::default()
            })
        })??;
        let Some(birth) = birth else { return Ok(number) };
        let found = if self.is_field() { own } else { Some(deadline::of_key(cells)?) };
        let Some(found) = found else { return Ok(number) };
        number.expiry = found.finite();
        if self.is_field() && !found.is_stated {
            let setting =
                deadline::field_setting(cells, &self.column(), found.at, History::Shared)?;
            number.setting = Some(Box::new(setting));
        }
        let must_restate = !found.is_stated || has_entry && !settings.is_empty();
        number.life = Some(Life { birth, restated: must_restate.then_some(settings) });
        Ok(number)
    }

    /// Reads the value alone; `None` if there is none.
    pub(crate) fn show(self, cells: &mut impl ReadCells) -> Result<Option<Vec<u8>>, TypeError> {
        cells.read_in(self.family, self.subkey, show_cell)?
    }

    /// Adds an integer; returns the sum.
    pub(crate) fn add_integer(
        self,
        number: &Number,
        by: i64,
        draft: &mut Draft,
    ) -> Result<i64, TypeError> {
        let before = number.to_integer().ok_or(TypeError::NotAnInteger)?;
        let sum = before.checked_add(by).ok_or(TypeError::Overflow)?;
        if by == 0 && number.show().is_none() {
            self.begin_at_zero(number, draft);
        } else if by != 0 {
            self.count(number, Fixed::from_integer(by), Fixed::from_integer(sum), draft);
        }
        Ok(sum)
    }

    /// Adds a decimal number; returns the sum. An operand or sum outside the range of `Fixed` makes
    /// this a plain write of the sum, for which the last writer wins.
    pub(crate) fn add_decimal(
        self,
        number: &Number,
        by: &[u8],
        draft: &mut Draft,
    ) -> Result<Vec<u8>, TypeError> {
        let shown = number.show();
        let before = shown.as_deref().unwrap_or(b"0");
        let sum = Fixed::parse(before)
            .zip(Fixed::parse(by))
            .and_then(|(before, by)| Some((by, before.checked_add(by)?)));
        let Some((by, sum)) = sum else { return self.add_float(number, before, by, draft) };
        let text = sum.to_string().into_bytes();
        if by == Fixed::ZERO && shown.is_none() {
            self.begin_at_zero(number, draft);
        } else if by != Fixed::ZERO {
            self.count(number, by, sum, draft);
        } else if before != text {
            // Normalize the stored text: 1.0 becomes 1.
            self.replace(number, &text, draft);
        }
        Ok(text)
    }

    /// Records an increment. The sum is written as a value instead if the counter's total would
    /// overflow.
    fn count(self, number: &Number, by: Fixed, sum: Fixed, draft: &mut Draft) {
        if number.tally.total().unwrap_or_default().checked_add(by).is_none() {
            return self.replace(number, sum.to_string().as_bytes(), draft);
        }
        number.tally.add(self.column(), by, number.expiry.filter(|_| self.is_field()), draft);
        number.setting.iter().for_each(|setting| draft.push(Change::clone(setting)));
    }

    /// Writes a value in place of all that was read, with the deadline of `number`.
    pub(crate) fn replace(self, number: &Number, value: &[u8], draft: &mut Draft) {
        let has_logins = !self.is_field() && (draft.deletes_win() || !number.logins.is_empty());
        let payload = if has_logins {
            logins::payload(number.logins.clone(), value, draft)
        } else {
            register::write_payload(value)
        };
        self.write(number, payload, draft);
    }

    /// The same, given the value's payload.
    pub(crate) fn write(self, number: &Number, mut payload: Vec<u8>, draft: &mut Draft) {
        let has_logins = logins::has_logins(&payload);
        if let Some(life) = &number.life {
            register::carry_birth(&mut payload, life.birth);
        }
        if self.is_field() {
            deadline::stamp_field(&mut payload, number.expiry);
        }
        let expiry = number.expiry.filter(|_| !self.is_field());
        if has_logins {
            // The change before it may be its login, which must keep a dot of its own.
            draft.insert(self.column(), number.dots.clone(), payload, expiry);
        } else {
            draft.write(self.column(), number.dots.clone(), payload, expiry);
        }
        if let Some(Life { birth, restated: Some(settings) }) = &number.life {
            let setting = deadline::setting_for(*birth);
            draft.insert(self.column(), settings.clone(), setting, number.expiry);
        }
    }

    fn add_float(
        self,
        number: &Number,
        before: &[u8],
        by: &[u8],
        draft: &mut Draft,
    ) -> Result<Vec<u8>, TypeError> {
        let text = match Fixed::sum_beyond(before, by) {
            Some(text) => text.into_bytes(),
            None => sum_of_floats(before, by)?.to_string().into_bytes(),
        };
        self.replace(number, &text, draft);
        Ok(text)
    }

    /// Incrementing by zero must create the value, but leaves no counter entry: write "0".
    fn begin_at_zero(self, number: &Number, draft: &mut Draft) {
        self.replace(number, b"0", draft);
    }

    fn is_field(self) -> bool {
        self.family == Family::MapField
    }

    pub(crate) fn column(self) -> Vec<u8> {
        self.family.column(self.subkey)
    }
}

impl Number {
    /// A value that is in no cell.
    pub(crate) fn of(value: Vec<u8>) -> Self {
        Self { written: Some(value), ..Self::default() }
    }

    /// What a write with this deadline needs of the cell that it replaces.
    pub(crate) fn replaced(cell: &Cell<'_>, expiry: Option<Millis>) -> Self {
        Self { dots: cell.dots(), logins: logins::of_cell(cell), expiry, ..Self::default() }
    }

    /// Returns the value as an integer: 0 if it is absent, `None` if it is not an integer.
    fn to_integer(&self) -> Option<i64> {
        if self.written.is_none() {
            return self.tally.total().map_or(Some(0), Fixed::to_integer);
        }
        self.show().as_deref().map_or(Some(0), parse_integer)
    }

    /// Returns the value; `None` if there is none.
    pub(crate) fn show(&self) -> Option<Vec<u8>> {
        show(self.written.as_deref(), &self.tally)
    }
}

/// Returns the value of a cell; `None` if it has none.
fn show_cell(cell: &Cell<'_>) -> Result<Option<Vec<u8>>, TypeError> {
    Ok(show(register::winner(cell)?.map(|winner| winner.value), &Tally::of(cell)?))
}

/// Adds the increments to the written value.
pub(crate) fn show(written: Option<&[u8]>, tally: &Tally) -> Option<Vec<u8>> {
    let Some(total) = tally.total() else { return written.map(<[u8]>::to_vec) };
    let Some(written) = written else { return Some(total.to_string().into_bytes()) };
    match Fixed::parse(written) {
        Some(base) => Some(base.saturating_add(total).to_string().into_bytes()),
        None => Some(written.to_vec()),
    }
}

/// Parses an integer in canonical form: no plus sign, spaces or leading zeros.
fn parse_integer(text: &[u8]) -> Option<i64> {
    let value: i64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (value.to_string().as_bytes() == text).then_some(value)
}

fn sum_of_floats(left: &[u8], right: &[u8]) -> Result<f64, TypeError> {
    let sum = parse_float(left)? + parse_float(right)?;
    if sum.is_finite() { Ok(sum) } else { Err(TypeError::NotFinite) }
}

fn parse_float(text: &[u8]) -> Result<f64, TypeError> {
    float::parse(text).ok_or(TypeError::NotANumber)
}
