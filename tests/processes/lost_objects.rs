//! An archive that loses objects, merges them, and is written by a user who can only read.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use kit::{Up, text, until};
use tempfile::TempDir;

use crate::backups::{binary, moment, run};
use crate::tools::say;
use crate::web::get;

/// A loss must be noticed within a minute, and each base is 64 flushes.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The rules of `docs/operating/backup.md`.
const ROLE: &str = "%R~* +starling|archive +starling|status";

/// A cluster of one node, and a place for its archive.
struct Scene {
    archiver: Option<Child>,
    up: Up,
    place: TempDir,
    url: String,
}

impl Scene {
    fn new() -> Self {
        let place = TempDir::new().unwrap();
        let url = place.path().join("archive").display().to_string();
        Self { archiver: None, up: Up::start(binary(), &["--nodes", "1"]), place, url }
    }

    fn start_archiver(&mut self, flags: &[&str]) {
        let mut command = self.up.starling();
        command.args(["backup", "run", &self.url, "--check-interval", "200ms"]).args(flags);
        command.env("STARLING_NODE", self.up.redis(1).to_string()).stdout(Stdio::null());
        self.archiver = Some(command.spawn().unwrap());
        until("there is a backup", TIMEOUT, || (self.backup("list", &[]).0 == 0).then_some(()));
    }

    fn kill_archiver(&mut self) {
        if let Some(mut archiver) = self.archiver.take() {
            archiver.kill().unwrap();
            archiver.wait().unwrap();
        }
    }

    fn backup(&self, action: &str, flags: &[&str]) -> (i32, String) {
        run(&self.up, &[&["backup", action, &self.url], flags].concat())
    }

    fn say(&self, line: &str) -> String {
        say(&mut self.up.client(1), line)
    }

    fn path(&self, name: &str) -> PathBuf {
        Path::new(&self.url).join(name)
    }

    /// Restores the latest moment over another value of `n`. Returns what was said, and `n`.
    fn restore(&self, flags: &[&str]) -> (String, String) {
        let dump = self.place.path().join("dump.rdb").display().to_string();
        let (code, said) = self.backup("restore", &[&["--dump", &dump], flags].concat());
        assert_eq!(code, 0, "{said}");
        self.say("DEL n");
        assert_eq!(run(&self.up, &["import", &dump]).0, 0);
        (said, self.say("GET n"))
    }

    fn problems(&self) -> String {
        get(self.up.http(1), "/v1/problems").json().to_string()
    }

    /// Waits for the problem, and until the present can be restored again.
    fn check_noticed(&self, words: &str) {
        until(words, TIMEOUT, || {
            let problems = self.problems();
            (problems.contains("backup-damaged") && problems.contains(words)).then_some(())
        });
        let value = self.say("INCR n");
        until("the present is whole", TIMEOUT, || (self.backup("list", &[]).0 == 0).then_some(()));
        moment(&self.up, &self.url);
        assert_eq!(self.restore(&[]).1, value);
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        self.kill_archiver();
    }
}

#[test]
#[ignore = "runs in CI"]
fn what_an_archive_loses_is_listed_and_a_new_base_is_taken() {
    let mut scene = Scene::new();
    scene.start_archiver(&[]);
    let first = "base/00000000-00007-000000";
    let sound = fs::read(scene.path(first)).unwrap();
    fs::write(scene.path(first), vec![0; sound.len()]).unwrap();
    scene.check_noticed(&format!("{first} is damaged"));
    let (code, said) = scene.backup("verify", &[]);
    assert!(code == 5 && said.contains("what is left can be restored"), "{said}");
    fs::write(scene.path(first), sound).unwrap();
    until("the problem ends", TIMEOUT, || (!scene.problems().contains("backup-")).then_some(()));
    assert_eq!(scene.backup("verify", &[]).0, 0);

    fs::rename(&scene.url, scene.place.path().join("gone")).unwrap();
    scene.check_noticed("is missing");

    // An archiver that starts at a damaged end goes on after it.
    scene.kill_archiver();
    let log = fs::read_dir(scene.path("log")).unwrap().map(|it| it.unwrap().path());
    fs::write(log.max().unwrap(), "").unwrap();
    assert_eq!(scene.backup("list", &[]).0, 5);
    let value = scene.say("INCR n");
    assert_eq!(scene.backup("create", &[]).0, 0);
    assert_eq!(scene.restore(&[]).1, value);
}

#[test]
#[ignore = "runs in CI"]
fn a_restore_does_without_a_label_and_without_the_newest_base() {
    let scene = Scene::new();
    let key = scene.place.path().join("key").display().to_string();
    fs::write(&key, "k".repeat(32)).unwrap();
    for flags in [&[][..], &["--key-file", &key]] {
        scene.say("SET n 1");
        let create = || scene.backup("create", &[flags, &["--base-interval", "1s"]].concat()).0;
        let newest = "base/00000001-00000-000000";
        until("there is a second base", TIMEOUT, || {
            assert_eq!(create(), 0);
            scene.path(newest).exists().then_some(())
        });
        scene.say("SET n 2");
        assert_eq!(scene.backup("create", flags).0, 0);
        for name in ["archive", "archive-copy"] {
            fs::remove_file(scene.path(name)).unwrap();
            assert_eq!(scene.restore(flags).1, "2");
            let (code, said) = scene.backup("verify", flags);
            assert!(code == 5 && said.contains(&format!("{name} is missing")), "{said}");
            assert_eq!(scene.backup("create", flags).0, 0);
        }
        fs::write(scene.path("archive"), "rot").unwrap();
        fs::write(scene.path("log/18446744073709551615"), "").unwrap();
        fs::write(scene.path(newest), "rot").unwrap();
        let (said, value) = scene.restore(flags);
        assert!(value == "2" && said.contains("1 shard(s) come from an older base"), "{said}");
        assert!(said.contains(&format!("{newest} is damaged")), "{said}");

        fs::remove_dir_all(scene.path("base")).unwrap();
        assert_eq!(scene.backup("list", flags).0, 5);
        fs::remove_dir_all(&scene.url).unwrap();
    }
}

#[test]
fn a_user_who_can_change_nothing_backs_up_and_merged_objects_are_read() {
    assert!(include_str!("../../docs/operating/backup.md").contains(ROLE));
    assert!(include_str!("../../docs/operating/production.md").contains(ROLE));
    let mut scene = Scene::new();
    // A hashed password would take seconds at each login of a debug build.
    let password = scene.place.path().join("password").display().to_string();
    fs::write(&password, "word").unwrap();
    let login = ["--user", "backup", "--password-file", &password];
    for lacking in ["%R~n* +starling|archive", "%R~* db=0 +starling|archive", "~* +starling"] {
        assert_eq!(scene.say(&format!("ACL SETUSER backup reset on nopass {lacking}")), "OK");
        let (code, said) = scene.backup("create", &login);
        assert!(code == 1 && said.contains("NOPERM"), "{lacking}: {said}");
    }
    scene.say(&format!("ACL SETUSER backup reset on nopass {ROLE}"));
    let mut client = scene.up.client(1);
    assert_eq!(say(&mut client, "AUTH backup word"), "OK");
    let changes = "SET n 1; FLUSHALL; EVAL return 0; ACL SETUSER backup +@all; \
        CONFIG SET maxclients 1; STARLING NODE REMOVE 1; STARLING KEYSPACE db1 LINEARIZABLE dc1";
    for line in changes.split("; ") {
        let reply = client.call(&line.split(' ').collect::<Vec<_>>()).unwrap();
        assert!(text(&reply).starts_with("NOPERM"), "{line}");
    }
    let (code, said) = run(&scene.up, &[&["backup", "stop"][..], &login].concat());
    assert!(code == 1 && said.contains("NOPERM"), "{said}");

    let small = ["--interval", "10ms", "--merged-count", "16", "--changes", "127.0.0.1:0"];
    scene.start_archiver(&[&login[..], &small].concat());
    let has_feed = || run(&scene.up, &["changes", &scene.url]).0 == 0;
    until("there is a feed", TIMEOUT, || has_feed().then_some(()));
    let value = until("objects are merged", TIMEOUT, || {
        let value = scene.say("INCR n");
        let has = |folder| fs::read_dir(scene.path(folder)).is_ok_and(|it| it.count() > 1);
        (has("log-merged") && has("changes-merged")).then_some(value)
    });
    moment(&scene.up, &scene.url);
    until("the feed has each write", TIMEOUT, || {
        let said = run(&scene.up, &["changes", &scene.url]).1;
        (said.lines().count().to_string() == value).then_some(())
    });
    assert_eq!(scene.backup("verify", &[]).0, 0);
    assert!(!scene.path("log/000000000000").exists());
    assert_eq!(scene.restore(&[]).1, value);
}
