//! Refuses cross-site requests from browsers.
//!
//! A node may have no password, so any web page could attack it through a browser that reaches it:
//! by CSRF (a form's POST) or by DNS rebinding. The first is detected by its `Origin`, the second
//! by a `Host` that a stranger could have registered.

use crate::problem::{FORBIDDEN_ORIGIN, Problem};
use crate::request::Request;

/// The policy for the `Origin` and `Host` headers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OriginPolicy {
    /// The node listens on loopback only, so `Host` must be an IP address or `localhost`.
    pub is_on_loopback: bool,
    /// Origins besides the node's own that an operator allows, like `https://app.example`. Their
    /// hosts are also accepted as `Host`, which a proxy may send.
    pub origins: Vec<String>,
    /// The host names of the configured members.
    pub names: Vec<String>,
}

/// Last labels under which no name can be registered in the public DNS.
const PRIVATE_DOMAINS: [&str; 4] = ["internal", "local", "localhost", "svc"];

impl OriginPolicy {
    /// Checks a request's `Host` and `Origin`.
    ///
    /// # Errors
    /// The request may come from a page of another site.
    pub fn admit(&self, request: &Request) -> Result<(), Problem> {
        let host = request.header("host").unwrap_or_default();
        let is_allowed = |host: &str| self.hosts().any(|allowed| allowed == host);
        if self.is_on_loopback && !host.is_empty() && !is_local_name(host) && !is_allowed(host) {
            return Err(Problem::new(
                FORBIDDEN_ORIGIN,
                "a node on loopback accepts only an IP address or localhost as Host",
            ));
        }
        let Some(origin) = request.header("origin") else { return Ok(()) };
        let is_own = origin.split_once("://").is_some_and(|(_, own)| own == host);
        if is_own || self.origins.iter().any(|allowed| allowed == origin) {
            return Ok(());
        }
        let detail = format!("the origin {origin} is not allowed; see `http_origins`");
        Err(Problem::new(FORBIDDEN_ORIGIN, detail))
    }

    /// Checks the `Host` of a request that has proven no secret. After DNS rebinding a page reads
    /// without any `Origin`, and writes with one that matches.
    ///
    /// # Errors
    /// The name could be a stranger's.
    pub fn admit_without_password(&self, request: &Request) -> Result<(), Problem> {
        let host = request.header("host").unwrap_or_default();
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
        let is_private = name.rsplit_once('.').is_none_or(|(_, last)| {
            PRIVATE_DOMAINS.iter().any(|domain| domain.eq_ignore_ascii_case(last))
        });
        let is_known = self.hosts().any(|allowed| allowed == host)
            || self.names.iter().any(|known| known.eq_ignore_ascii_case(name));
        if is_local_name(host) || is_private || is_known {
            return Ok(());
        }
        let detail = format!("without a password, the host {host} must be in `http_origins`");
        Err(Problem::new(FORBIDDEN_ORIGIN, detail))
    }

    fn hosts(&self) -> impl Iterator<Item = &str> {
        self.origins.iter().filter_map(|origin| Some(origin.split_once("://")?.1))
    }
}

/// Whether a host, with or without a port, is an IP address or `localhost`. No public DNS name has
/// brackets or ends in an all-digit label.
fn is_local_name(host: &str) -> bool {
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    name.starts_with('[')
        || name.eq_ignore_ascii_case("localhost")
        || name.rsplit('.').next().is_some_and(is_digits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Method;

    fn admits(guard: &OriginPolicy, headers: &[(&str, &str)]) -> bool {
        guard.admit(&request(headers)).is_ok()
    }

    fn request(headers: &[(&str, &str)]) -> Request {
        let header = |(name, value): &(&str, &str)| ((*name).into(), value.as_bytes().to_vec());
        Request {
            method: Method::Post,
            path: Vec::new(),
            query: Vec::new(),
            headers: headers.iter().map(header).collect(),
            body: Vec::new(),
            is_http_1_1: true,
        }
    }

    #[test]
    fn without_a_password_the_host_must_be_no_strangers() {
        let (origins, names) = (vec!["https://app.example".into()], vec!["n1.example".into()]);
        let guard = OriginPolicy { is_on_loopback: false, origins, names };
        let admits = |host| guard.admit_without_password(&request(&[("host", host)])).is_ok();
        for host in
            ["10.0.0.1:1", "[::1]", "db:1", "db.shop.svc", "app.example", "N1.example:1", ""]
        {
            assert!(admits(host), "{host}");
        }
        for host in ["evil.example:1", "evil.example.", "local.example", "n1.example.evil.example"]
        {
            assert!(!admits(host), "{host}");
        }
    }

    #[test]
    fn cross_site_origins_are_rejected() {
        let local = &OriginPolicy { is_on_loopback: true, ..OriginPolicy::default() };
        for host in ["127.0.0.1:8001", "localhost:8001", "[::1]:8001", "LOCALHOST", ""] {
            assert!(admits(local, &[("host", host)]), "{host}");
        }
        assert!(!admits(local, &[("host", "rebound.example:8001")]));
        assert!(admits(&OriginPolicy::default(), &[("host", "node1.example:8001")]));

        let origin = |origin| admits(local, &[("host", "127.0.0.1:8001"), ("origin", origin)]);
        assert!(origin("http://127.0.0.1:8001"));
        for other in ["http://evil.example", "http://127.0.0.1:9999", "null", ""] {
            assert!(!origin(other), "{other}");
        }
        let origins = vec!["https://app.example".to_owned()];
        let behind_proxy = &OriginPolicy { is_on_loopback: true, origins, names: Vec::new() };
        for host in ["127.0.0.1:8001", "app.example"] {
            let origin = |origin| admits(behind_proxy, &[("host", host), ("origin", origin)]);
            assert!(origin("https://app.example") && !origin("https://other.example"), "{host}");
        }
    }
}
