//! Layouts that no server at hand writes, round trips, and damage. `tests/migration` has the rest.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use std::io::{self, Read};

use rdb::{
    Consumer, Dialect, Entry, Error, Fault, Field, FileReader, FileWriter, Group, Key, Layout,
    PART_COUNT_MAX, Payload, Pending, Record, Stream, StreamState, Value, hyperloglog,
};

fn read(file: &[u8]) -> Result<Vec<(Key, Value)>, Error> {
    let (mut reader, mut all) = (FileReader::open(file)?, Vec::new());
    while let Some(record) = reader.record()? {
        let Record::Key(key) = record else { continue };
        let mut whole = None;
        reader.value(|part, _| {
            assert!(part.count() <= PART_COUNT_MAX);
            part.append_to(&mut whole);
            Ok::<(), Error>(())
        })?;
        all.push((key, whole.unwrap()));
    }
    Ok(all)
}

/// Reads one value of a file of Redis 2.4, which has no checksum.
fn value(kind: u8, bytes: &[u8]) -> Value {
    let file = [b"REDIS0002", &[kind][..], b"\x01k", bytes, b"\xff"].concat();
    read(&file).unwrap().remove(0).1
}

fn string(bytes: &[u8]) -> Vec<u8> {
    [&[u8::try_from(bytes.len()).unwrap()], bytes].concat()
}

fn words(text: &str) -> Vec<Vec<u8>> {
    text.split(' ').map(Vec::from).collect()
}

fn field(name: &str, value: &str, expiry: Option<u64>) -> Field {
    Field { name: name.into(), value: value.into(), expiry }
}

#[test]
fn old_layouts_are_read() {
    let zipmap = b"\x02\x01a\x02\x03xy___\xfe\x01\0\0\0b\x00\x00\xff";
    assert_eq!(
        value(9, &string(zipmap)),
        Value::Hash(vec![field("a", "xy", None), field("b", "", None)])
    );
    let entries = b"\0\x02ab\x04\xf3\x02\xfe\x80\xfe\x03\0\0\0\xf0\xff\xff\x7f\x09\xc0\x00\x80\xff";
    let ziplist = [&[10 + 23, 0, 0, 0, 0, 0, 0, 0, 5, 0], &entries[..]].concat();
    assert_eq!(value(10, &string(&ziplist)), Value::List(words("ab 2 -128 8388607 -32768")));
    let scored = vec![(b"a".to_vec(), 1.5), (b"b".to_vec(), f64::NEG_INFINITY)];
    assert_eq!(value(3, b"\x02\x01a\x031.5\x01b\xff"), Value::Zset(scored));
    let expiring = Value::Hash(vec![field("a", "1", Some(9)), field("b", "2", None)]);
    assert_eq!(value(22, b"\x02\x09\x01a\xc0\x01\x00\x01b\x012"), expiring);
    assert_eq!(value(0, b"\xc3\x06\x0c\x01ab\xe0\x01\x01"), Value::String(b"ab".repeat(6)));
    let in_seconds = read(b"REDIS0002\xfe\x03\xfd\x02\0\0\0\x00\x01k\x01v\xff").unwrap();
    assert_eq!(in_seconds[0].0, Key { database: 3, name: b"k".into(), expiry: Some(2_000) });
}

#[test]
fn the_value_of_a_module_is_named_and_skipped() {
    let id = [&[0x81][..], &0x45e2_5238_df91_2c02_u64.to_be_bytes()].concat();
    let data = b"\x02\x07\x05\x02{}\x04\0\0\0\0\0\0\0\0\x00";
    assert_eq!(
        value(7, &[&id[..], data].concat()),
        Value::Foreign("ReJSON-RL in encoding 2".into())
    );
}

#[test]
fn a_json_document_is_its_text() {
    let bytes = b"\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05\x02{}\x00";
    let document = Value::Json(b"{}".into());
    assert_eq!(value(7, bytes), document);
    assert!(rdb::payload(&document)[1..].starts_with(bytes));
}

fn values(count: u64) -> Vec<Value> {
    let names = || (0..count).map(|number| number.to_string().into_bytes());
    let entry = |number: u64| Entry {
        id: u128::from(number / 2 + 1) << 64 | u128::from(u64::MAX * (number % 2)),
        fields: words(if number.is_multiple_of(3) { "a 1 b 2" } else { "c 3" }),
    };
    let pending = vec![Pending { id: entry(0).id, delivered: 7, count: 2 }];
    let consumers = vec![Consumer { name: b"c".into(), seen: 8, active: Some(8), pending }];
    let groups = vec![Group { name: b"g".into(), last: entry(0).id, read_count: None, consumers }];
    let (first, last) = (entry(0).id, u128::MAX);
    let state =
        StreamState { length: count, first, last, max_deleted: 5, added_count: 9_999, groups };
    let fields = names().zip([None, Some(1 << 40)].into_iter().cycle());
    vec![
        Value::String(vec![b'x'; usize::try_from(count * 9).unwrap()]),
        Value::List(names().collect()),
        Value::Set(names().collect()),
        Value::Zset(names().map(|name| (name, 0.1)).collect()),
        Value::Hash(fields.map(|(name, expiry)| Field { name, value: vec![0], expiry }).collect()),
        Value::Stream(Stream { entries: (0..count).map(entry).collect(), state: Some(state) }),
    ]
}

fn file(dialect: Dialect, values: &[Value]) -> (Vec<u8>, Vec<(Key, Value)>) {
    let (mut writer, mut bytes, mut all) = (FileWriter::new(dialect), Vec::new(), Vec::new());
    writer.library(b"#!lua");
    for (database, value) in (0..).zip(values) {
        let key = Key {
            database: database / 2,
            name: b"k".into(),
            expiry: database.checked_sub(2).map(|it| it + 1),
        };
        writer.key(&key, Layout::of(value, Some(dialect)), value);
        bytes.extend(writer.take());
        all.push((key, value.clone()));
    }
    ([bytes, writer.finish()].concat(), all)
}

#[test]
fn what_is_written_is_read() {
    for (dialect, count) in [(Dialect::Redis, 2), (Dialect::Redis, 2_500), (Dialect::Valkey, 70)] {
        let (bytes, written) = file(dialect, &values(count));
        assert_eq!(read(&bytes).unwrap(), written);
    }
    for value in values(150) {
        assert_eq!(Payload::open(&rdb::payload(&value)).unwrap().whole().unwrap(), value);
    }
}

#[test]
fn any_damage_is_noticed_and_a_cut_has_its_offset() {
    let (bytes, written) = file(Dialect::Redis, &values(3));
    for at in 0..bytes.len() {
        let error = read(&bytes[..at]).unwrap_err();
        assert!(matches!(error.fault, Fault::Truncated) && error.offset == at as u64, "{error}");
        let mut damaged = bytes.clone();
        damaged[at] ^= 1 << (at % 8);
        // A version below 5 says that there is no checksum.
        assert!(
            read(&damaged).is_err() || at < 9 && read(&damaged).unwrap() == written,
            "byte {at}"
        );
    }
}

#[test]
fn a_claimed_size_allocates_nothing() {
    let huge = b"\x81\x00\x00\x00\x00\x1f\xff\xff\xff";
    for bytes in
        [[b"\x00\x01k", &huge[..]].concat(), [b"\x00\x01k\xc3\x02", &huge[..], b"\x00a"].concat()]
    {
        assert!(read(&[b"REDIS0009", &bytes[..]].concat()).is_err());
    }
}

#[test]
fn what_is_not_handed_out_in_parts_is_bounded_too() {
    // 2,641 bytes from 32.
    let name = [&b"\xc3\x20\x4a\x51\x00a"[..], &b"\xe0\xff\x00".repeat(10)].concat();
    for (name, count, fits) in [(&name[..], 6, true), (&name, 7, false), (b"\0", 15, false)] {
        let groups = [name, b"\0\0\0\0"].concat().repeat(count.into());
        let payload = rdb::seal([&[15, 0, 0, 0, 0, count], &groups[..]].concat());
        let read = Payload::open(&payload).unwrap().value(10_000, |_, _| Ok::<(), Error>(()));
        assert_eq!(read.map_err(|it| matches!(it.fault, Fault::TooLarge)), fits.ok_or(true));
    }
}

#[test]
fn a_hyperloglog_keeps_its_registers_in_both_forms() {
    let mut rng = fastrand::Rng::with_seed(1);
    for (count, rank_max, form) in [(0, 1, 1), (300, 32, 1), (300, 51, 0), (9_000, 9, 0)] {
        let mut registers = vec![0; 16_384];
        (0..count).for_each(|_| registers[rng.usize(..16_384)] = rng.u8(1..=rank_max));
        let string = hyperloglog::string(&registers);
        assert_eq!((string[4], hyperloglog::registers(&string)), (form, Some(registers)));
        assert_eq!(hyperloglog::registers(&string[..string.len() - 1]), None);
    }
}

/// A dump of Redis 8.12 without a checksum.
fn new_file(records: &[&[u8]]) -> Vec<u8> {
    [b"REDIS0017", &records.concat()[..], b"\xff\0\0\0\0\0\0\0\0"].concat()
}

/// Reads a payload of Redis 8.10 without a checksum, which is how `HIMPORT` is replicated.
fn restored(body: &[&[u8]]) -> Result<Value, Error> {
    let payload = [&body.concat()[..], b"\x0f\0\0\0\0\0\0\0\0\0"].concat();
    Payload::open(&payload).unwrap().whole()
}

/// The string of a listpack of short words and small numbers.
fn listpack(text: &str) -> Vec<u8> {
    let element = |word: &str| match (word.parse::<u8>(), u8::try_from(word.len()).unwrap()) {
        (Ok(number), _) => vec![number, 1],
        (Err(_), size) => [&[0x80 | size], word.as_bytes(), &[size + 1]].concat(),
    };
    let elements: Vec<_> = text.split(' ').flat_map(element).collect();
    let [size, count] = [elements.len() + 7, words(text).len()].map(|it| it.try_into().unwrap());
    string(&[&[size, 0, 0, 0, count, 0], &elements[..], b"\xff"].concat())
}

#[test]
fn no_version_is_refused_for_its_number() {
    for header in ["REDIS0015", "REDIS0017", "REDIS0042", "VALKEY081"] {
        let file = [header.as_bytes(), b"\x00\x01k\x01v\xff\0\0\0\0\0\0\0\0"].concat();
        assert_eq!(read(&file).unwrap()[0].1, Value::String(b"v".into()), "{header}");
    }
    let of_255 = b"\x00\x03abc\xff\x00\x74\xfa\xeb\x43\x5d\xa8\x10\x69";
    assert_eq!(Payload::open(of_255).unwrap().whole().unwrap(), Value::String(b"abc".into()));
}

#[test]
fn what_cannot_be_read_is_refused_by_name_or_number() {
    for (header, kind, expected) in [
        ("REDIS0018", 36, "the unknown type 36"),
        ("REDIS0018", 240, "the unknown type 240"),
        ("REDIS0010", 246, "a function of a release candidate of Redis 7.0 (type 246)"),
        ("VALKEY081", 23, "a path hash (type 23)"),
        ("VALKEY081", 29, "the unknown type 29"),
        ("VALKEY081", 241, "the unknown type 241"),
        ("VALKEY081", 242, "a write made during a forkless sync (type 242)"),
    ] {
        let error = read(&[header.as_bytes(), &[kind], b"\x01k\0\0"].concat()).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn a_key_that_is_never_evicted_is_a_key_like_any_other() {
    let all = read(&new_file(&[b"\xfc\x09\0\0\0\0\0\0\0\xf1\x00\x01k\x01v"])).unwrap();
    let key = Key { database: 0, name: b"k".into(), expiry: Some(9) };
    assert_eq!(all, [(key.clone(), Value::String(b"v".into()))]);
    let (mut writer, payload) = (FileWriter::new(Dialect::Redis), b"\xf1\x00\x01v");
    writer.dumped_key(&key, Payload::open(&rdb::seal(payload.into())).unwrap());
    assert_eq!(read(&writer.finish()).unwrap(), all);
}

#[test]
fn a_hash_takes_its_names_from_a_template() {
    let hash = Value::Hash(vec![field("id", "7", None), field("name", "ann", None)]);
    let (counted, strings) = (b"\x02\x02id\x04name", b"\xc0\x07\x03ann");
    let (templates, packed) = ([b"\xf2\x00\x01\x01x\xf2\x05", &counted[..]], listpack("5 7 ann"));
    let in_file = |key: &[&[u8]]| read(&new_file(&[&templates, key].concat()));
    assert_eq!(in_file(&[b"\x1e\x01k", &packed]).unwrap()[0].1, hash);
    assert_eq!(in_file(&[b"\x20\x01k\x05", strings]).unwrap()[0].1, hash);
    for names in [[b"\x00", &listpack("id name")[..]].concat(), [b"\x01", &counted[..]].concat()] {
        assert_eq!(restored(&[b"\x1d", &names, &packed]).unwrap(), hash);
        assert_eq!(restored(&[b"\x1f", &names, strings]).unwrap(), hash);
    }
    for error in [
        in_file(&[b"\x1e\x01k", &listpack("5 7")]).unwrap_err(),
        in_file(&[b"\x1e\x01k", &listpack("5 7 ann more")]).unwrap_err(),
        in_file(&[b"\x1e\x01k", &listpack("6 7 ann")]).unwrap_err(),
        in_file(&[b"\x20\x01k\x06", strings]).unwrap_err(),
        in_file(&[b"\xf2\x05\x01\x01y"]).unwrap_err(),
        restored(&[b"\x1e", &packed]).unwrap_err(),
        restored(&[b"\x1f\x02", counted, strings]).unwrap_err(),
    ] {
        assert!(matches!(error.fault, Fault::Damaged(_)), "{error}");
    }
}

#[test]
fn the_names_of_templates_are_bounded() {
    let endless = b"\x81\xff\xff\xff\xff\xff\xff\xff\xff";
    let payload = rdb::seal([b"\x1f\x01", &endless[..], &[0; 2_000]].concat());
    let read = Payload::open(&payload).unwrap().value(10_000, |_, _| Ok::<(), Error>(()));
    assert!(matches!(read.unwrap_err().fault, Fault::TooLarge));
    let head = [b"REDIS0015\xf2\x00", &endless[..]].concat();
    let mut reader = FileReader::open(head.chain(io::repeat(0))).unwrap();
    assert!(matches!(reader.record().unwrap_err().fault, Fault::TooLarge));
}

#[test]
fn a_set_is_named_and_skipped_if_members_expire() {
    let earliest = b"\x09\0\0\0\0\0\0\0";
    let file = new_file(&[
        &[b"\x22\x01a", &earliest[..], &listpack("x 9 y 0")].concat(),
        &[b"\x23\x01b", &earliest[..], b"\x02\x01\x01x\x00\x01y"].concat(),
        &[b"\x22\x01c", &[0; 8][..], &listpack("x 0 y 0")].concat(),
    ]);
    let values: Vec<_> = read(&file).unwrap().into_iter().map(|(_, value)| value).collect();
    let skipped = Value::Foreign("set with expiring members".into());
    assert_eq!(values, [skipped.clone(), skipped, Value::Set(words("x y"))]);
}

/// The kind and the value of a bitmap with one bucket.
fn bitmap(size: usize, bucket: &[&[u8]]) -> Vec<u8> {
    let bytes = [&1_u64.to_le_bytes()[..], &[0; 4], &bucket.concat()].concat();
    let length = |number: usize| [&[0x81], &(number as u64).to_be_bytes()[..]].concat();
    [vec![33], length(size), length(bytes.len()), bytes].concat()
}

fn numbers(all: &[u16]) -> Vec<u8> {
    all.iter().flat_map(|number| number.to_le_bytes()).collect()
}

#[test]
fn a_compressed_bitmap_is_its_string() {
    let check = |size: usize, bucket: &[&[u8]], bits: &[usize]| {
        let mut bytes = vec![0; size];
        bits.iter().for_each(|bit| bytes[bit / 8] |= 0x80 >> (bit % 8));
        assert_eq!(restored(&[&bitmap(size, bucket)]).unwrap(), Value::String(bytes));
    };
    assert_eq!(restored(&[b"\x21\x00\x08", &[0; 8]]).unwrap(), Value::String(Vec::new()));
    let arrays = numbers(&[12346, 0, 2, 0, 0, 1, 1, 0, 24, 0, 28, 0, 1, 10, 7]);
    check(9_000, &[&arrays], &[1, 10, 65_543]);
    let runs = numbers(&[0, 27, 2, 1, 1, 5, 25]);
    check(4, &[b"\x3b\x30\0\0\x01", &runs], &Vec::from_iter((1..=2).chain(5..=30)));
    // From four containers on, there are offsets even with runs.
    let mixed = numbers(&[0, 0, 1, 1, 2, 0, 3, 0, 37, 0, 39, 0, 45, 0, 47, 0, 4, 1, 0, 1, 5, 6]);
    check(24_577, &[b"\x3b\x30\x03\0\x02", &mixed], &[4, 65_536, 65_537, 131_077, 196_614]);
    let (head, bits) = (numbers(&[12346, 0, 1, 0, 0, 7999, 16, 0]), [1, 2].repeat(4_000));
    let expected = Vec::from_iter((0..4_000).flat_map(|at| [16 * at, 16 * at + 9]));
    check(8_000, &[&head, &bits, &[0; 192]], &expected);
}

#[test]
fn a_compressed_bitmap_stays_within_its_size_and_sets_no_bit_twice() {
    let runs = |all: &[u16]| [b"\x3b\x30\0\0\x01", &numbers(all)[..]].concat();
    for (size, bucket) in [
        (1, numbers(&[12346, 0, 1, 0, 0, 0, 16, 0, 8])),
        (1, numbers(&[12346, 0, 1, 0, 1, 0, 16, 0, 0])),
        (1, numbers(&[12346, 0, 1, 0, 0, 0, 16, 0, 0, 0])),
        (1, numbers(&[12346, 0, 2, 0, 0, 0, 0, 0, 24, 0, 26, 0, 1, 2])),
        (1, numbers(&[12346, 0, 0xffff, 0xffff])),
        (1, [numbers(&[12346, 0, 1, 0, 0, 8191, 16, 0]), vec![1; 8_192]].concat()),
        (1, runs(&[0, 8, 1, 0, 8])),
        (9, runs(&[0, 9, 2, 0, 5, 5, 3])),
        (9_000, runs(&[0, 1, 1, 0xffff, 1])),
    ] {
        let error = restored(&[&bitmap(size, &[&bucket])]).unwrap_err();
        assert!(matches!(error.fault, Fault::Damaged("a bitmap")), "{error}");
    }
    let empty = numbers(&[12346, 0, 0, 0]);
    let skipped = Value::Foreign("bitmap larger than 512 MiB".into());
    assert_eq!(restored(&[&bitmap((512 << 20) + 1, &[&empty])]).unwrap(), skipped);
    let payload = rdb::seal(bitmap(10_001, &[&empty]));
    let read = Payload::open(&payload).unwrap().value(10_000, |_, _| Ok::<(), Error>(()));
    assert!(matches!(read.unwrap_err().fault, Fault::TooLarge));
}

#[test]
fn damage_to_the_layouts_of_redis_8_12_never_panics() {
    let file = new_file(&[
        b"\xf2\x05\x01\x01a\xf1\x20\x01k\x05\x01v\x1e\x01k",
        &listpack("5 v"),
        b"\x1d\x01k\x00",
        &listpack("a"),
        &listpack("5 v"),
        b"\x22\x01k\0\0\0\0\0\0\0\0",
        &listpack("x 0"),
        b"\x21\x01k\x04\x1f\x01\0\0\0\0\0\0\0\0\0\0\0\x3b\x30\0\0\x01",
        &numbers(&[0, 27, 2, 1, 1, 5, 25]),
    ]);
    assert_eq!(read(&file).unwrap().len(), 5);
    for (at, byte) in (9..file.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
        let mut damaged = file.clone();
        damaged[at] = byte;
        drop(read(&damaged));
    }
}
