//! The keys of a unit, for a node that reads their rows ahead.

use api::Part;
use cells::KeyAddress;
use codec::{Coded, Reader};

use super::format::{Header, Item};
use crate::families::table;

/// Lists the keys that a request names, as far as it can be read.
pub fn list_keys(request: &[u8], see: &mut dyn FnMut(KeyAddress<'_>)) {
    let reader = &mut Reader::new(request);
    let Ok(Header { context: (mut database, _), .. }) = Coded::read(reader) else { return };
    while let Ok(item) = Item::read(reader) {
        match item {
            Item::Command(words) => {
                let keys = table().find(&words).into_iter().flat_map(|it| it.keys_in(&words));
                keys.for_each(|key| see(KeyAddress { keyspace: database.keyspace(), key }));
            }
            Item::Context(context) => database = context.0,
            Item::Call(Part { keyspace, key, .. }) => see(KeyAddress { keyspace, key: &key }),
        }
    }
}

/// Returns the keys that a command names; none if it is unknown.
#[must_use]
pub fn keys_of<'a>(args: &'a [&'a [u8]]) -> Vec<&'a [u8]> {
    table().find(args).into_iter().flat_map(|command| command.keys_in(args)).collect()
}

#[cfg(test)]
mod tests {
    use api::Level;

    use super::*;
    use crate::client_info::Database;

    #[test]
    fn commands_and_scripts_name_their_keys() {
        let mut request = Header::plain(Database(0), [Level::One; 2], None).to_bytes();
        Item::put_command(&mut request, &[b"MSET", b"a", b"1", b"b", b"2"]);
        Item::put_command(&mut request, &[b"UNKNOWN", b"x"]);
        Item::put_context(&mut request, (Database(2), false));
        Item::put_command(&mut request, &[b"EVAL", b"return 1", b"1", b"c", b"argument"]);
        let mut keys = Vec::new();
        list_keys(&request, &mut |key| keys.push((key.keyspace.0, key.key[0])));
        assert_eq!(keys, [(1, b'a'), (1, b'b'), (3, b'c')]);
    }
}
