//! Dump files of Redis.

use rdb::{Error, FileReader, Payload, Record, Value};

/// Any value that is read can be written, and is the same when it is read again.
pub(crate) fn rdb_file(input: &[u8]) {
    let Ok(mut reader) = FileReader::open(input) else { return };
    while let Ok(Some(record)) = reader.record() {
        let (Record::Key(_), mut whole) = (record, None) else { continue };
        let read = reader.value(|part, _| {
            part.append_to(&mut whole);
            Ok::<(), Error>(())
        });
        if read.is_err() {
            return;
        }
        let Some(value) = whole.filter(|value| !matches!(value, Value::Foreign(_))) else {
            continue;
        };
        if let Value::String(bytes) = &value {
            let _ = rdb::hyperloglog::registers(bytes);
        }
        if let Value::Json(text) = &value {
            let _ = json::Tree::parse(text, usize::MAX).map(|tree| tree.root().sorted_text());
        }
        let payload = rdb::payload(&value);
        let again = Payload::open(&payload).expect("it has its checksum").whole();
        assert_eq!(rdb::payload(&again.expect("it was written here")), payload);
    }
}
