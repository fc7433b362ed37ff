//! The OpenAPI document, made from the table of routes and the schemas beside this file.

use std::sync::LazyLock;

use serde_json::{Map, Value, json};
use sorted::CompactSort as _;

use crate::parameter::{Location, Parameter};
use crate::problem::ProblemKind;
use crate::route::{self, Media, ResponseSpec, Route};

/// The schemas that routes name; a test derives them from [`crate::documents`].
const SCHEMAS: &str = include_str!("openapi/schemas.json");

const ABOUT: &str = "Keys and values of a Starling cluster, and the state of its replication. \
    Any node serves any key. Errors are problem documents (RFC 9457).";

/// The document as JSON, built once.
pub(crate) static TEXT: LazyLock<String> = LazyLock::new(|| document().to_string());

pub(crate) fn document() -> Value {
    let schemas: Value = serde_json::from_str(SCHEMAS).expect("schemas.json is valid");
    let mut paths = Map::new();
    for route in route::all() {
        let path = paths.entry(route.path).or_insert_with(|| json!({}));
        if let Some(methods) = path.as_object_mut() {
            methods.insert(route.method.name().to_ascii_lowercase(), operation(route));
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Starling",
            "description": ABOUT,
            "version": env!("CARGO_PKG_VERSION"),
            "license": { "name": "Apache-2.0 OR MIT" },
        },
        "servers": [{ "url": "/" }],
        "tags": [
            { "name": "Data", "description": "Keys and their values" },
            { "name": "Operations", "description": "The node and its cluster" },
        ],
        "paths": paths,
        // Without credentials, a request runs as the user `default`.
        "security": [{ "basic": [] }, { "bearer": [] }, {}],
        "components": {
            "schemas": schemas,
            "securitySchemes": {
                "basic": { "type": "http", "scheme": "basic" },
                "bearer": {
                    "type": "http", "scheme": "bearer", "description": "USER:PASSWORD",
                },
            },
        },
    })
}

fn operation(route: &Route) -> Value {
    let mut operation = json!({
        "operationId": route.id,
        "tags": [route.tag],
        "summary": route.summary,
        "responses": responses(route),
    });
    let parameters: Vec<Value> = route.parameters.iter().map(parameter).collect();
    if !parameters.is_empty() {
        operation["parameters"] = json!(parameters);
    }
    if let Some(body) = &route.body {
        operation["requestBody"] = json!({ "required": true, "content": content(&[*body]) });
    }
    operation
}

fn parameter(parameter: &Parameter) -> Value {
    let location = match parameter.location {
        Location::Path => "path",
        Location::Query => "query",
        Location::Header => "header",
    };
    json!({
        "name": parameter.name,
        "in": location,
        "required": parameter.location == Location::Path,
        "description": parameter.about,
        "schema": (parameter.schema)(),
    })
}

fn responses(route: &Route) -> Value {
    let mut responses = Map::new();
    for ResponseSpec { status, about, media } in route.answers {
        let mut response = json!({ "description": about });
        if !media.is_empty() {
            response["content"] = content(media);
        }
        responses.insert(status.to_string(), response);
    }
    let mut statuses: Vec<u16> = route.problems.iter().map(|kind| kind.status).collect();
    // Any request may be malformed, or come from a page of another site.
    statuses.extend([400, 401, 403]);
    statuses.compact_sort();
    statuses.dedup();
    for status in statuses {
        let of_status = |kind: &&&ProblemKind| kind.status == status;
        let titles: Vec<&str> =
            route.problems.iter().filter(of_status).map(|kind| kind.title).collect();
        let about = match (titles.is_empty(), status) {
            (true, 401) => "Authentication is required".to_owned(),
            (true, 403) => "The request comes from a page of another site".to_owned(),
            (true, _) => "The request cannot be understood".to_owned(),
            (false, _) => titles.join("; "),
        };
        let problem = Media { name: "application/problem+json", schema: Some("Problem") };
        responses.insert(
            status.to_string(),
            json!({ "description": about, "content": content(&[problem]) }),
        );
    }
    Value::Object(responses)
}

fn content(media: &[Media]) -> Value {
    let mut content = Map::new();
    for Media { name, schema } in media {
        let body = match schema {
            Some(schema) => {
                json!({ "schema": { "$ref": format!("#/components/schemas/{schema}") } })
            }
            // Not `{}`: client generators need to know that the body is binary.
            None => json!({ "schema": { "type": "string", "format": "binary" } }),
        };
        content.insert((*name).to_owned(), body);
    }
    Value::Object(content)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Every `$ref` below a value.
    fn references(value: &Value, found: &mut BTreeSet<String>) {
        match value {
            Value::Object(members) => {
                for (name, member) in members {
                    match member.as_str() {
                        Some(target) if name == "$ref" => {
                            found.insert(target.to_owned());
                        }
                        _ => references(member, found),
                    }
                }
            }
            Value::Array(items) => items.iter().for_each(|item| references(item, found)),
            _ => {}
        }
    }

    #[test]
    fn every_reference_resolves_and_every_schema_is_used() {
        let document = document();
        let mut found = BTreeSet::new();
        references(&document, &mut found);
        for target in &found {
            let pointer = target.strip_prefix('#').unwrap();
            assert!(document.pointer(pointer).is_some(), "{target}");
        }
        for name in document["components"]["schemas"].as_object().unwrap().keys() {
            assert!(found.contains(&format!("#/components/schemas/{name}")), "{name} is unused");
        }
    }

    #[test]
    fn path_placeholders_are_parameters_and_names_are_unique() {
        let mut ids = BTreeSet::new();
        for route in route::all() {
            assert!(ids.insert(route.id), "{} twice", route.id);
            let in_path = route.parameters.iter().filter(|one| one.location == Location::Path);
            let named: Vec<String> = in_path.map(|one| format!("{{{}}}", one.name)).collect();
            let braces = route.path.split('/').filter(|part| part.starts_with('{'));
            assert_eq!(braces.collect::<Vec<_>>(), named, "{}", route.id);
        }
    }
}
