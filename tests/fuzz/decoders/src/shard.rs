//! Fuzzes a healthy replica with peer messages and with malformed cell payloads.

use causality::{Dots, Millis};
use cells::{Change, Family};
use replica::{Page, Replica, ReplicaError, SnapshotState, SyncProgress};
use storage::MemoryStore;
use wire::shard::{CellsRequest, Detail, OpsResponse};
use wire::{Kind, Message};

use crate::link::decode;
use crate::script::Script;
use crate::stored::{KEY, NOW, open, read_everything, view_everything};

/// Requests the metadata of every live version.
const ALL_VERSIONS: CellsRequest =
    CellsRequest { first: 0, last: u64::MAX, after: None, detail: Detail::Metadata, budget: 0 };

/// The input is a peer's messages; each one that decodes is handled as if it had been requested.
pub(crate) fn replica_peer(input: &[u8]) {
    let mut script = Script::new(input);
    let mut store = MemoryStore::new();
    let mut replica = open(&mut store).expect("an empty store opens");
    while !script.is_empty() {
        let kind = Kind::ALL[usize::from(script.byte()) % Kind::ALL.len()];
        if let Some(message) = decode(kind, script.part()) {
            let _ = take(&mut replica, &mut store, message);
        }
    }
    let mut step = || replica.advance_snapshot_sync(&mut store, NOW);
    while matches!(step(), Ok(SyncProgress::Working) | Err(_)) {}
    read_everything(&mut replica, &mut store);
}

fn take(
    replica: &mut Replica,
    store: &mut MemoryStore,
    message: Message,
) -> Result<(), ReplicaError> {
    match message {
        Message::Unit(_) => {
            message.ops().for_each(|(_, op)| _ = replica.apply(store, NOW, &op));
        }
        Message::Frame(_) => {
            for (_, ops) in message.op_lists() {
                let successors = replica.successors(store, ops.heads());
                ops.iter().for_each(|op| _ = replica.apply_log_entry(store, NOW, &op, &successors));
            }
        }
        Message::OpsRequest { query, .. } => {
            replica.serve_dots(store, &query, None)?;
        }
        Message::KeyOpsRequest { keys, query, .. } => {
            drop(replica.serve_key_dots(store, &query, &keys)?);
        }
        Message::OpsResponse { response: OpsResponse::Dots { horizon, sealed, .. }, .. } => {
            if let Some(sealed) = sealed {
                replica.learn_sealed(store, &sealed)?;
            }
            replica.take_horizon(store, NOW, horizon)?;
        }
        Message::SnapshotOpened { state, .. } => {
            if let Some(state) = SnapshotState::decode(&state) {
                replica.expect_snapshot()?;
                replica.begin_copying(store, NOW, state)?;
            }
        }
        Message::CellsRequest { query, .. } => {
            drop(replica.version_list(store, &query)?);
        }
        Message::VersionList { list, .. } => {
            drop(replica.differences(store, &ALL_VERSIONS, &list)?);
        }
        Message::ReinstateRequest { versions, .. } => {
            for lost in versions {
                drop(replica.offer_version(store, &lost.cell, lost.dot));
            }
        }
        Message::Page { rows, is_last, .. } => replica.copy_page(store, &Page { rows, is_last })?,
        Message::PageHashes { session, hashes, .. } => {
            let known = replica.find_known(store, session, &hashes, 10_000)?;
            _ = Page { rows: hashes, is_last: true }.complete(&known);
        }
        Message::TreeRequest { query, .. } => drop(replica.walk_answer(&query)?),
        Message::TreeResponse { response, .. } => {
            let mut walk = replica.start_walk();
            replica.walk_reply(&mut walk, &response)?;
        }
        Message::Summary { summary, .. } => _ = replica.confirm(&summary),
        Message::Reinstate { reinstate, .. } => replica.reinstate(store, &reinstate)?,
        Message::Sealing { sealing, .. } => drop(replica.handle_sealing(store, &sealing)?),
        Message::RootDigest { now, .. } => {
            replica.adopt_horizon(store, NOW, now.millis())?;
        }
        _ => {}
    }
    Ok(())
}

/// The input is cells of one key, well-formed or not.
pub(crate) fn cell_views(input: &[u8]) {
    let mut script = Script::new(input);
    let mut store = MemoryStore::new();
    let mut replica = open(&mut store).expect("an empty store opens");
    while !script.is_empty() {
        let [choice, expiry] = script.array();
        let family = Family::from_byte(choice % 22).unwrap_or(Family::Register);
        let (subkey, payload) = (script.part(), script.part().to_vec());
        let expiry = (expiry >= 128).then(|| NOW.plus(u64::from(expiry)).minus(192));
        let (column, removed) = (family.column(subkey), Dots::new());
        let change = Change { column, removed, insert: Some((payload, expiry)) };
        let _ = replica.mint(&mut store, NOW, KEY, change);
        view_everything(&replica, &mut store);
    }
    replica.expire(&mut store, Millis(NOW.0 + 100_000)).expect("its own rows are sound");
    read_everything(&mut replica, &mut store);
    let scrubbed = replica.scrub(&mut store).expect("its own rows are sound");
    assert_eq!(scrubbed, replica::Scrubbed::Sound);
}
