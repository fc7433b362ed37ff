//! Scripts and function libraries, stored as ordinary data in the system keyspace.
//!
//! ```text
//! keyspace 0, key `scripts`: a map of sha1 -> text
//! keyspace 0, key `functions`: a map of library -> text
//! ```

use api::{Call, CallError, CallOrder, Level, Operation, Outcome};
use cells::Keyspace;

use super::execution::World;

pub(crate) const SCRIPTS: &[u8] = b"scripts";
pub(crate) const FUNCTIONS: &[u8] = b"functions";

/// Synchronous access to one of the two maps, on the executing node.
pub(crate) struct ScriptStore<'a> {
    key: &'static [u8],
    world: &'a mut dyn World,
}

/// Pairs of name and source code.
type Texts = Vec<(Vec<u8>, Vec<u8>)>;

impl<'a> ScriptStore<'a> {
    pub(super) fn new(key: &'static [u8], world: &'a mut dyn World) -> Self {
        Self { key, world }
    }

    fn run(&mut self, operation: Operation) -> Result<Outcome, CallError> {
        match self.world.call(call(self.key, operation)) {
            Outcome::Failed(error) => Err(error),
            outcome => Ok(outcome),
        }
    }

    /// Whether execution should yield.
    pub(crate) fn should_yield(&mut self) -> bool {
        self.world.should_yield()
    }

    /// A number that changes with the map.
    pub(super) fn version(&mut self) -> Result<i64, CallError> {
        Ok(if let Outcome::Integer(version) = self.run(Operation::Version)? { version } else { 0 })
    }

    pub(super) fn all(&mut self) -> Result<Texts, CallError> {
        Ok(texts_of(self.run(Operation::MapAll)?))
    }

    pub(crate) fn get(&mut self, names: Vec<Vec<u8>>) -> Result<Vec<Option<Vec<u8>>>, CallError> {
        let count = names.len();
        Ok(match self.run(Operation::MapGet { fields: names })? {
            Outcome::Optionals(texts) => texts,
            _ => vec![None; count],
        })
    }

    pub(crate) fn count(&mut self) -> Result<i64, CallError> {
        Ok(if let Outcome::Integer(count) = self.run(Operation::MapCount)? { count } else { 0 })
    }

    pub(crate) fn set(&mut self, name: &[u8], text: &[u8]) -> Result<(), CallError> {
        let fields = vec![(name.to_vec(), text.to_vec())];
        self.run(Operation::MapSet { fields }).map(|_| ())
    }

    pub(crate) fn remove(&mut self, name: &[u8]) -> Result<(), CallError> {
        self.run(Operation::MapRemove { fields: vec![name.to_vec()] }).map(|_| ())
    }

    pub(crate) fn clear(&mut self) -> Result<(), CallError> {
        self.run(Operation::Delete).map(|_| ())
    }
}

/// A call on one of the maps.
pub(super) fn call(key: &[u8], operation: Operation) -> Call {
    Call {
        keyspace: Keyspace::OWN,
        key: key.to_vec(),
        read: Level::LocalQuorum,
        write: Level::LocalQuorum,
        session: None,
        staleness: None,
        order: CallOrder::Primary,
        operation,
    }
}

/// Extracts the entries from the outcome of `MapAll`.
pub(super) fn texts_of(outcome: Outcome) -> Texts {
    if let Outcome::Pairs(pairs) = outcome { pairs } else { Vec::new() }
}
