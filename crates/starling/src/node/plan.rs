//! Prints the plan of a change of members or settings.

use serde_json::Value;

use super::settings::consequences;
use crate::table::Table;
use crate::{Exit, output};

/// Prints a forecast. `is_begun` is false for a dry run.
pub(super) fn show(
    forecast: &Value,
    title: &str,
    is_begun: bool,
    json: bool,
) -> anyhow::Result<Exit> {
    if json {
        let mut answer = forecast.clone();
        answer["begun"] = is_begun.into();
        return output::line(answer.to_string());
    }
    let mut table = Table::new(&["node", "shards before", "shards after", "fetches", "gives up"]);
    for node in forecast["nodes"].as_array().into_iter().flatten() {
        let keys = ["node", "shards_before", "shards_after", "fetches", "drops"];
        table.row(keys.iter().map(|key| &node[*key]));
    }
    output::line(title)?;
    output::line(table.text())?;
    output::line(copies(forecast))?;
    output::line(summary(forecast))?;
    let warnings = [stranded(forecast), lost_homes(forecast), without_fallbacks(forecast)].concat();
    let advice = idle(forecast).into_iter().chain(outgrown(forecast));
    for line in consequences(forecast).into_iter().chain(warnings).chain(advice) {
        output::line(line)?;
    }
    for warning in forecast["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        output::line(format!("WARNING: {warning}"))?;
    }
    let is_risky =
        forecast["endangered_shards"].as_u64() > Some(0) || !lost_homes(forecast).is_empty();
    output::line(if is_begun {
        "started: `starling node list` shows the progress"
    } else if is_risky {
        "nothing was changed: only `starling node remove ID --yes --force` accepts a loss"
    } else {
        "nothing was changed: add --yes to proceed"
    })
}

/// How many copies of each key there will be, and how many nodes may then be down at a time.
fn copies(forecast: &Value) -> String {
    let titles =
        ["datacenter", "copies before", "copies after", "may be down before", "may be down after"];
    let mut table = Table::new(&titles);
    for datacenter in forecast["datacenters"].as_array().into_iter().flatten() {
        let keys = [
            "datacenter",
            "copies_before",
            "copies_after",
            "may_be_down_before",
            "may_be_down_after",
        ];
        table.row(keys.iter().map(|key| &datacenter[*key]));
    }
    table.text()
}

/// How much data moves, roughly how long that takes, and what is at risk.
fn summary(forecast: &Value) -> String {
    let number = |key: &str| forecast[key].as_u64().unwrap_or(0);
    let absent = forecast["absent_nodes"].as_array().into_iter().flatten();
    let absent: Vec<String> = absent.map(Value::to_string).collect();
    let risk = match (number("lost_shards"), number("endangered_shards")) {
        (0, 0) if absent.is_empty() => "no data is lost".to_owned(),
        (0, 0) => format!(
            "writes that a quorum has acknowledged are kept; those at lower levels are lost if \
             only node {} has them",
            absent.join(" or ")
        ),
        (0, few) => format!(
            "AT RISK: {few} shard(s) have too few owners that are up: acknowledged writes that \
             only lost nodes hold are lost"
        ),
        (lost, few) => format!(
            "AT RISK: {lost} shard(s) have no owner that is up, {few} have too few: data held \
             only by lost nodes is lost"
        ),
    };
    format!(
        "{} copies of shards move: about {} elements, {} bytes, {} s; {risk}",
        number("copies"),
        number("elements"),
        number("bytes"),
        number("seconds")
    )
}

/// A warning for each datacenter that loses its last node.
fn stranded(forecast: &Value) -> Vec<String> {
    let datacenters = forecast["datacenters"].as_array().into_iter().flatten();
    let emptied = datacenters.filter(|one| one["copies_after"] == 0 && one["copies_before"] != 0);
    let warning = |datacenter: &Value| {
        let name = datacenter["datacenter"].as_str().unwrap_or_default();
        format!("WARNING: {name} has no node left: its rights in bounded counters are stranded")
    };
    emptied.map(warning).collect()
}

/// A warning for each keyspace whose home goes with its datacenter.
fn lost_homes(forecast: &Value) -> Vec<String> {
    let warning = |lost: &Value| {
        let [name, home] = ["keyspace", "home"].map(|key| lost[key].as_str().unwrap_or_default());
        format!(
            "WARNING: {name} loses its home with {home}. Its commands get TRYAGAIN, or run \
             unordered under `AWAY merge`, until `starling keyspace {name} --home DATACENTER`"
        )
    };
    forecast["lost_homes"].as_array().into_iter().flatten().map(warning).collect()
}

/// A warning for each datacenter in which sloppy quorums will have no effect.
fn without_fallbacks(forecast: &Value) -> Vec<String> {
    if forecast["settings_after"]["quorum"] != "sloppy" {
        return Vec::new();
    }
    let datacenters = forecast["datacenters"].as_array().into_iter().flatten();
    let full =
        datacenters.filter(|one| one["fallback_nodes_after"] == 0 && one["copies_after"] != 0);
    let warning = |datacenter: &Value| {
        let name = datacenter["datacenter"].as_str().unwrap_or_default();
        format!(
            "WARNING: no node can stand in for another in {name}, where each owns every shard. To \
             write with fewer nodes, lower the level: `starling keyspace db0 --write one`"
        )
    };
    full.map(warning).collect()
}

/// A warning if some nodes will have no data to serve.
fn idle(forecast: &Value) -> Option<String> {
    let nodes = Vec::from_iter(forecast["idle_nodes"].as_array()?.iter().map(Value::to_string));
    (!nodes.is_empty()).then(|| {
        format!(
            "WARNING: no shard is left for node {}. A datacenter can use at most `shard_count` \
             times `replication` nodes, and `shard_count` is fixed when the cluster is founded",
            nodes.join(", ")
        )
    })
}

/// A reminder if the copies grow, where reads and writes at fixed levels have overlapped so far.
fn outgrown(forecast: &Value) -> Option<String> {
    let datacenters = || forecast["datacenters"].as_array().into_iter().flatten();
    let total = |key: &str| datacenters().filter_map(|one| one[key].as_u64()).sum::<u64>();
    let (before, after) = (total("copies_before"), total("copies_after"));
    (before < after && (3..6).contains(&before)).then(|| {
        format!(
            "levels such as `two` and `three` stay as they are: a read sees a write only if \
             together they count more than {after} copies. The quorum levels grow by themselves"
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{outgrown, stranded, summary};

    #[test]
    fn a_plan_warns_when_a_datacenter_loses_its_last_node() {
        let plan = json!({ "datacenters": [
            { "datacenter": "east", "copies_before": 3, "copies_after": 2 },
            { "datacenter": "west", "copies_before": 1, "copies_after": 0 },
        ] });
        let [warning] = &stranded(&plan)[..] else { panic!("one warning") };
        assert!(warning.contains("west has no node left"));
    }

    #[test]
    fn a_plan_says_when_fixed_levels_may_stop_overlapping() {
        let plan = |before, after| {
            outgrown(
                &json!({ "datacenters": [{ "copies_before": before, "copies_after": after }] }),
            )
        };
        assert!(plan(3, 4).unwrap().contains("more than 4 copies"));
        assert_eq!((plan(3, 3), plan(4, 3)), (None, None));
    }

    #[test]
    fn a_plan_warns_of_shards_at_risk() {
        let plan = json!({ "copies": 3, "elements": 9, "bytes": 900, "seconds": 5 });
        assert!(summary(&plan).ends_with("900 bytes, 5 s; no data is lost"));
        let mut risky = plan.clone();
        risky["absent_nodes"] = json!([3]);
        assert!(summary(&risky).ends_with("lower levels are lost if only node 3 has them"));
        risky["endangered_shards"] = json!(2);
        assert!(summary(&risky).contains("AT RISK: 2 shard(s) have too few"));
        risky["lost_shards"] = json!(1);
        assert!(summary(&risky).contains("1 shard(s) have no owner"));
    }
}
