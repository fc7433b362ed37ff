//! The binary as people use it: real processes, real sockets, real crashes.

#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "a test reports and stops")]

mod addresses;
mod bounds;
mod caching;
mod client;
mod cluster;
mod command_line;
mod disks;
mod durability;
mod encryption;
mod eviction;
mod hostile;
mod large_keys;
mod local_cluster;
mod lone;
mod members;
mod ordering;
mod races;
mod rolling;
mod scripts;
mod seeing;
mod spreading;
mod strangers;
mod streams;
mod tools;
mod users;
mod waiting;
mod web;
mod web_data;
