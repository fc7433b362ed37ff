//! The filters of paths. A comparison holds if it does for any of the values on its two sides.

use std::borrow::Cow;
use std::cmp::Ordering;

use api::JsonError;
use cells::ReadCells;
use jsonpath_rust::parser::model::{
    Comparable, Comparison, Filter, FilterAtom, FnArg, Literal, Test, TestFunction,
};

use super::Search;
use crate::Result;
use crate::document::{BYTES_PER_VALUE, Value};
use crate::number::Number;
use crate::text::{Kind, are_equal, unquote};

/// One value of an operand.
enum Term<'p> {
    Found(Value),
    Scalar(Cow<'p, [u8]>),
}

impl Term<'_> {
    fn kind(&self) -> Kind {
        match self {
            Self::Found(value) => value.kind,
            Self::Scalar(text) => Kind::of(text),
        }
    }
}

impl<R: ReadCells> Search<'_, '_, R> {
    pub(super) fn holds(&mut self, current: &Value, filter: &Filter) -> Result<bool> {
        match filter {
            Filter::Or(all) | Filter::And(all) => {
                let decisive = matches!(filter, Filter::Or(_));
                for one in all {
                    if self.holds(current, one)? == decisive {
                        return Ok(decisive);
                    }
                }
                Ok(!decisive)
            }
            Filter::Atom(FilterAtom::Filter { expr, not }) => {
                Ok(self.holds(current, expr)? != *not)
            }
            Filter::Atom(FilterAtom::Test { expr, not }) => {
                self.document.spend(1)?;
                Ok(self.terms_of_test(current, expr)?.is_empty() == *not)
            }
            Filter::Atom(FilterAtom::Comparison(comparison)) => self.compare(current, comparison),
        }
    }

    fn compare(&mut self, current: &Value, comparison: &Comparison) -> Result<bool> {
        let (Comparable::Function(left), Comparable::Function(right)) = comparison.vals() else {
            return Err(unsupported());
        };
        let is_met = match comparison {
            Comparison::Eq(..) | Comparison::Ne(..) => Ordering::is_eq,
            Comparison::Gt(..) => Ordering::is_gt,
            Comparison::Gte(..) => Ordering::is_ge,
            Comparison::Lt(..) => Ordering::is_lt,
            Comparison::Lte(..) => Ordering::is_le,
        };
        let sides = [self.call(current, left)?, self.call(current, right)?];
        let holds =
            self.any_pair(&sides, |_, left, right| Ok(order(left, right).is_some_and(is_met)))?;
        Ok(holds != matches!(comparison, Comparison::Ne(..)))
    }

    /// Tests the texts of the pairs that have the same type.
    fn any_pair(
        &mut self,
        [lefts, rights]: &[Vec<Term<'_>>; 2],
        holds: impl Fn(&mut Self, &[u8], &[u8]) -> Result<bool>,
    ) -> Result<bool> {
        self.document.spend(lefts.len().saturating_mul(rights.len()).max(1))?;
        for left in lefts {
            for right in rights.iter().filter(|right| right.kind() == left.kind()) {
                let left = self.text(left)?;
                let right = self.text(right)?;
                if holds(self, &left, &right)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn text<'t>(&mut self, term: &'t Term<'_>) -> Result<Cow<'t, [u8]>> {
        match term {
            Term::Found(value) => self.document.text(value).map(Cow::Owned),
            Term::Scalar(text) => {
                self.document.spend(text.len() / BYTES_PER_VALUE).map(|()| Cow::Borrowed(&**text))
            }
        }
    }

    fn terms<'p>(&mut self, current: &Value, argument: &'p FnArg) -> Result<Vec<Term<'p>>> {
        match argument {
            FnArg::Literal(Literal::String(text)) => Ok(vec![Term::Scalar(text.as_bytes().into())]),
            FnArg::Test(test) => self.terms_of_test(current, test),
            _ => Err(unsupported()),
        }
    }

    fn terms_of_test<'p>(&mut self, current: &Value, test: &'p Test) -> Result<Vec<Term<'p>>> {
        let root = self.root;
        let found = match test {
            Test::RelQuery(segments) => self.follow(current, segments)?,
            Test::AbsQuery(query) => self.follow(&root, &query.segments)?,
            Test::Function(function) => return self.call(current, function),
        };
        Ok(found.into_iter().map(Term::Found).collect())
    }

    /// A function that tests has one term if it holds, and otherwise none.
    fn call<'p>(&mut self, current: &Value, function: &'p TestFunction) -> Result<Vec<Term<'p>>> {
        let text = match function {
            TestFunction::Value(argument) => return self.terms(current, argument),
            TestFunction::Count(argument) => Some(self.terms(current, argument)?.len().to_string()),
            TestFunction::Length(argument) => match &self.terms(current, argument)?[..] {
                [Term::Found(value)] if value.kind.is_container() => {
                    Some(self.document.count(value)?.to_string())
                }
                [term] if term.kind() == Kind::String => {
                    Some(unquote(&self.text(term)?).chars().count().to_string())
                }
                _ => None,
            },
            TestFunction::Search(string, pattern) | TestFunction::Match(string, pattern) => {
                let sides = [self.terms(current, string)?, self.terms(current, pattern)?];
                let is_found = self.any_pair(&sides, |this, string, pattern| {
                    let mut pattern = unquote(pattern);
                    if let TestFunction::Match(..) = function {
                        pattern = format!("^(?:{pattern})$").into();
                    }
                    Ok(Kind::of(string) == Kind::String
                        && this.patterns.search(this.document, &unquote(string), &pattern)?)
                })?;
                is_found.then(|| "true".to_owned())
            }
            TestFunction::Custom(..) => return Err(unsupported()),
        };
        Ok(Vec::from_iter(text.map(|text| Term::Scalar(text.into_bytes().into()))))
    }
}

/// Compares the texts of two values of one type. Integers are compared exactly.
fn order(left: &[u8], right: &[u8]) -> Option<Ordering> {
    let integer = |text| str::from_utf8(text).ok()?.parse::<i128>().ok();
    match Kind::of(left) {
        Kind::Number => match integer(left).zip(integer(right)) {
            Some((left, right)) => Some(left.cmp(&right)),
            None => Number::parse(left)?.to_float().partial_cmp(&Number::parse(right)?.to_float()),
        },
        Kind::String => Some(unquote(left).cmp(&unquote(right))),
        Kind::Null | Kind::Boolean => Some(left.cmp(right)),
        Kind::Array | Kind::Object => are_equal(left, right).then_some(Ordering::Equal),
    }
}

fn unsupported() -> api::CallError {
    JsonError::InvalidPath("an operand must be a path, a scalar or a function".into()).into()
}
