//! The route table, used both for matching and for the OpenAPI document.

use api::KeyspaceConsistency;
use causality::Millis;

use crate::Step;
use crate::parameter::{Location, Parameter};
use crate::problem::{BAD_PARAMETER, METHOD_NOT_ALLOWED, NOT_FOUND, Problem, ProblemKind};
use crate::request::{Method, Request};
use crate::routes;

/// One endpoint.
pub(crate) struct Route {
    /// A GET route also serves HEAD.
    pub(crate) method: Method,
    /// The path template; a segment in braces matches any non-empty segment.
    pub(crate) path: &'static str,
    /// The operation id in the OpenAPI document.
    pub(crate) id: &'static str,
    /// The tag in the OpenAPI document.
    pub(crate) tag: &'static str,
    /// Whether its handler runs without authentication.
    pub(crate) is_public: bool,
    /// What it does, in one line.
    pub(crate) summary: &'static str,
    /// Its path, query and header parameters.
    pub(crate) parameters: &'static [Parameter],
    /// The request body.
    pub(crate) body: Option<Media>,
    /// The successful responses.
    pub(crate) answers: &'static [ResponseSpec],
    /// The error responses.
    pub(crate) problems: &'static [&'static ProblemKind],
    /// The handler.
    pub(crate) run: Handler,
}

pub(crate) type Handler = fn(&RoutedRequest<'_>) -> Result<Step, Problem>;

/// A successful response, for the OpenAPI document.
pub(crate) struct ResponseSpec {
    pub(crate) status: u16,
    pub(crate) about: &'static str,
    pub(crate) media: &'static [Media],
}

/// A media type.
#[derive(Clone, Copy)]
pub(crate) struct Media {
    pub(crate) name: &'static str,
    /// The name of its schema in the OpenAPI document; absent for plain bytes.
    pub(crate) schema: Option<&'static str>,
}

/// A JSON document of a schema.
pub(crate) const fn document(schema: &'static str) -> Media {
    Media { name: "application/json", schema: Some(schema) }
}

/// The input of a handler.
pub(crate) struct RoutedRequest<'a> {
    pub(crate) route: &'static Route,
    pub(crate) request: &'a Request,
    /// The path parameters, in order.
    pub(crate) values: &'a [Vec<u8>],
    /// Who asks; empty on a public route.
    pub(crate) user: &'a str,
    pub(crate) now: Millis,
    pub(crate) default_consistency: &'a KeyspaceConsistency,
}

/// A route and its path parameters.
#[derive(Debug)]
pub struct Matched {
    pub(crate) route: &'static Route,
    pub(crate) values: Vec<Vec<u8>>,
}

impl Matched {
    /// Returns whether the route is served without authentication.
    #[must_use]
    pub const fn is_public(&self) -> bool {
        self.route.is_public
    }
}

impl std::fmt::Debug for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.id)
    }
}

impl Route {
    /// Builds an operational GET route that takes no parameters and needs authentication. Other
    /// routes override the fields that differ.
    pub(crate) const fn get(
        path: &'static str,
        id: &'static str,
        summary: &'static str,
        answers: &'static [ResponseSpec],
        run: Handler,
    ) -> Self {
        Self {
            method: Method::Get,
            path,
            id,
            tag: "Operations",
            is_public: false,
            summary,
            parameters: &[],
            body: None,
            answers,
            problems: &[],
            run,
        }
    }

    /// Refuses a parameter that would be ignored, since the client expects it to take effect.
    fn check_query(&self, request: &Request) -> Result<(), Problem> {
        let is_known = |name: &[u8]| {
            let mut known = self.parameters.iter().filter(|one| one.location == Location::Query);
            known.any(|one| one.name.as_bytes() == name)
        };
        let names = request.query.iter().map(|(name, _)| name);
        let is_twice = |name: &Vec<u8>| names.clone().filter(|other| *other == name).count() > 1;
        // Links to pages may carry foreign parameters, such as for tracking.
        let is_page = !self.path.starts_with("/v1/");
        match names.clone().find(|name| !is_known(name) || is_twice(name)) {
            Some(name) if !is_page => {
                let what = if is_known(name) { "is given twice" } else { "is unknown here" };
                let name: String = String::from_utf8_lossy(name).chars().take(40).collect();
                let detail = format!("the parameter `{name}` {what}");
                Err(Problem::new(BAD_PARAMETER, detail).with(|it| it.parameter = Some(name)))
            }
            _ => Ok(()),
        }
    }
}

impl RoutedRequest<'_> {
    /// The path parameter at `index`.
    pub(crate) fn value(&self, index: usize) -> &[u8] {
        self.values.get(index).map_or(&[], Vec::as_slice)
    }
}

/// Every route.
pub(crate) fn all() -> impl Iterator<Item = &'static Route> {
    routes::TABLES.iter().flat_map(|table| table.iter())
}

/// Finds the route of a request.
pub(crate) fn find(request: &Request) -> Result<Matched, Problem> {
    let wanted = if request.method == Method::Head { Method::Get } else { request.method };
    let mut allowed = Vec::new();
    for route in all() {
        let Some(values) = match_path(route.path, &request.path) else { continue };
        if route.method == wanted {
            route.check_query(request)?;
            return Ok(Matched { route, values });
        }
        allowed.push(route.method.name());
    }
    if allowed.is_empty() {
        return Err(Problem::new(NOT_FOUND, "no route matches this path"));
    }
    if allowed.contains(&"GET") {
        allowed.push("HEAD");
    }
    let detail = format!("this path takes {}", allowed.join(", "));
    Err(Problem::new(METHOD_NOT_ALLOWED, detail).with_header("Allow", allowed.join(", ")))
}

/// Returns the path parameters if a path matches a template.
fn match_path(template: &str, path: &[Vec<u8>]) -> Option<Vec<Vec<u8>>> {
    let parts = template.trim_prefix('/');
    let parts: Vec<&str> = if parts.is_empty() { Vec::new() } else { parts.split('/').collect() };
    if parts.len() != path.len() {
        return None;
    }
    let mut values = Vec::new();
    for (part, given) in parts.iter().zip(path) {
        if part.starts_with('{') && !given.is_empty() {
            values.push(given.clone());
        } else if part.as_bytes() != given {
            return None;
        }
    }
    Some(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_match_exactly_their_paths() {
        let path = |text: &str| -> Vec<Vec<u8>> {
            text.split('/').map(|part| part.as_bytes().to_vec()).collect()
        };
        assert_eq!(match_path("/", &[]), Some(vec![]));
        assert_eq!(match_path("/a/{b}", &path("a/x")), Some(vec![b"x".to_vec()]));
        assert_eq!(match_path("/a/{b}", &path("a/")), None);
        assert_eq!(match_path("/a/{b}", &path("a/x/y")), None);
        assert_eq!(match_path("/a/{b}", &path("b/x")), None);
    }
}
