//! Limits on every length that a peer sends.
//!
//! Invariant: a limit is checked when the length is read, before the payload arrives.

/// Bounds on the requests of one connection; the defaults are those of Redis.
///
/// Sizes are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of arguments of one command.
    pub args_count_max: usize,
    /// The maximum size of one argument (`proto-max-bulk-len`).
    pub bulk_size_max: usize,
    /// The maximum size of an inline command or an unfinished header line; at least 32, so that
    /// every valid header fits.
    pub line_size_max: usize,
    /// The maximum size of a command with its headers (`client-query-buffer-limit`); at most 2^48.
    pub command_size_max: usize,
    /// The maximum number of arguments before the client is authenticated.
    pub untrusted_args_count_max: usize,
    /// The maximum size of one argument before the client is authenticated.
    pub untrusted_bulk_size_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            args_count_max: 1024 * 1024,
            bulk_size_max: 512 * 1024 * 1024,
            line_size_max: 64 * 1024,
            command_size_max: 1024 * 1024 * 1024,
            untrusted_args_count_max: 10,
            untrusted_bulk_size_max: 16 * 1024,
        }
    }
}

impl Limits {
    /// Asserts what the parser relies on; limits are set by us, never by a client.
    pub(crate) const fn check(&self) {
        assert!(self.line_size_max >= 32, "a header line has to fit");
        assert!(self.command_size_max as u64 <= 1 << 48, "positions must not overflow");
    }
}

/// Whether a connection has authenticated; limits are lower until then.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// No password is needed, or it was given.
    #[default]
    Authenticated,
    /// A password is needed and was not given yet.
    Unauthenticated,
}

/// Bounds on one reply read by a client.
///
/// Sizes are in bytes. A tree costs up to `elements_count_max` small allocations beside its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyLimits {
    /// The maximum nesting depth of aggregates.
    pub depth_max: usize,
    /// The maximum total number of elements in one reply.
    pub elements_count_max: usize,
    /// The maximum size of a bulk string.
    pub bulk_size_max: usize,
    /// The maximum size of a line: a simple string, an error, a number or a header.
    pub line_size_max: usize,
    /// The maximum size of an encoded reply.
    pub reply_size_max: usize,
}

impl Default for ReplyLimits {
    fn default() -> Self {
        Self {
            depth_max: 64,
            elements_count_max: 16 * 1024 * 1024,
            bulk_size_max: 512 * 1024 * 1024,
            line_size_max: 64 * 1024,
            reply_size_max: 1024 * 1024 * 1024,
        }
    }
}
