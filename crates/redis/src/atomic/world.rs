//! What an execution needs of the node that it runs on.

use api::{BorrowedCall, Call, Exemptions, Outcome};
use cells::KeyAddress;

/// The services of the executing node.
pub trait World {
    /// Announces a command. The calls up to the next one share its time limit.
    fn begin_command(&mut self) {}

    /// Executes a call synchronously.
    fn call(&mut self, call: Call) -> Outcome;

    /// The same for a call that borrows.
    fn call_borrowed(&mut self, call: &BorrowedCall<'_>) -> Outcome {
        self.call(call.clone().into_owned())
    }

    /// Whether a map surely has a field, if that can be told without copying its value.
    fn has_field(&mut self, key: KeyAddress<'_>, field: &[u8]) -> bool {
        let _ = (key, field);
        false
    }

    /// Sets those of the calls that follow, until execution yields or ends.
    fn set_exemptions(&mut self, exemptions: Exemptions) {
        let _ = exemptions;
    }

    /// Whether `maxmemory` refuses writes.
    fn is_out_of_memory(&self) -> bool {
        false
    }

    /// Announces calls that are executed next, so that their rows can be prefetched together.
    fn prefetch(&mut self, calls: &[Call]) {
        let _ = calls;
    }

    /// Whether execution should yield. True once per share of work.
    fn should_yield(&mut self) -> bool;

    /// Reads a clock that goes on while a script runs, unlike that of its commands.
    fn micros(&self) -> u64 {
        0
    }

    /// Announces an effect besides calls, such as a line in the log. Up to the first effect
    /// or write, the node may give an execution up and begin it anew; false if it has.
    fn begin_side_effect(&mut self) -> bool {
        true
    }

    /// Writes a line into the node's log: 0 for debugging to 3 for warnings.
    fn log(&mut self, level: u8, text: &[u8]);
}
