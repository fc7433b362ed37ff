//! The data types: pure functions over the cells of one key.
//!
//! A function reads a replica's visible cells through [`ReadCells`](crate::ReadCells), returns a
//! result, and puts its changes into a [`Draft`]. What it removes is exactly what it saw
//! (observed-remove), so what it did not see survives. Nothing here knows a node, a network or a
//! disk.

mod answer;
mod draft;
mod elements;
mod error;
mod fixed;
mod item;
mod kind;
mod number;
mod position;

pub mod birth;
pub mod bitmap;
pub mod bloom;
pub mod bounded;
pub mod counter;
pub mod deadline;
pub mod float;
pub mod key;
pub mod list;
pub mod logins;
pub mod map;
pub mod patches;
pub mod pick;
pub mod register;
pub mod set;
pub mod sketch;
pub mod stream;
pub mod string;
pub mod text;
pub mod zset;

pub use answer::{ANSWER_SIZE_MAX, AnswerSize};
pub use draft::{Draft, History, Packed, RangeClear};
pub use elements::Elements;
pub use error::TypeError;
pub use fixed::Fixed;
pub use item::Item;
pub use position::{POSITION_SIZE_MAX, between};
