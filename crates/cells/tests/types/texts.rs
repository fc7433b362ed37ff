//! Texts: generated edits against vectors of characters, runs that stay together, and limits.
//!
//! Generated characters are all different, so the reference can follow each one through any merge.

use std::collections::{BTreeMap, BTreeSet};

use cells::types::text::{self, LENGTH_MAX, Revision, SPLICES_COUNT_MAX, Splice, TextError};
use cells::types::{TypeError, key};
use fastrand::Rng;

use crate::cluster::Cluster;
use crate::seed_count;

fn splice(index: usize, delete: usize, insert: &str) -> Splice {
    Splice { index: index as u64, delete: delete as u64, insert: insert.to_owned() }
}

fn edit(cluster: &mut Cluster, at: usize, splices: &[Splice]) -> Result<u64, TypeError> {
    cluster.run(at, |v, d| text::edit(v, None, splices, d)).map(|edited| edited.length)
}

fn get(cluster: &Cluster, at: usize) -> String {
    cluster.query(at, |v| text::get(v))
}

/// Replicas that all have a text.
fn with_text(count: u32, text: &str) -> Cluster {
    let mut cluster = Cluster::new(count);
    edit(&mut cluster, 0, &[splice(0, 0, text)]).unwrap();
    cluster.settle(&mut Rng::with_seed(0));
    cluster
}

fn merged(cluster: &mut Cluster) -> String {
    cluster.settle(&mut Rng::with_seed(0));
    get(cluster, 0)
}

fn apply(characters: &mut Vec<char>, splices: &[Splice]) {
    for Splice { index, delete, insert } in splices {
        characters.splice(*index as usize..(index + delete) as usize, insert.chars());
    }
}

/// A client's copy of the text, and its context as bytes.
struct Client {
    characters: Vec<char>,
    context: Vec<u8>,
}

impl Client {
    fn read(cluster: &Cluster, at: usize) -> Self {
        let (text, revision) = cluster.query(at, |v| text::get_with_revision(v));
        Self { characters: text.chars().collect(), context: revision.encode() }
    }

    fn edit(&mut self, cluster: &mut Cluster, at: usize, all: &[Splice]) -> Result<(), TypeError> {
        let base = Revision::decode(&self.context).unwrap();
        let edited = cluster.run(at, |v, d| text::edit(v, Some(&base), all, d))?;
        assert_eq!(edited.length, cluster.query(at, |v| text::length(v)));
        let next = edited.revision.unwrap();
        apply(&mut self.characters, all);
        assert_eq!(next.dots().len(), self.characters.len());
        self.context = next.encode();
        assert_eq!(Revision::decode(&self.context), Ok(next));
        Ok(())
    }
}

/// Characters of one to four bytes, each once.
fn alphabet() -> impl Iterator<Item = char> {
    ('a'..='z').chain('\u{3b1}'..='\u{3c9}').chain('\u{3042}'..='\u{3060}').chain('\u{1f300}'..)
}

fn draw(rng: &mut Rng, mut length: usize, fresh: &mut impl Iterator<Item = char>) -> Vec<Splice> {
    let splices_count = rng.usize(1..=4);
    let one = |_| {
        let index = rng.usize(..=length);
        let delete = if rng.bool() { 0 } else { rng.usize(..=(length - index).min(5)) };
        let count = rng.usize(..5);
        length = length - delete + count;
        splice(index, delete, &fresh.take(count).collect::<String>())
    };
    (0..splices_count).map(one).collect()
}

#[test]
fn edits_of_the_present_text_are_splices_of_a_vector() {
    for seed in 0..seed_count(100) {
        let (mut rng, mut fresh) = (Rng::with_seed(seed), alphabet());
        let (mut cluster, mut expected, mut at) = (Cluster::new(3), Vec::new(), 0);
        for _ in 0..60 {
            let (from, splices) = (at, draw(&mut rng, expected.len(), &mut fresh));
            at = rng.usize(..3);
            cluster.send(from, at);
            apply(&mut expected, &splices);
            assert_eq!(edit(&mut cluster, at, &splices), Ok(expected.len() as u64), "seed {seed}");
            assert_eq!(get(&cluster, at), String::from_iter(&expected), "seed {seed}");
        }
    }
}

/// Clients edit stale copies at any replica, while operations arrive in any order.
#[test]
fn concurrent_edits_keep_every_character_and_every_order_that_a_client_saw() {
    let mut refused_count = 0;
    for seed in 0..seed_count(1_000) {
        let (mut rng, mut fresh) = (Rng::with_seed(seed), alphabet());
        let count = rng.usize(1..=3);
        let mut cluster = Cluster::new(count as u32);
        let mut clients: Vec<_> = (0..4).map(|_| Client::read(&cluster, 0)).collect();
        let (mut inserted, mut deleted) = (BTreeSet::new(), BTreeSet::new());
        let mut seen = Vec::new();
        for _ in 0..60 {
            let (client, at) = (&mut clients[rng.usize(..4)], rng.usize(..count));
            match rng.u8(..10) {
                0 | 1 => *client = Client::read(&cluster, at),
                2 => cluster.send(rng.usize(..count), at),
                3 => cluster.deliver(&mut rng, 60),
                _ => {
                    let before = BTreeSet::from_iter(client.characters.clone());
                    let splices = draw(&mut rng, before.len(), &mut fresh);
                    if let Err(error) = client.edit(&mut cluster, at, &splices) {
                        assert_eq!(error, TextError::ContextAhead.into(), "seed {seed}");
                        assert!(count > 1, "seed {seed}");
                        refused_count += 1;
                    }
                    let after = BTreeSet::from_iter(client.characters.clone());
                    inserted.extend(&after - &before);
                    deleted.extend(&before - &after);
                }
            }
            seen.push(client.characters.clone());
        }
        cluster.settle(&mut rng);
        let text = get(&cluster, 0);
        let indexes: BTreeMap<char, usize> = text.chars().zip(0..).collect();
        assert_eq!(indexes.len(), text.chars().count(), "seed {seed}");
        assert!(indexes.keys().eq(inserted.difference(&deleted)), "seed {seed}");
        for copy in seen {
            assert!(copy.iter().filter_map(|one| indexes.get(one)).is_sorted(), "seed {seed}");
        }
    }
    assert!(refused_count > 0);
}

/// How a client types its run.
#[derive(Clone, Copy, Debug)]
enum Typing {
    Forwards,
    Backwards,
    WithBackspace,
    Anywhere,
}

impl Typing {
    const ALL: [Self; 4] = [Self::Forwards, Self::Backwards, Self::WithBackspace, Self::Anywhere];

    fn keystroke(self, rng: &mut Rng, start: usize, length: usize, typed: char) -> Splice {
        let offset = match self {
            Self::WithBackspace if length > 1 && rng.u8(..3) == 0 => {
                return splice(start + length - 1, 1, "");
            }
            Self::Forwards | Self::WithBackspace => length,
            Self::Backwards => 0,
            Self::Anywhere => rng.usize(..=length),
        };
        splice(start + offset, 0, &typed.to_string())
    }
}

/// Three clients type into one gap, one character per edit, each at the replica given for it.
fn check_runs_stay_together(replicas: [usize; 3]) {
    for seed in 0..seed_count(1_000) {
        let (mut rng, mut fresh) = (Rng::with_seed(seed), alphabet());
        let mut cluster = Cluster::new(3);
        for _ in 0..rng.usize(..6) {
            let splices = draw(&mut rng, get(&cluster, 0).chars().count(), &mut fresh);
            edit(&mut cluster, rng.usize(..3), &splices).unwrap();
            cluster.settle(&mut rng);
        }
        let base = get(&cluster, 0).chars().count();
        let start = rng.usize(..=base);
        let mut clients = replicas.map(|at| Client::read(&cluster, at));
        let typings = replicas.map(|_| Typing::ALL[rng.usize(..4)]);
        for (typed, now) in fresh.take(30).zip(1_001..) {
            cluster.set_time(now);
            let who = rng.usize(..3);
            let length = clients[who].characters.len() - base;
            let keystroke = typings[who].keystroke(&mut rng, start, length, typed);
            clients[who].edit(&mut cluster, replicas[who], &[keystroke]).unwrap();
        }
        let text = merged(&mut cluster);
        for Client { characters, .. } in clients {
            let run = String::from_iter(&characters[start..start + characters.len() - base]);
            assert!(text.contains(&run), "seed {seed}, {typings:?}: {run} in {text}");
        }
    }
}

#[test]
fn runs_typed_at_different_replicas_do_not_interleave() {
    check_runs_stay_together([0, 1, 2]);
}

#[test]
fn runs_typed_at_one_replica_do_not_interleave() {
    check_runs_stay_together([0, 0, 0]);
}

#[test]
fn runs_typed_at_shared_and_separate_replicas_do_not_interleave() {
    check_runs_stay_together([0, 0, 1]);
}

/// Two clients edit one text: in either order at one replica, and at two in either assignment.
#[track_caller]
fn check_race(base: &str, one: Splice, other: Splice, expected: &str) {
    let splices = [one, other];
    for order in [[(0, 0), (1, 0)], [(1, 0), (0, 0)], [(0, 0), (1, 1)], [(0, 1), (1, 0)]] {
        let mut cluster = with_text(2, base);
        let mut clients = [0, 1].map(|at| Client::read(&cluster, at));
        for (who, at) in order {
            clients[who].edit(&mut cluster, at, &splices[who..=who]).unwrap();
        }
        assert_eq!(merged(&mut cluster), expected, "{order:?}");
    }
}

#[test]
fn a_deletion_spares_what_others_insert_and_counts_once() {
    check_race("abcdef", splice(1, 4, ""), splice(3, 0, "X"), "aXf");
    check_race("abcdef", splice(1, 3, ""), splice(2, 3, ""), "af");
    check_race("ab", splice(0, 2, ""), splice(2, 0, "c"), "c");
}

#[test]
fn what_is_inserted_beside_a_replaced_range_stays_on_its_side() {
    check_race("hello world", splice(6, 5, "there"), splice(11, 0, "!"), "hello there!");
    check_race("hello world", splice(6, 5, "there"), splice(6, 0, "you "), "hello you there");
    check_race("hello world", splice(0, 5, "bye"), splice(5, 0, ","), "bye, world");
    check_race("hello world", splice(0, 5, "bye"), splice(0, 0, "oh "), "oh bye world");
}

#[test]
fn a_context_waits_for_its_characters_and_outlives_the_key() {
    let mut cluster = Cluster::new(2);
    edit(&mut cluster, 0, &[splice(0, 0, "abcdefgh")]).unwrap();
    let (mut client, splices) = (Client::read(&cluster, 0), [splice(1, 1, "X")]);
    assert_eq!(client.edit(&mut cluster, 1, &splices), Err(TextError::ContextAhead.into()));
    cluster.send(0, 1);
    client.edit(&mut cluster, 1, &splices).unwrap();
    assert_eq!(get(&cluster, 1), "aXcdefgh");
    cluster.run(1, |v, d| key::delete(v, d)).unwrap();
    client.edit(&mut cluster, 1, &[splice(7, 0, "2"), splice(0, 1, "1")]).unwrap();
    assert_eq!(merged(&mut cluster), "12");
}

#[test]
fn a_character_that_was_minted_again_is_found_and_deleted_whole() {
    let mut cluster = with_text(2, "abc");
    let mut client = Client::read(&cluster, 0);
    cluster.remint(1, 1);
    assert_eq!(merged(&mut cluster), "abc");
    client.edit(&mut cluster, 0, &[splice(1, 1, "")]).unwrap();
    assert_eq!(merged(&mut cluster), "ac");
}

#[test]
fn deleted_characters_leave_nothing() {
    let mut cluster = with_text(2, "abc");
    edit(&mut cluster, 1, &[splice(3, 0, "def"), splice(0, 6, "")]).unwrap();
    assert_eq!(merged(&mut cluster), "");
    assert_eq!(cluster.replicas[0].cells, BTreeMap::new());
    assert_eq!(cluster.minted.len(), 6, "what one edit inserts and deletes is never written");
}

#[test]
fn repeated_replacements_do_not_reach_the_limit_of_positions() {
    let mut cluster = with_text(1, "[some words]");
    for _ in 0..2_000 {
        edit(&mut cluster, 0, &[splice(1, 10, "more words")]).unwrap();
    }
    assert!(cluster.replicas[0].cells.keys().all(|column| column.len() < 300));
}

#[test]
fn a_passage_with_too_long_positions_can_be_written_again() {
    let mut cluster = with_text(1, "[]");
    let mut length = 2;
    let error = loop {
        match edit(&mut cluster, 0, &[splice(length / 2, 0, "x")]) {
            Ok(longer) => length = longer as usize,
            Err(error) => break error,
        }
    };
    assert_eq!(error, TextError::PositionTooLong.into());
    edit(&mut cluster, 0, &[splice(1, length - 2, &"x".repeat(length - 2))]).unwrap();
    assert_eq!(edit(&mut cluster, 0, &[splice(length / 2, 0, "x")]), Ok(length as u64 + 1));
}

#[test]
fn invalid_edits_are_refused() {
    let mut cluster = with_text(1, "abc");
    let mut check = |splices: &[Splice], expected: TextError| {
        assert_eq!(edit(&mut cluster, 0, splices), Err(expected.into()));
    };
    check(&[splice(4, 0, "x")], TextError::OutOfRange { length: 3 });
    check(&[splice(0, 1, ""), splice(1, 2, "")], TextError::OutOfRange { length: 2 });
    check(&[splice(1, usize::MAX, "")], TextError::OutOfRange { length: 3 });
    check(&[splice(0, 0, &"x".repeat(LENGTH_MAX - 2))], TextError::TooLong);
    check(&vec![splice(0, 0, ""); SPLICES_COUNT_MAX + 1], TextError::TooManySplices);
}

#[test]
fn a_text_that_merged_beyond_the_limit_can_be_changed_but_not_grown() {
    let mut cluster = Cluster::new(2);
    edit(&mut cluster, 0, &[splice(0, 0, &"x".repeat(LENGTH_MAX))]).unwrap();
    edit(&mut cluster, 1, &[splice(0, 0, "ab")]).unwrap();
    cluster.send(1, 0);
    assert_eq!(edit(&mut cluster, 0, &[splice(0, 0, "y")]), Err(TextError::TooLong.into()));
    assert_eq!(edit(&mut cluster, 0, &[splice(0, 2, "y")]), Ok(LENGTH_MAX as u64 + 1));
    assert!(Client::read(&cluster, 0).context.len() < 40, "runs keep the context small");
}

#[test]
fn a_revision_cannot_claim_more_characters_than_its_limit() {
    let run = |length: usize| {
        let mut bytes = vec![2];
        codec::put_varint(&mut bytes, 2 * length as u64 - 1);
        Revision::decode(&[&bytes[..], &[0; 9], &[2]].concat()).map(|run| run.dots().len())
    };
    assert_eq!(run(Revision::LENGTH_MAX), Ok(Revision::LENGTH_MAX));
    assert_eq!(run(Revision::LENGTH_MAX + 1), Err(codec::DecodeError::Limit("characters")));
}
