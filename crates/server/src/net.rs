//! Connection handling that the Redis, HTTP and peer ports share.

pub(crate) mod evictable;
pub(crate) mod open_files;
pub(crate) mod socket;
