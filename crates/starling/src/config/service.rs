//! Checks a configuration as `starling.service` sees it: root can read what the service cannot.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, bail};
use server::config::Settings;

use crate::Exit;

const USER: &str = "starling";
const CONFIGURATION: &str = "/etc/starling";
const WORKING_DIRECTORY: &str = "/var/lib/starling";
/// What `ProtectHome=` and `PrivateTmp=` of the unit hide.
const HIDDEN: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];

/// Whether root checks a file of the service.
pub(super) fn is_needed_for(file: &Path) -> bool {
    let is_user = || Command::new("id").arg(USER).output().is_ok_and(|it| it.status.success());
    rustix::process::geteuid().is_root()
        && fs::canonicalize(file).is_ok_and(|file| file.starts_with(CONFIGURATION))
        && is_user()
}

/// Replaces this process by the same command with the service's rights; returns only errors.
pub(super) fn check(file: &Path, settings: &Settings) -> anyhow::Result<Exit> {
    let paths = [
        &settings.data_directory,
        &settings.cluster_secret_file,
        &settings.password_file,
        &settings.tls_ca,
        &settings.tls_certificate,
        &settings.tls_key,
    ];
    for path in paths.into_iter().flatten() {
        let real = Path::new(WORKING_DIRECTORY).join(path);
        let real = fs::canonicalize(&real).unwrap_or(real);
        if let Some(hidden) = HIDDEN.iter().find(|hidden| real.starts_with(hidden)) {
            bail!("the service cannot see {hidden}: move {} elsewhere", path.display());
        }
    }
    let whole = fs::canonicalize(file)?.into_os_string();
    let words = env::args_os().skip(1).map(|word| if word == file { whole.clone() } else { word });
    let mut command = Command::new("setpriv");
    command.args(["--reuid", USER, "--regid", USER, "--init-groups"]);
    let error = command.arg(env::current_exe()?).args(words).current_dir(WORKING_DIRECTORY).exec();
    Err(error).context(format!("cannot run `setpriv` in {WORKING_DIRECTORY} to check as {USER}"))
}
