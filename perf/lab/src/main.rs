//! Runs experiments and writes their results to `docs/scale.md`: `lab all` or `lab NAME...`.
#![allow(clippy::print_stdout, reason = "a developer tool prints its progress")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use lab::{EXPERIMENTS, Experiment, Size, replace};

const USAGE: &str = "\
Experiments with the production code at scale, in virtual time.

usage: perf/run scale [--dry] [--small] all | NAME...

Writes tables into docs/scale.md and plots into docs/scale/.
  --dry    write nothing, only print
  --small  run at a small size, as the tests do; writes nothing

Exits with 1 if a target is missed.
";

fn main() -> ExitCode {
    match run(std::env::args().skip(1).collect()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            println!("{error:#}");
            ExitCode::from(2)
        }
    }
}

fn run(arguments: Vec<String>) -> anyhow::Result<bool> {
    let (flags, names): (Vec<_>, Vec<_>) =
        arguments.into_iter().partition(|argument| argument.starts_with('-'));
    if let Some(unknown) = flags.iter().find(|flag| !["--dry", "--small"].contains(&flag.as_str()))
    {
        bail!("unknown option {unknown}\n\n{}", usage());
    }
    let size = if flags.iter().any(|flag| flag == "--small") { Size::Small } else { Size::Full };
    let is_written = flags.is_empty();
    let mut is_met = true;
    for experiment in wanted(&names)? {
        println!("{}: {}", experiment.name, experiment.question);
        let section = experiment.run(size);
        println!("\n{}\n", section.markdown());
        is_met &= section.targets.iter().all(|target| target.is_met);
        if is_written {
            write(experiment, &section)?;
        }
    }
    Ok(is_met)
}

fn wanted(names: &[String]) -> anyhow::Result<Vec<&'static Experiment>> {
    match names {
        [] => bail!("{}", usage()),
        [one] if one == "all" => Ok(EXPERIMENTS.iter().collect()),
        names => names
            .iter()
            .map(|name| {
                let known = Experiment::named(name);
                known.with_context(|| format!("unknown experiment {name}\n\n{}", usage()))
            })
            .collect(),
    }
}

fn usage() -> String {
    let names = EXPERIMENTS.iter().map(|one| format!("\n  {:<20} {}", one.name, one.question));
    format!("{USAGE}\nExperiments:{}", names.collect::<String>())
}

fn write(experiment: &Experiment, section: &lab::Section) -> anyhow::Result<()> {
    let docs: PathBuf = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let page = docs.join("scale.md");
    let text = fs::read_to_string(&page).context("cannot read docs/scale.md")?;
    fs::write(&page, replace(&text, experiment.name, &section.markdown())?)?;
    fs::create_dir_all(docs.join("scale"))?;
    for (name, plot) in &section.plots {
        fs::write(docs.join(format!("scale/{name}.svg")), plot.picture())?;
    }
    Ok(())
}
