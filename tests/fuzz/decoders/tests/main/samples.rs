//! Valid inputs for each fuzz target.

use causality::{Context, ContextKey, ContextScope, Dot, Incarnation, NodeId};
use cells::{Family, OwnedOp};
use codec::{Coded, put_slice, put_varint};
use decoders::put_part;
use fastrand::Rng;
use gossip::{ClusterHash, Event, Generation, Gossip, Identity, Message, Millis, Output};
use placement::{Epoch, Member, MemberState, PlacementVersion, View, ViewHash, Weight};
use storage::{EntryId, ScanControl, Store};
use wire::{
    Contact, ControlMessage, Kind, MintedIn, ProtocolVersion, ReplicaStatus, Roster, ShardId,
    ShardReport,
};

use crate::honest::{self, Honest, SHARD};

/// Makes a valid input for the named target.
pub(crate) fn of(name: &str, rng: &mut Rng) -> Vec<u8> {
    match name {
        "codec_values" => codec_values(rng),
        "client_context" => client_context(rng),
        "text_context" => text_context(rng),
        "resp_requests" => resp_requests(rng),
        "resp_replies" => resp_replies(rng),
        "rdb_file" if rng.u8(..4) == 0 => json_dump(),
        "rdb_file" if rng.bool() => include_bytes!("dumps/redis-6.2.rdb").to_vec(),
        "rdb_file" => include_bytes!("dumps/redis-8.8.rdb").to_vec(),
        "wire_stream" => wire_stream(rng),
        "wire_message" => wire_message(rng),
        "wire_news" => wire_news(rng),
        "wire_archive" => wire_archive(rng),
        "archive_objects" => crate::archived::objects(rng),
        "merkle_walk" => (0..rng.usize(..200)).map(|_| rng.u8(..=9)).collect(),
        "replica_state" => replica_state(rng),
        "replica_records" => replica_records(rng),
        "replica_rows" => replica_rows(rng),
        "replica_peer" => replica_peer(rng),
        "cell_views" => cell_views(rng),
        "json_commands" => json_commands(rng),
        "json_cells" => json_cells(rng),
        other => panic!("no samples for {other}"),
    }
}

fn codec_values(rng: &mut Rng) -> Vec<u8> {
    let mut out = Vec::new();
    for _ in 0..rng.usize(..12) {
        let number = rng.u64(..) >> rng.u32(..64);
        put_varint(&mut out, number);
        put_slice(&mut out, &vec![1; rng.usize(..9)]);
    }
    out
}

fn client_context(rng: &mut Rng) -> Vec<u8> {
    let actors = [honest::pair(rng).0.replica.actor(), honest::pair(rng).1.replica.actor()];
    let mut dot = |_| Dot::new(*rng.choice(actors.iter()).unwrap(), rng.u64(1..1 << 40));
    let context = Context::new((0..6).map(&mut dot).collect::<Vec<_>>());
    let mut sealed =
        context.seal(&ContextKey::new([1; 16]), ContextScope { cluster: 1, shard: 1, key: 1 });
    sealed.truncate(sealed.len() - size_of::<u64>());
    sealed
}

/// A long run that names its actor, then short ones of the same actor.
fn text_context(rng: &mut Rng) -> Vec<u8> {
    let mut out = [&[2, 41, 0][..], &rng.u64(..).to_le_bytes()].concat();
    put_varint(&mut out, 2 * rng.u64(1_000..1 << 40));
    for _ in 0..rng.usize(..12) {
        out.extend([2 * rng.u8(..9), rng.u8(..100)]);
    }
    out
}

fn resp_requests(rng: &mut Rng) -> Vec<u8> {
    let mut out = vec![rng.u8(..60), 0];
    for _ in 0..rng.usize(..5) {
        match rng.u8(..3) {
            0 => out.extend_from_slice(b"SET \"a b\" 'c'\r\n"),
            1 => out.extend_from_slice(b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n"),
            _ => out.extend_from_slice(b"*0\r\n\r\n"),
        }
    }
    out
}

fn resp_replies(rng: &mut Rng) -> Vec<u8> {
    const REPLIES: [&[u8]; 10] = [
        b"+OK\r\n",
        b"-ERR no\r\n",
        b":-12\r\n",
        b"$3\r\nabc\r\n",
        b"*2\r\n:1\r\n$-1\r\n",
        b"%1\r\n+a\r\n#t\r\n",
        b",1.5e3\r\n",
        b"(123456789012345678901\r\n",
        b"=7\r\ntxt:abc\r\n",
        b"|1\r\n+a\r\n:1\r\n_\r\n",
    ];
    (0..rng.usize(1..6)).flat_map(|_| REPLIES[rng.usize(..REPLIES.len())].to_vec()).collect()
}

fn wire_stream(rng: &mut Rng) -> Vec<u8> {
    let mut out = Vec::new();
    for (kind, body) in honest::messages(rng) {
        let length = u32::try_from(body.len() + 2).unwrap();
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(&[ProtocolVersion::CURRENT.0, kind as u8]);
        out.extend_from_slice(&body);
        if rng.bool() {
            break;
        }
    }
    out
}

/// The input byte that makes a target select this message kind.
fn choice_of(kind: Kind) -> u8 {
    let at = Kind::ALL.iter().position(|one| *one == kind).unwrap();
    u8::try_from(at).unwrap()
}

fn wire_message(rng: &mut Rng) -> Vec<u8> {
    let mut messages = honest::messages(rng);
    if messages.is_empty() {
        return Vec::new();
    }
    let (kind, mut body) = messages.swap_remove(rng.usize(..messages.len()));
    body.insert(0, choice_of(kind));
    body
}

fn wire_archive(rng: &mut Rng) -> Vec<u8> {
    use wire::archive::{Logged, Report, Request, Response};
    let mut records = Vec::new();
    Logged::Mark { time: causality::Millis(rng.u64(..)), is_unordered: rng.bool() }
        .put(&mut records);
    let report = Report {
        feed_lag_ms: 70_000,
        restorable: Some(causality::Millis(rng.u64(..))),
        changes_url: Some("/".into()),
        losses: rng.bool().then(|| "log/7".into()),
    };
    match rng.u8(..4) {
        0 => Request::Head { sealed_hash: rng.u64(..), report: Some(report) }.to_argument(),
        1 => Request::Pin(vec![rng.u16(..); 3]).to_argument(),
        2 => Response::Log { start: 1, next: rng.u64(..), records }.to_bytes(),
        _ => records,
    }
}

/// The first messages between two gossip peers.
fn wire_news(rng: &mut Rng) -> Vec<u8> {
    if rng.bool() {
        return views(rng);
    }
    let machine = |node: u32, peer: u32| {
        let me = Identity { node: NodeId(node), generation: Generation(u64::from(node) + 7) };
        let config = gossip::Config::new(ClusterHash(9));
        let mut machine = Gossip::new(Millis(0), config, me, u64::from(node)).unwrap();
        machine.set("view", &[node.to_le_bytes()[0]; 9]).unwrap();
        machine.handle(Millis(0), Event::PeerAdded(NodeId(peer)), &mut Vec::new());
        machine
    };
    let mut machines = [machine(1, 2), machine(2, 1)];
    let mut said: Vec<Message> = Vec::new();
    for turn in 0..40 {
        let now = Millis(turn * 700);
        for at in 0..2 {
            let mut out = Vec::new();
            machines[at].handle(now, Event::Woken, &mut out);
            let mut to = 1 - at;
            while let Some(message) = first_message(&mut out) {
                said.push(message.clone());
                out = Vec::new();
                machines[to].handle(now, Event::Received(message), &mut out);
                to = 1 - to;
            }
        }
    }
    said.sort_by_key(|message| std::cmp::Reverse(message.size_estimate()));
    said.truncate(12);
    ControlMessage::Rumours(rng.choice(said.iter()).unwrap().clone()).encode().into()
}

/// Membership and transfer messages.
fn views(rng: &mut Rng) -> Vec<u8> {
    let (shard, view) = (ShardId(SHARD), ViewHash(rng.u64(..)));
    let control = match rng.u8(..7) {
        0 => ControlMessage::Roster(roster(rng)),
        1 => ControlMessage::ReportsRequest { view, shards: vec![shard; rng.usize(..5)] },
        5 => ControlMessage::HistoryRequest { incarnation: Incarnation(rng.u32(..)) },
        6 => {
            let minted =
                MintedIn { shard, clock: replica_with_peer_data(rng).replica.whole_clock() };
            ControlMessage::HistoryResponse {
                incarnation: Incarnation(rng.u32(..)),
                reported: vec![(shard, minted.clock.clone()); rng.usize(..2)],
                minted: vec![minted; rng.usize(..4)],
            }
        }
        2 => ControlMessage::TimeRequest { sent_at: rng.u64(..) },
        3 => {
            let [sent_at, time, wall] = [(); 3].map(|()| rng.u64(..));
            ControlMessage::TimeResponse { sent_at, time, wall, trust: rng.u32(..3) }
        }
        _ => {
            let replica = replica_with_peer_data(rng).replica;
            let (clock, element_count) = (replica.whole_clock(), rng.u64(..900));
            let report = ShardReport {
                shard,
                status: ReplicaStatus::Ready,
                rank: wire::Rank::Whole,
                clock,
                element_count,
                term: (rng.u64(..9), NodeId(1)),
            };
            ControlMessage::ReportsResponse { view, reports: vec![report; rng.usize(..4)] }
        }
    };
    control.encode().into()
}

fn roster(rng: &mut Rng) -> Roster {
    let member = |id: u32| Member {
        id: NodeId(id),
        incarnation: Incarnation(id / 2),
        state: MemberState::from_bytes(&[1 + u8::try_from(id % 4).unwrap()]).unwrap(),
        datacenter: "dc".into(),
        rack: format!("r{id}"),
        weight: Weight::default(),
    };
    let members: Vec<Member> = (1..rng.u32(2..6)).map(member).collect();
    let contact = Contact {
        stamp: 1,
        incarnation: Incarnation(3),
        redis: "a:1".into(),
        peers: "a:2".into(),
        ports: api::RolePorts { sentinel: Some(3), cluster: None },
    };
    let contacts = members.iter().map(|member| (member.id, contact.clone())).collect();
    let home = Some(api::Home {
        datacenter: "dc".into(),
        away: api::Away::Refuse,
        is_linearizable: rng.bool(),
    });
    let choice = wire::HomeChoice { revision: 1, home, is_forced: false };
    let steps = members.iter().map(|member| (member.id, wire::MoveStep::Stopped)).collect();
    let homes = [(
        cells::Keyspace(rng.u32(1..4)),
        wire::HomeRecord {
            choice,
            steps,
            may_skip_absent: true,
            fenced: [(NodeId(2), [0, 5].into())].into(),
        },
    )]
    .into();
    let mut past =
        wire::Past { ranked: [(NodeId(1), Incarnation(4))].into(), ..wire::Past::default() };
    past.note_loss("a", 5, causality::Millis(7));
    Roster { view: View::restore(members, PlacementVersion::V1, Epoch(2)), contacts, homes, past }
}

/// The first message of a turn; the rest are dropped.
fn first_message(out: &mut Vec<Output>) -> Option<Message> {
    out.drain(..).find_map(|output| match output {
        Output::Send { message, .. } => Some(message),
        _ => None,
    })
}

fn replica_peer(rng: &mut Rng) -> Vec<u8> {
    let mut out = Vec::new();
    let mut messages = honest::messages(rng);
    if rng.bool() {
        messages.extend(honest::messages(rng));
    }
    for (kind, body) in messages {
        out.push(choice_of(kind));
        put_part(&mut out, &body);
    }
    out
}

/// A replica that has received data from a peer.
fn replica_with_peer_data(rng: &mut Rng) -> Honest {
    honest::pair(rng).1
}

fn replica_state(rng: &mut Rng) -> Vec<u8> {
    let mut honest = replica_with_peer_data(rng);
    honest.replica.save_state(&mut honest.store).unwrap();
    honest.store.state(SHARD).unwrap().unwrap()
}

/// Encodes a dot as two bytes: its node and its counter.
fn put_dot(out: &mut Vec<u8>, dot: Dot) {
    out.push(u8::try_from(dot.actor.node().0).unwrap());
    out.push(u8::try_from(dot.counter).unwrap());
}

fn replica_records(rng: &mut Rng) -> Vec<u8> {
    let (one, other) = honest::pair(rng);
    let mut out = Vec::new();
    for Honest { mut store, minted, .. } in [one, other] {
        for OwnedOp { dot, .. } in minted {
            let id = EntryId { actor: dot.actor.bits(), counter: dot.counter };
            let mut record = Vec::new();
            assert!(store.entry(SHARD, id, &mut record).unwrap());
            put_dot(&mut out, dot);
            put_part(&mut out, &record);
        }
    }
    out
}

fn replica_rows(rng: &mut Rng) -> Vec<u8> {
    let mut honest = replica_with_peer_data(rng);
    let mut out = Vec::new();
    let mut put_row = |group: &[u8], column: &[u8], value: &[u8]| {
        match group {
            [0, 0, 0, 0, 1] => out.push(2),
            [0, 0, 0, 0, 2] => out.push(3),
            [0, 0, 0, 1, ..] if group.ends_with(b"key") => out.push(0),
            _ => {
                out.push(4);
                put_part(&mut out, group);
            }
        }
        put_part(&mut out, column);
        put_part(&mut out, value);
    };
    let visited = honest.store.scan_shard(SHARD, &[], &mut |row, value| {
        put_row(row.group, row.column, value);
        ScanControl::Continue
    });
    visited.unwrap();
    out
}

fn cell_views(rng: &mut Rng) -> Vec<u8> {
    let (one, other) = honest::pair(rng);
    let mut out = Vec::new();
    for op in one.minted.iter().chain(&other.minted) {
        let (family, subkey) = op.cell.column.split_first().unwrap();
        if let cells::OwnedBody::Insert { payload, .. } = &op.body {
            out.extend_from_slice(&[*family, rng.u8(..)]);
            put_part(&mut out, subkey);
            put_part(&mut out, payload);
        }
    }
    let dot = Dot::new(one.replica.actor(), rng.u64(1..1_000));
    out.extend_from_slice(&[Family::Text as u8, 0]);
    put_part(&mut out, &cells::types::between(None, None, dot).unwrap());
    put_part(&mut out, b"x");
    out.extend_from_slice(&[Family::Sketch as u8, 0]);
    out
}

const DOCUMENT: &[u8] = br#"{"a":[1,2.5,{"a":[true,"s\n"],"b":null}],"b":{"a":{"b":-7},"c":"t"}}"#;

fn json_dump() -> Vec<u8> {
    let mut file = rdb::FileWriter::new(rdb::Dialect::Redis);
    let key = rdb::Key { database: 0, name: "k".into(), expiry: None };
    file.key(&key, rdb::Layout::Json, &rdb::Value::Json(DOCUMENT.into()));
    file.finish()
}

fn json_commands(rng: &mut Rng) -> Vec<u8> {
    let mut out = vec![rng.u8(..), 0, 0, 0];
    put_part(&mut out, b"$");
    put_part(&mut out, DOCUMENT);
    put_json_commands(rng, &mut out);
    out
}

fn put_json_commands(rng: &mut Rng, out: &mut Vec<u8>) {
    const STEPS: &str = ".a .b .* ..* ..a [0] [-1,0] [1:] ['b'] [?(@.a)] [?@>$..b||@=~'^s']";
    let steps = Vec::from_iter(STEPS.split(' '));
    let values = [DOCUMENT, b"0.1", b"\"x\"", br#"{"a":{"a":1},"b":null}"#];
    for _ in 0..rng.usize(1..6) {
        out.extend([rng.u8(..14), rng.u8(..2), rng.u8(..3)]);
        let path: String = (0..rng.usize(..3)).map(|_| *rng.choice(&steps).unwrap()).collect();
        put_part(out, format!("${path}").as_bytes());
        put_part(out, rng.choice(values).unwrap());
    }
}

fn json_cells(rng: &mut Rng) -> Vec<u8> {
    let mut store = storage::MemoryStore::new();
    let actor = causality::Actor::from_bits(1);
    let replica =
        replica::Replica::open(0, actor, replica::Settings::default(), &mut store).unwrap();
    let key = cells::KeyAddress { keyspace: cells::Keyspace(1), key: b"k" };
    let action = api::JsonAction::Replace { value: DOCUMENT.into() };
    let operation = api::JsonOperation { path: "$".into(), action };
    let rules = json::Rules { pack_size_max: rng.u16(..150), ..json::Rules::USUAL };
    let mut draft = cells::Draft::new(replica.next_dot());
    json::run(&mut replica.stored_reader(&mut store, key).unwrap(), &operation, rules, &mut draft)
        .unwrap();
    let mut out = vec![u8::try_from(draft.changes().len()).unwrap()];
    for change in draft.into_changes() {
        out.push(change.column[0] - Family::JsonRoot as u8);
        put_part(&mut out, &change.column[1..]);
        put_part(&mut out, &change.insert.unwrap().0);
    }
    put_json_commands(rng, &mut out);
    out
}
