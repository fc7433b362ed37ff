//! Trees against a naive reference, walks over them, and their cost in bytes.
#![expect(clippy::unwrap_used, reason = "a failing test panics")]
#![expect(clippy::print_stdout, reason = "measurements and failing seeds are printed")]

mod changes;
mod costs;
mod driver;
mod hostile;
mod reference;
mod seeds;
mod sums;
mod walks;
