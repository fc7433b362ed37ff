//! The runbook as a page, so that the links of problems and alerts work without any other server.
//!
//! It is made of the document, which keeps to headings, paragraphs, lists, `code` and links.

use std::fmt::Write as _;
use std::sync::LazyLock;

use crate::Step;
use crate::response::Response;
use crate::route::{Media, ResponseSpec, Route};

const TEXT: &str = include_str!("../../runbook.md");

const HEAD: &str = "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
    <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
    <title>Starling: runbook</title>\n<style>\n\
    :root { color-scheme: light dark; font: 16px/1.55 system-ui, sans-serif }\n\
    body { max-width: 46rem; margin: 2rem auto 80vh; padding: 0 1rem }\n\
    h2 { margin: 2.2rem 0 .4rem; padding-top: .6rem; font-family: ui-monospace, monospace }\n\
    h2:target { color: #d9480f }\n\
    code { background: #8882; border-radius: 3px; padding: 0 .25em }\n</style>\n";

static PAGE: LazyLock<String> = LazyLock::new(|| render(TEXT));

pub(crate) const ROUTES: &[Route] = &[Route {
    is_public: true,
    ..Route::get(
        "/runbook",
        "runbook",
        "What each problem of the cluster means, and what to do",
        &[ResponseSpec {
            status: 200,
            about: "A page for browsers",
            media: &[Media { name: "text/html", schema: Some("Text") }],
        }],
        |_| {
            let page = Response::new(200, "text/html; charset=utf-8", PAGE.as_bytes());
            let policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";
            Ok(Step::Reply(page.with("Content-Security-Policy", policy)))
        },
    )
}];

fn render(text: &str) -> String {
    let mut page = HEAD.to_owned();
    for block in text.split("\n\n").map(inline) {
        _ = match block.split_once(' ') {
            Some(("#", title)) => writeln!(page, "<h1>{title}</h1>"),
            Some(("##", kind)) => writeln!(page, "<h2 id=\"{kind}\">{kind}</h2>"),
            Some(("-", items)) => writeln!(page, "<ul><li>{}</ul>", items.replace("\n- ", "<li>")),
            _ => writeln!(page, "<p>{block}</p>"),
        };
    }
    page
}

/// Links to other documents become the names of those: a node does not serve them.
fn inline(text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;");
    let tags = ["", "<code>"].into_iter().chain(["</code>", "<code>"].into_iter().cycle());
    let mut html: String = tags.zip(escaped.split('`')).flat_map(<[&str; 2]>::from).collect();
    while let Some((before, rest)) = html.split_once('[')
        && let Some((label, rest)) = rest.split_once("](")
        && let Some((target, after)) = rest.split_once(')')
    {
        let file = target.split('#').next().unwrap_or_default();
        html = match file.strip_prefix("../") {
            _ if file.is_empty() => format!("{before}<a href=\"{target}\">{label}</a>{after}"),
            Some(file) => format!("{before}{label} (<i>docs/{file}</i>){after}"),
            None => format!("{before}{label} (<i>docs/operating/{file}</i>){after}"),
        };
    }
    html
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_becomes_a_page_with_an_anchor_for_each_kind() {
        let page = render("## a-b\n\nRun `x <y>`; see [c](#c), [d](d.md#e).\n\n- f\n- g");
        assert_eq!(
            page.strip_prefix(HEAD).unwrap(),
            "<h2 id=\"a-b\">a-b</h2>\n<p>Run <code>x &lt;y></code>; see <a href=\"#c\">c</a>, \
             d (<i>docs/operating/d.md</i>).</p>\n<ul><li>f<li>g</ul>\n"
        );
        for unknown in ["```", "**", "\n|", "\n###"] {
            assert!(!TEXT.contains(unknown), "the page cannot show {unknown:?}");
        }
    }
}
