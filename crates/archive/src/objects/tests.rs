//! The envelope of objects: what it lets through, and what it names.

use std::assert_matches;
use std::sync::atomic::{AtomicU8, Ordering};

use super::*;
use crate::bucket::MemoryBucket;

const KEY: Option<&[u8]> = Some(b"a key of thirty-two bytes, or so");

fn random() -> Random {
    let count = AtomicU8::new(0);
    Arc::new(move || [count.fetch_add(1, Ordering::Relaxed); 16])
}

fn create(key: Option<&[u8]>) -> (Arc<MemoryBucket>, Archive) {
    let bucket = Arc::new(MemoryBucket::default());
    let cluster = Cluster { id: 7, shard_count: 4, ..Cluster::default() };
    let archive = Archive::open_or_create(&(Arc::clone(&bucket) as _), key, &random(), &cluster);
    (bucket, archive.unwrap())
}

#[test]
fn any_changed_bit_and_any_other_name_is_damage_that_names_the_object() {
    for key in [None, KEY] {
        let (bucket, archive) = create(key);
        let content = b"plain words, plain words, plain words".to_vec();
        let sealed = archive.seal("log/1", &content);
        assert_eq!(sealed.windows(5).any(|five| five == b"plain"), key.is_none());
        let read = |name: &str, bytes: &[u8]| {
            bucket.put(name, bytes).unwrap();
            archive.get::<Vec<u8>>(name).map_err(|error| error.to_string())
        };
        assert_eq!(read("log/1", &sealed), Ok(content));
        assert!(read("log/2", &sealed).unwrap_err().contains("log/2 is damaged"));
        for index in 0..sealed.len() {
            let mut flipped = sealed.clone();
            flipped[index] ^= 1 << (index % 8);
            for bytes in [&flipped, &sealed[..index]] {
                assert!(read("log/1", bytes).unwrap_err().contains("log/1 is damaged"));
            }
        }
    }
}

#[test]
fn an_archive_opens_only_with_its_own_key_and_for_its_own_cluster() {
    let refusal = |made, given| {
        Archive::open(create(made).0, given, random()).err().map(|error| error.to_string())
    };
    assert_eq!((refusal(None, None), refusal(KEY, KEY)), (None, None));
    assert!(refusal(KEY, Some(b"another")).unwrap().contains("the key is wrong"));
    assert!(refusal(KEY, None).unwrap().contains("pass its key"));
    assert!(refusal(None, KEY).unwrap().contains("is not encrypted"));
    let other = Cluster { id: 8, shard_count: 4, ..Cluster::default() };
    let opened = Archive::open_or_create(&(create(None).0 as _), None, &random(), &other);
    assert_matches!(opened, Err(Error::Foreign));
}

#[test]
fn a_log_whose_label_is_lost_gets_no_new_one() {
    let (bucket, _) = create(None);
    *bucket.objects() = [(log_name(0), Vec::new())].into();
    let opened = Archive::open_or_create(&(bucket as _), None, &random(), &Cluster::default());
    assert_eq!(opened.unwrap_err().to_string(), "the object archive is missing");
}

#[test]
fn an_interrupted_creation_is_completed_by_the_next() {
    let (bucket, _) = create(None);
    bucket.objects().remove(LABELS[1]).unwrap();
    let cluster = Cluster { id: 7, shard_count: 4, ..Cluster::default() };
    let archive = Archive::open_or_create(&(bucket as _), None, &random(), &cluster).unwrap();
    archive.check_label(LABELS[1]).unwrap();
}

#[test]
fn a_write_that_is_repeated_is_told_from_that_of_another_archiver() {
    let (_, archive) = create(None);
    assert_eq!(archive.create("log/1", b"mine").unwrap(), Creation::Created);
    assert_eq!(archive.create("log/1", b"mine").unwrap(), Creation::Created);
    assert_eq!(archive.create("log/1", b"theirs").unwrap(), Creation::Exists);
}
