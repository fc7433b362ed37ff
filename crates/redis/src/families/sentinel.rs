//! `SENTINEL`: every node tells Sentinel's clients which node is the primary of its datacenter.
//!
//! Any node serves any command, so an answer that is out of date only costs a hop.

use resp::Writer;

use crate::cluster_view::{ClusterNode, ClusterView, Liveness, NodeName};
use crate::families::command_info::HELP;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::row::{ANYTIME_NO_SCRIPT, Row, Run, row};
use crate::step::Step;

const fn subcommand(name: &'static str, arity: i32, summary: &'static str, run: Run) -> Row {
    row(name, arity, "2.8.4", summary).flags(ANYTIME_NO_SCRIPT).run(run)
}

pub(crate) const COMMANDS: &[Row] =
    &[row("sentinel", -2, "2.8.4", "A container for Sentinel commands").subcommands(&[
        subcommand("get-master-addr-by-name", 3, "Get the address of the primary", address),
        subcommand("get-primary-addr-by-name", 3, "Get the address of the primary", address),
        subcommand("master", 3, "Describe the primary", master),
        subcommand("masters", 2, "Describe the primary under each of its names", masters),
        subcommand("replicas", 3, "List the other nodes of the datacenter", replicas),
        subcommand("sentinels", 3, "List the other nodes that can be asked", sentinels),
        subcommand("slaves", 3, "List the other nodes of the datacenter", replicas),
        HELP,
    ])];

type Fields = Vec<(&'static str, String)>;

fn primary(view: &ClusterView) -> Result<&ClusterNode, Refusal> {
    let sharded = "ERR the cluster is sharded and has no single master: use a cluster client";
    view.sole_primary().ok_or(Refusal::text(sharded))
}

/// Returns the name that the client asks for, if it is one of `sentinel-names`.
fn name(request: &Request<'_, '_>) -> Result<String, Refusal> {
    let mut names = request.session.hub.sentinel_names().into_iter();
    names.find(|name| name.as_bytes() == request.first_arg()).ok_or(Refusal::text(
        "ERR No such master with that name: CONFIG SET sentinel-names gives the cluster others",
    ))
}

fn address(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ClusterNode { host, port, .. } = primary(request.view)?;
    match name(request) {
        Ok(_) => request.writer.bulks([host, &port.to_string()]),
        Err(_) => request.writer.null_array(),
    }
    Ok(Step::Reply)
}

fn master(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    write_fields(&master_fields(request.view, name(request)?)?, request.writer);
    Ok(Step::Reply)
}

fn masters(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let names = request.session.hub.sentinel_names().into_iter();
    let all = names.map(|name| master_fields(request.view, name)).collect::<Result<Vec<_>, _>>()?;
    write_all(&all, request.writer)
}

fn replicas(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (primary, _) = (primary(request.view)?, name(request)?);
    let all = request.view.near_nodes_but(primary.id).map(|node| {
        let mut fields = fields(node, format!("{}:{}", node.host, node.port), "slave");
        let link = if node.liveness == Liveness::Up { "ok" } else { "err" };
        fields.extend([
            ("role-reported", "slave".into()),
            ("master-link-status", link.into()),
            ("master-host", primary.host.clone()),
            ("master-port", primary.port.to_string()),
        ]);
        fields
    });
    write_all(&all.collect::<Vec<_>>(), request.writer)
}

fn sentinels(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    primary(request.view).and(name(request))?;
    let others = request.view.near_nodes_but(request.view.me);
    let all = others.map(|node| fields(node, NodeName(node.id).to_string(), "sentinel"));
    write_all(&all.collect::<Vec<_>>(), request.writer)
}

fn master_fields(view: &ClusterView, name: String) -> Result<Fields, Refusal> {
    let mut fields = fields(primary(view)?, name, "master");
    let others_count = view.near_nodes_but(view.me).count();
    fields.extend([
        ("role-reported", "master".into()),
        ("num-slaves", others_count.to_string()),
        ("num-other-sentinels", others_count.to_string()),
        ("quorum", (others_count.div_ceil(2) + 1).to_string()),
    ]);
    Ok(fields)
}

fn fields(node: &ClusterNode, name: String, role: &str) -> Fields {
    let state = if node.liveness == Liveness::Up { "" } else { "s_down," };
    vec![
        ("name", name),
        ("ip", node.host.clone()),
        ("port", node.port.to_string()),
        ("runid", NodeName(node.id).to_string()),
        ("flags", format!("{state}{role}")),
    ]
}

fn write_all(all: &[Fields], writer: &mut Writer<'_>) -> Result<Step, Refusal> {
    writer.array(all.len());
    all.iter().for_each(|fields| write_fields(fields, writer));
    Ok(Step::Reply)
}

fn write_fields(fields: &Fields, writer: &mut Writer<'_>) {
    writer.map(fields.len());
    fields.iter().for_each(|(name, value)| writer.field(name).bulk(value.as_bytes()));
}
