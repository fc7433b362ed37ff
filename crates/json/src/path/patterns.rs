//! The regular expressions of filters.
//!
//! Neither compiling nor searching can be interrupted. So the most that each step can take is
//! computed from the result of the step before, and charged before it starts.

use std::collections::BTreeMap;
use std::convert::Infallible;

use api::{CallError, JsonError};
use cells::ReadCells;
use regex_automata::meta::{Config, Regex};
use regex_automata::nfa::thompson::WhichCaptures;
use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{self, Ast, ClassSet, ClassSetItem, ClassUnicode, Flag};
use regex_syntax::hir::translate::Translator;
use regex_syntax::hir::{Class, ClassUnicodeRange, Hir, HirKind};

use super::SIZE_MAX;
use crate::Result;
use crate::document::Document;

/// The most memory of a compiled pattern, and of its cache.
const COMPILED_SIZE_MAX: usize = 1 << 20;

/// The most states. The limit of memory does not see those that are merged as they are compiled.
const STATES_COUNT_MAX: usize = 1 << 17;

/// Compiling a pattern within these limits costs as much as reading so many values.
const PATTERN_COST: usize = 20_000;

/// So much costs a byte of a pattern: a few of them can name a class of a thousand ranges.
const BYTE_COST: usize = 64;

/// A search may follow each state of a pattern at each byte. So many such steps cost one value.
const STEPS_PER_VALUE: usize = 128;

/// How many characters there are, and about how many of them have another case.
const CHARACTERS_COUNT: usize = char::MAX as usize + 1;
const CASED_COUNT: usize = 3_000;

/// To ignore case, a class is folded: each of its characters is visited. So many visits cost one
/// value.
const VISITS_PER_VALUE: usize = 64;

/// The most visits for one pattern.
const VISITS_COUNT_MAX: usize = 8 * CHARACTERS_COUNT;

/// The patterns of one evaluation. As in Redis, an invalid one matches nothing.
#[derive(Default)]
pub(super) struct Patterns(BTreeMap<String, Option<Pattern>>);

struct Pattern {
    regex: Regex,
    states_count: usize,
}

/// Counts the visits that folding the classes of a pattern takes at most.
struct Folding<'p> {
    pattern: &'p str,
    /// A flag has asked for it. Where that flag ends is not tracked.
    is_on: bool,
    visits_count: usize,
}

impl Patterns {
    /// Whether a pattern matches somewhere in a string.
    pub(super) fn search<R: ReadCells>(
        &mut self,
        document: &mut Document<'_, R>,
        string: &str,
        pattern: &str,
    ) -> Result<bool> {
        if !self.0.contains_key(pattern) {
            self.0.insert(pattern.to_owned(), compile(document, pattern)?);
        }
        let Some(Pattern { regex, states_count }) = &self.0[pattern] else { return Ok(false) };
        document.spend((string.len() + 1).saturating_mul(*states_count) / STEPS_PER_VALUE)?;
        Ok(regex.is_match(string))
    }
}

/// Each method returns the most characters that its class can have. The parser limits the nesting.
impl Folding<'_> {
    fn set(&mut self, set: &ClassSet) -> usize {
        match set {
            ClassSet::Item(item) => self.item(item),
            ClassSet::BinaryOp(operation) => {
                let left = self.set(&operation.lhs);
                let right = self.set(&operation.rhs);
                self.fold(left) + self.fold(right)
            }
        }
    }

    fn item(&mut self, item: &ClassSetItem) -> usize {
        match item {
            ClassSetItem::Empty(_) | ClassSetItem::Literal(_) => 1,
            ClassSetItem::Range(range) => range.end.c as usize - range.start.c as usize + 1,
            ClassSetItem::Ascii(class) => {
                let width = self.fold(128);
                if class.negated { CHARACTERS_COUNT } else { width }
            }
            ClassSetItem::Perl(class) => self.width(&Ast::class_perl(class.clone())),
            ClassSetItem::Unicode(class) => self.property(class),
            ClassSetItem::Bracketed(class) => self.brackets(class),
            ClassSetItem::Union(union) => union.items.iter().map(|item| self.item(item)).sum(),
        }
    }

    fn brackets(&mut self, class: &ast::ClassBracketed) -> usize {
        let width = self.set(&class.kind);
        let width = self.fold(width);
        if class.negated { CHARACTERS_COUNT } else { width }
    }

    /// A property is folded before it is negated.
    fn property(&mut self, class: &ClassUnicode) -> usize {
        let positive =
            ClassUnicode { negated: class.negated != class.is_negated(), ..class.clone() };
        let width = self.width(&Ast::class_unicode(positive));
        let width = self.fold(width);
        if class.is_negated() { CHARACTERS_COUNT } else { width }
    }

    fn fold(&mut self, width: usize) -> usize {
        /// The other cases of a character are added and sorted, which takes as long as so many
        /// visits.
        const CASED_FACTOR: usize = 16;
        let width = width.min(CHARACTERS_COUNT);
        self.visits_count += width + CASED_FACTOR * width.min(CASED_COUNT);
        // A character has at most three other cases.
        width + CASED_COUNT.min(3 * width)
    }

    /// Looks up a named class, without folding it.
    fn width(&self, class: &Ast) -> usize {
        match Translator::new().translate(self.pattern, class).map(Hir::into_kind) {
            Ok(HirKind::Class(Class::Unicode(class))) => {
                class.iter().map(ClassUnicodeRange::len).sum()
            }
            _ => 1,
        }
    }
}

impl ast::Visitor for Folding<'_> {
    type Output = usize;
    type Err = Infallible;

    fn finish(self) -> Result<usize, Infallible> {
        Ok(self.visits_count)
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), Infallible> {
        let ignores_case =
            |flags: &ast::Flags| flags.flag_state(Flag::CaseInsensitive) == Some(true);
        match node {
            Ast::Flags(set) => self.is_on |= ignores_case(&set.flags),
            Ast::Group(group) => self.is_on |= group.flags().is_some_and(ignores_case),
            Ast::ClassUnicode(class) if self.is_on => _ = self.property(class),
            Ast::ClassBracketed(class) if self.is_on => _ = self.brackets(class),
            _ => {}
        }
        Ok(())
    }
}

fn compile<R: ReadCells>(document: &mut Document<'_, R>, pattern: &str) -> Result<Option<Pattern>> {
    if pattern.len() > SIZE_MAX {
        return Err(too_large());
    }
    document.spend(PATTERN_COST + BYTE_COST * pattern.len())?;
    let Ok(syntax) = Parser::new().parse(pattern) else { return Ok(None) };

    let Ok(visits_count) = ast::visit(&syntax, Folding { pattern, is_on: false, visits_count: 0 });
    if visits_count > VISITS_COUNT_MAX {
        return Err(too_large());
    }
    document.spend(visits_count / VISITS_PER_VALUE)?;
    let Ok(meaning) = Translator::new().translate(pattern, &syntax) else { return Ok(None) };

    let states_count = states_count(&meaning);
    if states_count > STATES_COUNT_MAX {
        return Err(too_large());
    }
    // A search would keep the bounds of each group for each state. The other engines, and the
    // analysis of literals, take time that the limits do not bound.
    let config = Config::new()
        .which_captures(WhichCaptures::Implicit)
        .auto_prefilter(false)
        .onepass(false)
        .dfa(false)
        .nfa_size_limit(Some(COMPILED_SIZE_MAX))
        .hybrid_cache_capacity(COMPILED_SIZE_MAX);
    let regex = Regex::builder().configure(config).build_from_hir(&meaning);
    Ok(Some(Pattern { regex: regex.map_err(|_| too_large())?, states_count }))
}

/// About how many states a search can be in at once; a slow state counts as several. The parser
/// limits the nesting.
fn states_count(pattern: &Hir) -> usize {
    /// The ranges of a class that begin with one byte are tried in turn, so many in a step.
    const RANGES_PER_STEP: usize = 8;
    /// A boundary of words decodes two characters, and looks them up.
    const BOUNDARY_STEPS: usize = 8;
    let inner = pattern.kind().subs().iter().map(states_count).fold(1, usize::saturating_add);
    match pattern.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Class(Class::Bytes(class)) => 1 + class.ranges().len() / RANGES_PER_STEP,
        HirKind::Class(Class::Unicode(class)) => {
            1 + class.iter().take_while(|it| it.start().is_ascii()).count() / RANGES_PER_STEP
        }
        HirKind::Look(_) if pattern.properties().look_set().contains_word_unicode() => {
            BOUNDARY_STEPS
        }
        HirKind::Repetition(it) => inner.saturating_mul(it.max.unwrap_or(it.min).max(1) as usize),
        _ => inner,
    }
}

fn too_large() -> CallError {
    JsonError::InvalidPath("a regular expression is too large".into()).into()
}
