//! `starling backup list`: what an archive can restore.

use archive::{Base, BaseState, Losses, Quality, Span};
use clap::Args;
use indicatif::DecimalBytes;
use serde_json::{Value, json};

use super::dates;
use super::location::Location;
use crate::table::Table;
use crate::{Exit, output};

#[derive(Debug, Args)]
pub(super) struct List {
    #[command(flatten)]
    location: Location,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl List {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let (catalog, is_sound) = super::load_catalog(&self.location, &self.location.open()?)?;
        let spans: Vec<Value> = catalog.spans().iter().map(describe_span).collect();
        let bases = catalog.bases.iter().filter(|base| base.state != BaseState::Abandoned);
        let bases: Vec<Value> = bases.map(|base| describe_base(base, &catalog.losses)).collect();
        let exit = match catalog.newest() {
            _ if !is_sound => Exit::Broken,
            Some(_) => Exit::Done,
            None => Exit::NotFound,
        };
        let text = match self.json {
            true => {
                let newest = catalog.newest().map(dates::show);
                json!({ "newest": newest, "spans": spans, "bases": bases }).to_string()
            }
            false if spans.is_empty() => {
                format!("nothing can be restored yet\n\n{}", table(&BASE_COLUMNS, &bases))
            }
            false => {
                format!("{}\n\n{}", spans_table(&catalog.spans()), table(&BASE_COLUMNS, &bases))
            }
        };
        output::line(text).map(|_| exit)
    }
}

const BASE_COLUMNS: [&str; 4] = ["base", "taken", "shards", "size"];

pub(super) const fn quality_name(quality: Quality) -> &'static str {
    match quality {
        Quality::Whole => "consistent",
        Quality::Doubtful => "doubtful",
        Quality::Gap => "gap",
    }
}

fn describe_span(span: &Span) -> Value {
    let (from, until) = (dates::show(span.from), dates::show(span.until));
    // Scripts rely on these names.
    let moments = if span.quality == Quality::Whole { "whole" } else { quality_name(span.quality) };
    json!({ "from": from, "until": until, "moments": moments })
}

fn spans_table(spans: &[Span]) -> String {
    let mut table = Table::new(&["from", "until", "restore points"]);
    for span in spans {
        table.push((dates::show(span.from), dates::show(span.until), quality_name(span.quality)));
    }
    table.text()
}

fn describe_base(base: &Base, losses: &Losses) -> Value {
    let size = match base.state {
        BaseState::Complete(_) if losses.has_base(base) => "lost".into(),
        BaseState::Complete(size) => DecimalBytes(size).to_string(),
        BaseState::Copying | BaseState::Abandoned => "unfinished".into(),
    };
    let (taken, shards) = (dates::show(base.time.date), base.shards.len());
    json!({ "base": base.id, "taken": taken, "shards": shards, "size": size })
}

fn table(columns: &[&str], rows: &[Value]) -> String {
    let mut table = Table::new(columns);
    rows.iter().for_each(|row| table.row(columns.iter().map(|column| &row[column])));
    table.text()
}
