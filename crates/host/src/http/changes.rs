//! Sends a reader of the feed of changes to the archiver, and says what its user may read.

use http::documents::changes::{FeedAccess, FeedSelector};
use http::{ChangesQuery, Problem, Response};
use redis::AccessRequest;

use super::Http;

/// The types of the feed, each with the command that reads all of such a key.
const READS: [(&str, &str); 11] = [
    ("string", "get"),
    ("bitmap", "get"),
    ("hyperloglog", "pfcount"),
    ("hash", "hgetall"),
    ("set", "smembers"),
    ("zset", "zrange"),
    ("list", "lrange"),
    ("stream", "xrange"),
    ("text", "text.get"),
    ("json", "json.get"),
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
        let database = query.keyspace.0.saturating_sub(1);
        let access = |command| AccessRequest { command, database, key: None, is_write: false };
        let mut selectors = Vec::new();
        for selector in user.all_selectors() {
            let allowed =
                READS.iter().filter(|(_, read)| selector.check_access(access(read)).is_ok());
            let types: Vec<String> = allowed.map(|(kind, _)| (*kind).into()).collect();
            let keys: Vec<_> =
                selector.readable_patterns().map(|one| one.to_vec().into()).collect();
            if !types.is_empty() && !keys.is_empty() {
                selectors.push(FeedSelector { types, keys });
            }
        }
        if selectors.is_empty() {
            let denial = user.select(|selector| selector.check_access(access("get"))).err();
            let why = denial.map(|denial| denial.text(name));
            let why = why.unwrap_or_else(|| format!("User {name} may not read any key"));
            return Err(Problem::forbidden(&why));
        }
        let rights = FeedAccess { selectors, needs_no_password: user.needs_no_password() };
        let url = self.shared.changes_url().ok_or_else(Problem::no_feed)?;
        let location = format!("{url}{}", query.target());
        Ok(Response::json(307, &rights).with("Location", location))
    }
}
