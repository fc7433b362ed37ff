//! Every experiment runs at a small size, meets its targets, and appears in `docs/scale.md`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use lab::{EXPERIMENTS, Experiment, Section, Size, replace};

fn docs() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs")
}

fn page() -> String {
    fs::read_to_string(docs().join("scale.md")).expect("the page exists")
}

fn run(name: &str) -> Section {
    Experiment::named(name).expect("the experiment exists").run(Size::Small)
}

/// Runs an experiment at a small size and checks its results.
#[track_caller]
fn check(name: &str) -> Section {
    let section = run(name);
    let missed: Vec<_> = section.targets.iter().filter(|target| !target.is_met).collect();
    assert!(missed.is_empty(), "{name}: {missed:?}");
    let text = section.markdown();
    assert!(text.contains('|') && !text.contains("NaN") && !text.contains("inf"), "{text}");
    for (file, plot) in &section.plots {
        let (svg, path) = (plot.picture(), format!("scale/{file}.svg"));
        assert!(svg.contains("<polyline") && !svg.contains("NaN"), "{path}");
        assert!(page().contains(&format!("({path})")), "run `{name}`: the page lacks {path}");
        assert!(docs().join(&path).exists(), "run `{name}`: there is no picture {path}");
    }
    section
}

#[test]
fn gossip_spread() {
    assert!(!check("gossip-spread").targets.is_empty());
}

#[test]
fn gossip_deaths() {
    assert!(!check("gossip-deaths").targets.is_empty());
}

#[test]
fn gossip_suspicions() {
    assert!(!check("gossip-suspicions").targets.is_empty());
}

#[test]
fn placement() {
    assert!(!check("placement").targets.is_empty());
}

#[test]
fn exchange() {
    assert!(!check("exchange").targets.is_empty());
}

#[test]
fn metadata() {
    check("metadata");
}

#[test]
#[ignore = "runs in CI"]
fn convergence() {
    check("convergence");
}

#[test]
#[ignore = "runs in CI"]
fn levels() {
    assert!(!check("levels").targets.is_empty());
}

#[test]
fn experiments_are_deterministic() {
    assert_eq!(run("gossip-spread").markdown(), run("gossip-spread").markdown());
}

#[test]
fn the_page_has_every_experiment_and_no_missed_target() {
    let page = page();
    let mut names = BTreeSet::new();
    for experiment in EXPERIMENTS {
        assert!(names.insert(experiment.name), "{} is there twice", experiment.name);
        assert!(replace(&page, experiment.name, "").is_ok(), "no place for {}", experiment.name);
    }
    let marked = page.matches(": written by the experiment -->").count();
    assert_eq!(marked, EXPERIMENTS.len(), "a marker has no experiment");
    assert!(!page.contains("**missed**"), "a target is missed");
}
