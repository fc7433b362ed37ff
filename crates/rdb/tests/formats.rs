//! Layouts that no current server writes, round trips, and damage. `tests/migration` has the rest.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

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
