//! The server or cluster that is imported: its address, its masters, and a dump of each.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use rdb::{Dialect, FileWriter, Key, Payload};
use resp::Reply;

use super::link::{Link, Sync};
use super::target::Batch;
use crate::address::{Access, Advice, Credentials, Endpoint, Url, client_tls};
use crate::client::Client;
use crate::meter::Meter;
use crate::{clock, output};

const TIMEOUT: Duration = Duration::from_secs(2);
/// For commands that read large keys.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

/// The ranges of slots of a master; none if it is a single server.
pub(super) type Slots = Vec<(i64, i64)>;

#[derive(Debug)]
pub(super) struct Source {
    pub(super) url: String,
    pub(super) tls_ca: PathBuf,
    pub(super) endpoint: Endpoint,
    /// The other nodes of a cluster, which are asked when the first is down.
    others: Mutex<Vec<String>>,
}

impl Source {
    /// Parses a URL; `None` for the name of a file.
    pub(super) fn named(url: &str, tls_ca: &Path) -> anyhow::Result<Option<Self>> {
        // A database's number makes no difference: a replica gets them all.
        let Some(Url { address, is_encrypted, user, password, .. }) = Url::parse(url)? else {
            return Ok(None);
        };
        let password = password.or_else(|| std::env::var("STARLING_SOURCE_PASSWORD").ok());
        ensure!(
            user.is_empty() || password.is_some(),
            "a password follows a colon: :PASSWORD@HOST"
        );
        let credentials = password.map(|password| Credentials { user, password });
        let advice = Advice {
            for_tls: "use a rediss:// URL",
            ca_flag: "--source-tls-ca",
            for_password: "put :PASSWORD@ into the URL or set STARLING_SOURCE_PASSWORD",
        };
        let tls = is_encrypted.then(|| client_tls(tls_ca, None, advice.ca_flag)).transpose()?;
        let endpoint = Endpoint { address, access: Arc::new(Access { tls, credentials, advice }) };
        let tls_ca = std::path::absolute(tls_ca)?;
        Ok(Some(Self { url: url.into(), tls_ca, endpoint, others: Mutex::default() }))
    }

    /// Returns the masters, by their slots.
    pub(super) fn masters(&self) -> anyhow::Result<BTreeMap<Slots, Endpoint>> {
        let others = self.others.lock().expect("no thread has panicked").clone();
        let first = self.masters_known_to(&self.endpoint);
        others.iter().fold(first, |found, address| {
            found.or_else(|error| self.masters_known_to(&self.endpoint.at(address)?).or(Err(error)))
        })
    }

    fn masters_known_to(&self, asked: &Endpoint) -> anyhow::Result<BTreeMap<Slots, Endpoint>> {
        let mut client = connect(asked, TIMEOUT)?;
        if field(&mut client, "cluster", "cluster_enabled")?.as_deref() != Some("1") {
            return Ok([(Slots::new(), asked.clone())].into());
        }
        let address_of = |node: &Reply| {
            let [host, port, ..] = node.as_elements()? else { return None };
            // A node that does not know its own address is the one that was asked.
            let host = host.as_bytes().filter(|host| !host.is_empty()).map(String::from_utf8_lossy);
            let host = host.or(asked.address.rsplit_once(':').map(|(host, _)| host.into()))?;
            Some(format!("{host}:{}", port.as_integer()?))
        };
        let (mut by_master, mut all) = (BTreeMap::<String, Slots>::new(), Vec::new());
        for range in client.call(&[b"CLUSTER", b"SLOTS"])?.as_elements().unwrap_or_default() {
            let Some([Reply::Integer(first), Reply::Integer(last), nodes @ ..]) =
                range.as_elements()
            else {
                bail!("{asked} lists its slots in an unknown way");
            };
            let master = nodes.first().and_then(address_of).context("a slot has no master")?;
            by_master.entry(master).or_default().push((*first, *last));
            all.extend(nodes.iter().filter_map(address_of));
        }
        let count: i64 = by_master.values().flatten().map(|(first, last)| last - first + 1).sum();
        ensure!(count == 16_384, "{asked} knows a master for only {count} of 16384 slots");
        all.sort_unstable();
        all.dedup();
        *self.others.lock().expect("no thread has panicked") = all;
        let masters = by_master.into_iter().map(|(address, mut slots)| {
            slots.sort_unstable();
            Ok((slots, asked.at(&address)?))
        });
        masters.collect()
    }

    /// Writes a dump of each master into a directory.
    pub(super) fn dump_into(&self, directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
        let dump = |(index, master): (usize, Endpoint)| {
            let path = directory.join(format!("{index}.rdb"));
            match Link::sync(&master, None)? {
                (_, Sync::Refused(why)) => {
                    output::note(&format!(
                        "{master} allows no replica ({why}): reading key by key"
                    ));
                    scan(&master, &path)
                }
                (mut link, _) => link.receive_dump(&path),
            }
            .with_context(|| format!("cannot copy {master}"))?;
            Ok(path)
        };
        self.masters()?.into_values().enumerate().map(dump).collect()
    }
}

pub(super) fn connect(master: &Endpoint, timeout: Duration) -> anyhow::Result<Client> {
    Client::connect(master, timeout).context("the source cannot be used")
}

/// Returns a field of a section of `INFO`.
pub(super) fn field(
    client: &mut Client,
    section: &str,
    name: &str,
) -> anyhow::Result<Option<String>> {
    let info = info(client, section)?;
    Ok(info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(String::from))
}

fn info(client: &mut Client, section: &str) -> anyhow::Result<String> {
    let reply = client.call(&[b"INFO", section.as_bytes()]).context("the source refuses INFO")?;
    Ok(String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into())
}

/// Counts the keys of each database that has some.
pub(super) fn databases(client: &mut Client) -> anyhow::Result<BTreeMap<u64, u64>> {
    let entry = |line: &str| {
        let (number, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
        Some((number.parse().ok()?, rest.split(',').next()?.parse().ok()?))
    };
    Ok(info(client, "keyspace")?.lines().filter_map(entry).collect())
}

/// Counts the commands of clients that a master may have sent on as deletions. In its stream they
/// look like those of keys that expire.
pub(super) fn deletions_count(client: &mut Client) -> anyhow::Result<u64> {
    // A replica counts those of its master's stream, whatever has caused them.
    if field(client, "replication", "role")?.as_deref() != Some("master") {
        return Ok(0);
    }
    let count = |line: &str| -> Option<u64> {
        let (name, rest) = line.strip_prefix("cmdstat_")?.split_once(":calls=")?;
        let deletes = ["del", "unlink", "expire", "getex"].iter().any(|part| name.contains(part));
        rest.split(',').next().filter(|_| deletes && !name.ends_with("time"))?.parse().ok()
    };
    Ok(info(client, "commandstats")?.lines().filter_map(count).sum())
}

/// Makes a dump with `SCAN` and `DUMP`.
fn scan(master: &Endpoint, path: &Path) -> anyhow::Result<()> {
    let mut client = connect(master, LONG_TIMEOUT)?;
    let valkey = field(&mut client, "server", "valkey_version")?;
    let major = valkey.and_then(|version| version.split('.').next()?.parse::<u32>().ok());
    let mut writer =
        FileWriter::new(if major >= Some(9) { Dialect::Valkey } else { Dialect::Redis });
    let mut file = crate::private_file::create(path)?;
    let mut meter = Meter::of_items("reading", None);
    let mut count = 0;
    if let Reply::Bulk(bytes) = client.ask(&[b"FUNCTION", b"DUMP"])? {
        Payload::open(&bytes)?.libraries(usize::MAX)?.iter().for_each(|it| writer.library(it));
    }
    for database in databases(&mut client)?.into_keys() {
        if database > 0 {
            client.call(&[b"SELECT", database.to_string().as_bytes()])?;
        }
        let mut cursor = None;
        while cursor.as_deref() != Some(&b"0"[..]) {
            let page =
                client.call(&[b"SCAN", cursor.as_deref().unwrap_or(b"0"), b"COUNT", b"200"])?;
            let Some([Reply::Bulk(next), Reply::Array(names)]) = page.as_elements() else {
                bail!("SCAN is answered in an unknown way");
            };
            let (names, mut batch) = (names.iter().filter_map(Reply::as_bytes), Batch::default());
            for name in names.clone() {
                batch.push(&[b"PTTL", name]);
                batch.push(&[b"DUMP", name]);
            }
            let now = clock::date();
            client.send(&batch.bytes)?;
            for name in names {
                match (client.reply()?, client.reply()?) {
                    (Reply::Integer(ttl), Reply::Bulk(bytes)) => {
                        let expiry = u64::try_from(ttl).ok().map(|ttl| now + ttl);
                        let key = Key { database, name: name.into(), expiry };
                        writer.dumped_key(&key, Payload::open(&bytes)?);
                    }
                    (_, Reply::Null) => {}
                    other => bail!("{} cannot be read: {other:?}", super::compare::shown(name)),
                }
                file.write_all(&writer.take())?;
                count += 1;
            }
            meter.show(count, || "keys".into());
            cursor = Some(next.clone());
        }
    }
    Ok(file.write_all(&writer.finish())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_name_an_address_and_a_login() {
        for (url, address, login) in [
            ("redis://db", "db:6379", None),
            ("redis://[::1]/2", "[::1]:6379", None),
            ("redis://:p%40ss@db:7/0", "db:7", Some(("", "p@ss"))),
            ("valkey://me:a:b@c@[::1]:7", "[::1]:7", Some(("me", "a:b@c"))),
        ] {
            let endpoint = Source::named(url, Path::new("ca")).unwrap().unwrap().endpoint;
            let found = endpoint.access.credentials.as_ref();
            let found = found.map(|it| (it.user.as_str(), it.password.as_str()));
            assert_eq!((endpoint.address.as_str(), found), (address, login));
        }
        assert!(Source::named("dump.rdb", Path::new("ca")).unwrap().is_none());
        assert!(Source::named("http://db", Path::new("ca")).is_err());
    }
}
