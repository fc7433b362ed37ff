//! What a node keeps between two looks at its problems.

use std::cell::RefCell;

use super::list::List;
use super::trends::Trends;

#[derive(Debug, Default)]
pub(crate) struct Problems {
    pub(super) list: RefCell<List>,
    pub(super) trends: RefCell<Trends>,
}
