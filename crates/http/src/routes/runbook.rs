//! The runbook and the guides that it refers to, as pages, so that the links of problems and alerts
//! work without any other server.

use std::fmt::Write as _;

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd, html};

use crate::Step;
use crate::parameter::{Location, Parameter};
use crate::problem::{NOT_FOUND, Problem};
use crate::response::Response;
use crate::route::{Media, ResponseSpec, Route};

macro_rules! guides {
    ($($name:literal)*) => {
        &[$(($name, include_str!(concat!("../../guides/", $name, ".md")))),*]
    };
}

/// Names and texts.
const GUIDES: &[(&str, &str)] = guides! {
    "backup" "bounded" "deploying" "encryption" "homes" "membership" "monitoring"
    "repair" "rotating" "runbook" "running" "scripts" "security" "sessions"
};

const HEAD: &str = "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
    <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
    <style>\n\
    :root { color-scheme: light dark; font: 16px/1.55 system-ui, sans-serif }\n\
    body { max-width: 46rem; margin: 2rem auto 80vh; padding: 0 1rem }\n\
    h2 { margin: 2.2rem 0 .4rem; padding-top: .6rem }\n\
    :target { color: #d9480f }\n\
    pre { background: #8882; padding: .6rem; white-space: pre-wrap } pre code { all: unset }\n\
    td, th { border-top: 1px solid #8886; padding: .3rem; text-align: left }\n\
    code { background: #8882; border-radius: 3px; padding: 0 .25em }\n</style>\n";

const NAME: Parameter = Parameter {
    name: "name",
    location: Location::Path,
    about: "The guide's name",
    schema: || serde_json::json!({ "enum": Vec::from_iter(GUIDES.iter().map(|(name, _)| name)) }),
};

const PAGE: &[ResponseSpec] = &[ResponseSpec {
    status: 200,
    about: "A page for browsers",
    media: &[Media { name: "text/html", schema: Some("Text") }],
}];

pub(crate) const ROUTES: &[Route] = &[
    Route {
        is_public: true,
        ..Route::get(
            "/runbook",
            "runbook",
            "What each problem of the cluster means, and what to do",
            PAGE,
            |_| respond(b"runbook"),
        )
    },
    Route {
        is_public: true,
        parameters: &[NAME],
        problems: &[NOT_FOUND],
        ..Route::get(
            "/guides/{name}",
            "guide",
            "A guide that the runbook refers to",
            PAGE,
            |routed| respond(routed.value(0)),
        )
    },
];

fn respond(name: &[u8]) -> Result<Step, Problem> {
    let page = page(name).ok_or_else(|| Problem::new(NOT_FOUND, "no guide has this name"))?;
    let page = Response::new(200, "text/html; charset=utf-8", page.into_bytes());
    let policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";
    Ok(Step::Reply(page.with("Content-Security-Policy", policy)))
}

fn page(name: &[u8]) -> Option<String> {
    let (name, text) = GUIDES.iter().find(|(known, _)| known.as_bytes() == name)?;
    let mut page = HEAD.to_owned();
    _ = writeln!(page, "<title>Starling: {name}</title>");
    // A link to a file that is not served becomes its text, and then the name of that file.
    let mut unserved = None;
    let events = Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter();
    let events = events.filter_map(|(mut event, source)| {
        match &mut event {
            Event::Start(Tag::Heading { id, .. }) => *id = Some(anchor(&text[source]).into()),
            Event::Start(Tag::Link { dest_url, .. }) => {
                let Some(address) = address_of(dest_url) else {
                    unserved = Some(format!(" ({})", dest_url.trim_start_matches("../")));
                    return None;
                };
                *dest_url = address.into();
            }
            Event::End(TagEnd::Link) if unserved.is_some() => {
                return Some(Event::Text(unserved.take()?.into()));
            }
            Event::Start(Tag::Image { .. }) | Event::End(TagEnd::Image) => return None,
            _ => {}
        }
        Some(event)
    });
    html::push_html(&mut page, events);
    Some(page)
}

fn address_of(target: &str) -> Option<String> {
    if target.starts_with('#') || target.contains("://") {
        return Some(target.to_owned());
    }
    let (name, fragment) = target.rsplit('/').next()?.split_once(".md")?;
    GUIDES.iter().any(|(known, _)| *known == name).then(|| format!("/guides/{name}{fragment}"))
}

/// As GitHub and mdBook make them.
fn anchor(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    words.chars().filter(|it| it.is_alphanumeric() || matches!(it, '-' | '_')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runbook_keeps_all_its_links_and_every_link_leads_to_a_section() {
        for (name, text) in GUIDES {
            let html = page(name.as_bytes()).unwrap();
            let links = html.split("<a href=\"").skip(1).filter_map(|it| it.split('"').next());
            assert!(*name != "runbook" || links.clone().count() == text.matches("](").count());
            for link in links.filter(|link| !link.contains("://")) {
                let (path, id) = link.split_once('#').unwrap_or((link, ""));
                let target = page(path.strip_prefix("/guides/").unwrap_or(name).as_bytes());
                assert!(
                    id.is_empty() || target.unwrap().contains(&format!("id=\"{id}\"")),
                    "{link}"
                );
            }
        }
    }
}
