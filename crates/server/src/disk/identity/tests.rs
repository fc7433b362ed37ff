//! Data directories: which node may use them, and when a new incarnation is taken.

use tempfile::TempDir;

use super::*;
use config::Settings;

const NOW: Millis = Millis(1_800_000_000_000);

fn config(directory: &Path, text: &str) -> Config {
    let file = Settings::from_toml(text).unwrap();
    let settings = Settings { data_directory: Some(directory.into()), ..Settings::default() };
    settings.over(file).into_config().unwrap()
}

fn open(config: &Config) -> Result<Identity, DirectoryError> {
    let identity = Identity::open(config, NOW)?;
    identity.save()?;
    Ok(identity)
}

#[test]
fn a_refused_join_leaves_the_directory_reusable() {
    let directory = TempDir::new().unwrap();
    Identity::open(&config(directory.path(), "node_id = 1"), NOW).unwrap();
    assert!(open(&config(directory.path(), "node_id = 2")).unwrap().is_new());
}

#[test]
fn every_start_takes_a_new_incarnation() {
    let directory = TempDir::new().unwrap();
    let config = config(&directory.path().join("new/deep"), "node_id = 1");
    let first = open(&config).unwrap();
    assert!(first.is_new());
    let incarnation = first.incarnation();
    drop(first);
    // The incarnation changes even if the clock does not.
    let mut second = open(&config).unwrap();
    assert!(!second.is_new() && second.incarnation() > incarnation);
    let later = Incarnation(second.incarnation().0 + 1_000);
    second.set_incarnation(later).unwrap();
    drop(second);
    assert!(open(&config).unwrap().incarnation() > later);
}

#[test]
fn a_start_is_remembered_as_checked_only_when_the_node_says_so() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path(), "node_id = 1");
    let first = open(&config).unwrap().incarnation();
    drop(open(&config).unwrap());
    let mut third = open(&config).unwrap();
    assert_eq!(third.checked, Some(first));
    let incarnation = third.incarnation();
    third.set_checked(incarnation).unwrap();
    drop(third);
    assert_eq!(open(&config).unwrap().checked, Some(incarnation));
}

#[test]
fn a_lost_directory_does_not_reuse_an_incarnation() {
    let directory = TempDir::new().unwrap();
    let config = config(&directory.path().join("a"), "node_id = 1");
    let first = open(&config).unwrap().incarnation();
    fs::remove_dir_all(&config.data).unwrap();
    let later = Millis(NOW.0 + 1000);
    assert!(Identity::open(&config, later).unwrap().incarnation() > first);
}

#[test]
fn only_one_process_at_a_time() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path(), "node_id = 1");
    let held = open(&config).unwrap();
    assert!(open(&config).unwrap_err().to_string().contains("in use by another process"));
    drop(held);
    open(&config).unwrap();
}

#[test]
fn directories_of_other_nodes_are_refused() {
    let directory = TempDir::new().unwrap();
    drop(open(&config(directory.path(), "node_id = 1")).unwrap());
    let error = open(&config(directory.path(), "node_id = 2")).unwrap_err().to_string();
    assert!(error.contains("belongs to node 1 of this cluster"), "{error}");
    let other = config(directory.path(), "node_id = 1\ncluster_id = \"x\"");
    let error = open(&other).unwrap_err().to_string();
    assert!(error.contains("belongs to node 1 of another cluster"), "{error}");
}

#[test]
fn directories_with_foreign_files_are_refused() {
    let directory = TempDir::new().unwrap();
    fs::write(directory.path().join("letter.txt"), "dear").unwrap();
    let error = open(&config(directory.path(), "node_id = 1")).unwrap_err().to_string();
    assert!(error.contains("is not empty and not a Starling data directory"), "{error}");
    let error = open(&config(&directory.path().join("letter.txt"), "node_id = 1")).unwrap_err();
    assert!(error.to_string().contains("cannot use the data directory"), "{error}");
}

#[test]
fn a_damaged_identity_is_an_error() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path(), "node_id = 1");
    drop(open(&config).unwrap());
    let path = directory.path().join("identity.toml");
    let sound = fs::read(&path).unwrap();
    for at in 0..sound.len() {
        for bit in 0..8 {
            let mut bytes = sound.clone();
            bytes[at] ^= 1 << bit;
            fs::write(&path, &bytes).unwrap();
            // Whitespace may change; all other content is covered.
            let Err(error) = open(&config) else {
                let text = String::from_utf8(bytes).unwrap();
                let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
                assert_eq!(words(&text), words(std::str::from_utf8(&sound).unwrap()));
                continue;
            };
            // Another digit is another format, whose checksum this release cannot judge.
            if matches!(error, DirectoryError::Older { .. } | DirectoryError::Newer { .. }) {
                assert_eq!(at, "format = ".len(), "bit {bit}: {error}");
                continue;
            }
            let error = error.to_string();
            assert!(error.contains("is damaged"), "bit {bit} of byte {at}: {error}");
            assert!(error.contains("remove the whole data directory"), "{error}");
        }
    }
}
