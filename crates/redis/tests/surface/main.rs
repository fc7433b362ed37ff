//! Black-box tests: the calls that commands make, and their reply bytes.
//!
//! `transcripts/` holds sessions recorded from Redis 7.0. Every run replays them against this
//! crate; with `STARLING_REDIS=1` they are also verified against `redis-server`.

mod bloom;
mod calls;
mod client;
mod combining;
mod complexity;
mod crossing;
mod differences;
mod edges;
mod generated;
mod interruptions;
mod json;
mod local;
mod lone;
mod one_shard;
mod real;
mod repeats;
mod replies;
mod rights;
mod scripts;
mod shapes;
mod texts;
mod transcript;
mod trimming;
mod units;
mod users;
