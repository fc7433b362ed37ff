//! Compares names with a client's pattern, over as many turns as that takes.

use std::rc::Rc;

use resp::Writer;

use crate::args::parse_pattern;
use crate::continuation::{Next, Then};
use crate::glob;
use crate::hub::ClientHub;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::work::Work;

/// The work that one command may spend on its pattern in a turn.
pub(super) const MATCHING_WORK: u64 = 5 * Work::PHASE;

/// A pattern, or none: then every name fits.
#[derive(Clone)]
pub(super) struct Filter {
    pattern: Option<Rc<[u8]>>,
    hub: Rc<ClientHub>,
}

type Continue<T> = Box<dyn FnOnce(Vec<T>, &mut Writer<'_>) -> Result<Next, Refusal>>;

impl Filter {
    pub(super) fn new(request: &Request<'_, '_>, pattern: Option<&[u8]>) -> Result<Self, Refusal> {
        let pattern = pattern.filter(|pattern| *pattern != b"*").map(parse_pattern).transpose()?;
        Ok(Self { pattern: pattern.map(Rc::from), hub: Rc::clone(&request.session.hub) })
    }

    pub(super) fn fits(&self, name: &[u8]) -> bool {
        let fits = |pattern| glob::matches_counted(pattern, name, &self.hub.work);
        self.pattern.as_deref().is_none_or(fits)
    }

    /// Continues with the names that fit, in their order.
    pub(super) fn keep<T: AsRef<[u8]> + 'static>(
        self,
        names: Vec<T>,
        writer: &mut Writer<'_>,
        then: impl FnOnce(Vec<T>, &mut Writer<'_>) -> Result<Next, Refusal> + 'static,
    ) -> Result<Next, Refusal> {
        self.resume(names.into_iter(), Vec::new(), writer, Box::new(then))
    }

    fn resume<T: AsRef<[u8]> + 'static>(
        self,
        mut names: std::vec::IntoIter<T>,
        mut kept: Vec<T>,
        writer: &mut Writer<'_>,
        then: Continue<T>,
    ) -> Result<Next, Refusal> {
        let share = self.hub.work.share(MATCHING_WORK);
        while !self.hub.work.has_used(share) {
            let Some(name) = names.next() else { return then(kept, writer) };
            if self.fits(name.as_ref()) {
                kept.push(name);
            }
        }
        let later = Then::Later(Box::new(|_, writer| self.resume(names, kept, writer, then)));
        Ok(Next::Call(Vec::new(), later))
    }
}
