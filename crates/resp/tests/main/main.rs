//! The protocol through its public interface: tables, split input, garbage, round trips.

mod connection;
mod garbage;
mod replies;
mod requests;
mod splits;
