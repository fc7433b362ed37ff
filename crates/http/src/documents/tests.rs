//! Derives `openapi/schemas.json` from the documents.
//!
//! The file is checked in so that only tests build schemars.

use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, ReplaceBoolSchemas};
use serde_json::{Map, Value, json};

use super::{
    backups, changes, cluster, conflicts, data, events, members, node, operators, problems,
    requests,
};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/openapi/schemas.json");

/// The schemas of some types, and of all that they contain.
macro_rules! schemas {
    ($settings:expr, $($document:ty),* $(,)?) => {{
        let mut generator = $settings.into_generator();
        $(generator.subschema_for::<$document>();)*
        generator.take_definitions(true)
    }};
}

fn derive() -> Map<String, Value> {
    let mut all = Map::new();
    all.insert("Object".into(), json!({ "type": "object" }));
    all.insert("Json".into(), json!({ "description": "Any JSON value." }));
    all.insert("Text".into(), json!({ "type": "string" }));
    all.extend(schemas!(
        settings().for_serialize(),
        backups::Backups,
        changes::Changes,
        changes::FeedAccess,
        cluster::Cluster,
        cluster::Node,
        cluster::Trace,
        conflicts::Conflicts,
        data::BoundedCounter,
        data::EditedText,
        data::Elements,
        data::Fields,
        data::Keys,
        data::Members,
        data::Numbers,
        data::Responses,
        data::ScoredMembers,
        data::Summary,
        data::TextContent,
        data::VersionedValue,
        events::Events,
        members::Membership,
        node::AcceptedLosses,
        node::Health,
        node::Keyspaces,
        node::Prediction,
        node::Repairs,
        node::Tasks,
        operators::ClusterProblems,
        operators::NodeClients,
        operators::SessionSync,
        operators::Traffic,
        problems::Problem,
        problems::ProblemKind,
    ));
    all.extend(schemas!(
        settings().for_deserialize(),
        requests::Addition,
        requests::BoundedChange,
        requests::ListChange,
        requests::ListPop,
        requests::MapChange,
        requests::Requests,
        requests::SetChange,
        requests::TextChange,
        requests::ZsetChange,
    ));
    all
}

fn settings() -> SchemaSettings {
    // Client generators do not know `true` as a schema.
    let mut without_booleans = ReplaceBoolSchemas::default();
    without_booleans.skip_additional_properties = true;
    SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into())
        .with_transform(without_booleans)
        .with_transform(RecursiveTransform(absent_is_not_null))
}

/// A member of our documents is either always there, or never `null`; schemars allows both for
/// every `Option`.
fn absent_is_not_null(schema: &mut Schema) {
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    let members = schema.get_mut("properties").and_then(Value::as_object_mut);
    for (_, member) in members.into_iter().flatten().filter(|it| !required.contains(&json!(it.0))) {
        let (kind, choice) = (member["type"][0].clone(), member["anyOf"][0].clone());
        let Some(member) = member.as_object_mut() else { continue };
        member.retain(|keyword, value| keyword != "anyOf" && !value.is_null());
        member.extend(kind.is_string().then(|| ("type".to_owned(), kind)));
        member.extend(choice.as_object().cloned().unwrap_or_default());
    }
}

#[test]
fn the_schemas_are_up_to_date() {
    let text = format!("{:#}\n", Value::Object(derive()));
    if std::env::var_os("STARLING_REWRITE").is_some() {
        std::fs::write(FILE, &text).unwrap();
    }
    let is_same = std::fs::read_to_string(FILE).unwrap() == text;
    assert!(is_same, "schemas.json is out of date: run this test with STARLING_REWRITE=1");
}
