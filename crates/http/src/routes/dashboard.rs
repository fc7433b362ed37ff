//! The dashboard. Its files are embedded in the binary.

use crate::Step;
use crate::parameter::{Location, Parameter};
use crate::problem::{NOT_FOUND, Problem};
use crate::request::Method;
use crate::response::Response;
use crate::route::{Media, ResponseSpec, Route, RoutedRequest};

struct File {
    name: &'static str,
    media: &'static str,
    bytes: &'static [u8],
}

macro_rules! files {
    ($($name:literal: $media:expr,)*) => {
        &[$(File {
            name: $name,
            media: $media,
            bytes: include_bytes!(concat!("../../dashboard/", $name)),
        }),*]
    };
}

const SCRIPT: &str = "text/javascript; charset=utf-8";

const INDEX: &[File] = files! { "index.html": "text/html; charset=utf-8", };

/// The dashboard's assets.
const FILES: &[File] = files! {
    "style.css": "text/css; charset=utf-8",
    "api.js": SCRIPT,
    "app.js": SCRIPT,
    "backups.js": SCRIPT,
    "chart.js": SCRIPT,
    "conflicts.js": SCRIPT,
    "console.js": SCRIPT,
    "documents.js": SCRIPT,
    "dom.js": SCRIPT,
    "editor.js": SCRIPT,
    "events.js": SCRIPT,
    "format.js": SCRIPT,
    "keys.js": SCRIPT,
    "keyspaces.js": SCRIPT,
    "login.js": SCRIPT,
    "main.js": SCRIPT,
    "map.js": SCRIPT,
    "matrix.js": SCRIPT,
    "members.js": SCRIPT,
    "model.js": SCRIPT,
    "nodes.js": SCRIPT,
    "overview.js": SCRIPT,
    "parts.js": SCRIPT,
    "problems.js": SCRIPT,
    "replication.js": SCRIPT,
    "requests.js": SCRIPT,
    "resp.js": SCRIPT,
};

const NAME: Parameter = Parameter {
    name: "name",
    location: Location::Path,
    about: "The file's name",
    schema: || {
        let names: Vec<&str> = FILES.iter().map(|file| file.name).collect();
        serde_json::json!({ "enum": names })
    },
};

const PAGE: Route = Route {
    method: Method::Get,
    path: "/",
    id: "dashboard",
    tag: "Operations",
    is_public: true,
    summary: "The dashboard",
    parameters: &[],
    body: None,
    answers: &[ResponseSpec {
        status: 200,
        about: "A page for browsers",
        media: &[Media { name: "text/html", schema: Some("Text") }],
    }],
    problems: &[],
    run: |_| Ok(Step::Reply(serve(&INDEX[0]))),
};

pub(crate) const ROUTES: &[Route] = &[
    PAGE,
    Route {
        path: "/assets/{name}",
        id: "asset",
        summary: "A file of the dashboard",
        parameters: &[NAME],
        answers: &[ResponseSpec {
            status: 200,
            about: "The file",
            media: &[
                Media { name: "text/css", schema: Some("Text") },
                Media { name: "text/javascript", schema: Some("Text") },
            ],
        }],
        problems: &[NOT_FOUND],
        run: asset,
        ..PAGE
    },
];

fn asset(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let found = FILES.iter().find(|file| file.name.as_bytes() == routed.value(0));
    let file = found.ok_or_else(|| Problem::new(NOT_FOUND, "the page has no such file"))?;
    Ok(Step::Reply(serve(file)))
}

fn serve(file: &File) -> Response {
    Response::new(200, file.media, file.bytes).as_page()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The page's maximum transfer size.
    const SIZE_MAX: usize = 150 * 1024;

    #[test]
    fn the_page_is_small_and_references_only_embedded_files() {
        let all = || INDEX.iter().chain(FILES);
        let size: usize = all().map(|file| file.bytes.len()).sum();
        assert!(size <= SIZE_MAX, "{size} bytes");
        for file in all() {
            let text = std::str::from_utf8(file.bytes).unwrap();
            let from_imports = text.split("from \"./").skip(1);
            let from_page = text.split("\"/assets/").skip(1);
            for rest in from_imports.chain(from_page) {
                let name = rest.split('"').next().unwrap();
                assert!(FILES.iter().any(|one| one.name == name), "{} wants {name}", file.name);
            }
            let is_outside = |scheme: &str| text.contains(&format!("{scheme}://"));
            let is_namespace = text.matches("http://www.w3.org/").count();
            assert!(!is_outside("https") && text.matches("http://").count() == is_namespace);
        }
    }
}
