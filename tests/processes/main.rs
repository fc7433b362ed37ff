//! The binary as people use it: real processes, real sockets, real crashes.

#![expect(clippy::unwrap_used, reason = "a test reports and stops")]

mod addresses;
mod backups;
mod bounded;
mod bounds;
mod busy;
mod caching;
mod causal;
mod command_line;
mod compatibility;
mod disks;
mod durability;
mod encryption;
mod eviction;
mod growth;
mod homes;
mod hostile;
mod io_threads;
mod large_data;
mod large_keys;
mod lasting;
mod local_cluster;
mod members;
mod moving;
mod notifications;
mod ordering;
mod outages;
mod plans;
mod problems;
mod races;
mod reloading;
mod rolling;
mod rotating;
mod scripts;
mod seeing;
mod spreading;
mod start;
mod strangers;
mod streams;
mod tools;
mod transactions;
mod users;
mod web;
mod web_data;
mod withdrawals;
