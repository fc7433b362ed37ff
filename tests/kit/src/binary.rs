//! Finds `starling` for the examples: cargo names a binary only to the tests of its own package.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The path of the `starling` binary in this build's target folder; builds it if it is missing.
///
/// # Errors
/// It cannot be built.
pub fn binary() -> io::Result<PathBuf> {
    let me = std::env::current_exe()?;
    let own = me.parent().unwrap();
    // Programs are in the profile's folder, and tests in `build/PACKAGE/HASH/out` below it.
    let folder = if own.ends_with("out") { own.ancestors().nth(4).unwrap() } else { own };
    let starling = folder.join(format!("starling{}", std::env::consts::EXE_SUFFIX));
    if !starling.exists() {
        build(folder)?;
    }
    if !starling.exists() {
        let advice = format!("there is no {}: cargo build --bin starling", starling.display());
        return Err(io::Error::other(advice));
    }
    Ok(starling)
}

fn build(folder: &Path) -> io::Result<()> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--quiet", "--package", "starling-db", "--bin", "starling"]);
    cargo.current_dir(env!("CARGO_MANIFEST_DIR"));
    if folder.ends_with("release") {
        cargo.arg("--release");
    }
    let status = cargo.stdin(Stdio::null()).status()?;
    if status.success() { Ok(()) } else { Err(io::Error::other("starling cannot be built")) }
}

/// Returns a command without the variables that steer tests, which a node would refuse as unknown.
pub fn command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    for name in ["FIRST_SEED", "MINUTES", "OLD", "PROFILE", "REDIS", "REWRITE", "SEED", "SEEDS"] {
        command.env_remove(format!("STARLING_{name}"));
    }
    command
}
