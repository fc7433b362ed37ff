//! Sends a reader of the feed of changes to the archiver, and says what its user may read.

use http::documents::changes::FeedAccess;
use http::{ChangesQuery, Problem, Response};
use redis::AccessRequest;

use super::Http;

/// The types of the feed, each with the command that reads all of such a key.
const READS: [(&str, &str); 10] = [
    ("string", "get"),
    ("bitmap", "get"),
    ("hyperloglog", "pfcount"),
    ("hash", "hgetall"),
    ("set", "smembers"),
    ("zset", "zrange"),
    ("list", "lrange"),
    ("stream", "xrange"),
    ("text", "text.get"),
    ("bounded", "bounded.get"),
];

impl Http {
    pub(super) fn redirect_to_feed(
        &self,
        query: &ChangesQuery,
        name: &str,
    ) -> Result<Response, Problem> {
        let user = self.shared.metadata.accounts.guard().active(name);
        let user = user.ok_or_else(|| Problem::unauthorized("the user is disabled"))?;
        // The feed takes one list of types and one of keys, which selectors do not add up to.
        let root = user.all_selectors().next().expect("a user has root permissions");
        let check = |command| {
            let database = query.keyspace.0.saturating_sub(1);
            root.check_access(AccessRequest { command, database, key: None, is_write: false })
        };
        let allowed = READS.iter().filter(|(_, command)| check(command).is_ok());
        let types: Vec<String> = allowed.map(|(kind, _)| (*kind).into()).collect();
        if types.is_empty() {
            check("get").map_err(|denial| Problem::forbidden(&denial.text(name)))?;
        }
        let keys: Vec<_> = root.readable_patterns().map(|one| one.to_vec().into()).collect();
        if keys.is_empty() {
            return Err(Problem::forbidden(&format!("User {name} may read no key")));
        }
        let url = self.shared.changes_url().ok_or_else(Problem::no_feed)?;
        let location = format!("{url}{}", query.target());
        Ok(Response::json(307, &FeedAccess { types, keys }).with("Location", location))
    }
}
