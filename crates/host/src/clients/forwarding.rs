//! A follower sends its clients' plain commands to the primary as they came, and gets the bytes of
//! their replies. The node bundles the *segments* of all connections.
//!
//! ```text
//! segment := header | command...        replies := (size 4 B | reply)...
//! ```
//!
//! The primary runs as much of a segment as it can in place. The rest returns to the connection's
//! input, and becomes ordinary calls, which can wait for a disk, a script or an election.
//!
//! Invariants: while a connection has segments in flight, it starts nothing else. A segment runs
//! only if the one in flight before it has run to its end, at the same process.

use api::{Commands, Outcome};
use causality::Instant;
use codec::{Coded, Reader};
use node::{Bundle, Micros, Node, Outbox};
use redis::{Charge, PlainRules, PlainSettings, Session, Work};
use resp::Writer;
use smallvec::SmallVec;
use storage::{DurableStore, Store};

use super::Clients;
use super::guests::{Header, Origin};
use super::in_place::{BATCH_COUNT, COMMAND_SIZE_MAX, Ran, ReplySink, Runner};
use super::replies::{CHARGE_STEP, Segment, SentCommand};
use super::starting::Incoming;
use super::state::{State, Unparsed};
use crate::shared;

/// The work that one bundle may take, and the bytes of its replies.
const BUNDLE_WORK: u64 = 10 * Work::PHASE;
const REPLIES_SIZE_MAX: usize = 2 * Commands::WEIGHT_MAX;

/// Room for a header.
const HEADER_SIZE_USUAL: usize = 32;

/// Why no further command was added to the segments.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    /// The input has no further command that can be split.
    Input,
    Room,
    /// The next command is not plain, or of another shard.
    Other,
}

impl State {
    /// Forwards the plain commands at the front of the input, and returns their size. `None` if the
    /// connection has nothing in flight, and its commands are to start here.
    pub(super) fn forward(&mut self, input: &[u8], incoming: &Incoming<'_>) -> Option<usize> {
        let Incoming { clients, client, .. } = *incoming;
        let is_forwarding = self.replies.is_forwarding();
        let usable = if input.is_empty() { None } else { self.forwarding_rules(input, incoming) };
        let Some((rules, settings)) = usable else {
            self.unparsed = if input.is_empty() { Unparsed::Nothing } else { Unparsed::Deferred };
            return is_forwarding.then_some(0);
        };
        let mut segments = SmallVec::new();
        let end = self.cut_segments(input, &rules, incoming, &mut segments);
        if !is_forwarding {
            // Another kind of command would have to wait for a round trip. Calls need not.
            if segments.is_empty() || end == End::Other {
                return None;
            }
            client.user.set(client.account.user_tag());
        } else if end == End::Other {
            self.pause_forwarding();
        }
        let origin = Origin {
            client: client.id,
            node: clients.view.borrow().me,
            incarnation: clients.shared.node.borrow().incarnation(),
        };
        let mut rest = input;
        for mut segment in segments {
            let size = segment.commands.iter().map(|one| one.size).sum();
            segment.input = rest.split_off(..size).expect("they were cut from it").to_vec();
            let is_behind = self.replies.is_forwarding();
            let mut bytes = Vec::with_capacity(HEADER_SIZE_USUAL + size);
            let number = self.replies.next_segment();
            Header { origin, number, is_behind, settings }.put(&mut bytes);
            bytes.extend_from_slice(&segment.input);
            let Segment { shard, is_write, weight, .. } = segment;
            let count = segment.commands.len() as u64;
            // Not while they are cut: if none is sent, the slice must be left for their calls.
            clients.work().spend_step(size, count);
            let call = rules.call(Commands { bytes, shard, count, is_write, weight });
            clients.ask_one(client, self.replies.forward(segment), 0, call, *incoming.at);
        }
        self.ran_directly = false;
        self.unparsed = match end {
            _ if rest.is_empty() => Unparsed::Nothing,
            End::Room => Unparsed::NoRoom,
            End::Input | End::Other => Unparsed::Deferred,
        };
        Some(input.len() - rest.len())
    }

    /// `None` if the connection may not send a segment now.
    fn forwarding_rules(
        &mut self,
        input: &[u8],
        incoming: &Incoming<'_>,
    ) -> Option<(PlainRules, PlainSettings)> {
        let is_idle = self.replies.is_settled();
        if self.unbundled_rounds > 0 {
            self.unbundled_rounds -= u8::from(is_idle);
            return None;
        }
        let is_free = is_idle || self.replies.is_forwarding();
        let is_primary = self.ran_directly && incoming.clients.view.borrow().has_one_primary;
        if is_primary || !is_free || self.is_dismissed || !self.may_take() {
            return None;
        }
        let rules = self.session.plain_rules()?;
        let settings = self.session.plain_settings(incoming.now.instant)?;
        let node = incoming.clients.shared.node.borrow();
        let view = incoming.clients.view.borrow();
        let mut commands = Commands::default();
        if !view.has_one_primary {
            let mut args = SmallVec::<&[u8], 16>::new();
            resp::split_command(input, |word| args.push(word))?;
            commands.shard = rules.find(&args)?.scope(&view);
        }
        node.may_bundle(&rules.call(commands)).then_some((rules, settings))
    }

    /// Groups plain commands into segments. Reads go with a write that follows them, and so share
    /// its receipt: if the primary is lost, they could not be repeated behind that write.
    fn cut_segments(
        &mut self,
        mut input: &[u8],
        rules: &PlainRules,
        &Incoming { clients, now, .. }: &Incoming<'_>,
        segments: &mut SmallVec<Segment, 2>,
    ) -> End {
        let size_max = COMMAND_SIZE_MAX.min(clients.shared.config.request_size_max);
        let reply_size = self.replies.expected_size();
        let view = clients.view.borrow();
        let mut args = SmallVec::<&[u8], 16>::new();
        for _ in 0..self.replies.room_count() {
            args.clear();
            let Some(size) = resp::split_command(input, |word| args.push(word)) else {
                return End::Input;
            };
            let is_small = size <= size_max && reply_size <= Commands::WEIGHT_MAX;
            let Some(command) = rules.find(&args).filter(|_| is_small) else { return End::Other };
            let row = command.row;
            let shard = command.scope(&view);
            let last = segments.last().or_else(|| self.replies.last_segment());
            if last.is_some_and(|last| last.shard != shard)
                || shard.is_some() && command.is_on_each()
            {
                return End::Other;
            }
            if rules.checks_calls()
                && rules.prepare(&mut self.session, &command, &args, now, &view).is_none()
            {
                return End::Other;
            }
            if segments.last().is_none_or(|last| last.weight >= Commands::WEIGHT_MAX) {
                segments.push(Segment::new(shard));
            }
            let last = segments.last_mut().expect("one was added");
            last.is_write |= row.is_write();
            last.commands.push(SentCommand { row, class: rules.class(row), size });
            last.weight += size + reply_size;
            input = &input[size..];
        }
        End::Room
    }
}

/// Collects the replies to a segment.
struct ToFollower<'a> {
    replies: &'a mut Vec<u8>,
    size_max: usize,
    /// The rest of a batch has run when the room ends, and must find these replies charged.
    charge: Charge,
}

impl ReplySink for ToFollower<'_> {
    /// An ordinary call takes a longer answer, within its user's window.
    const READ_SIZE_MAX: usize = Commands::WEIGHT_MAX;

    fn has_room(&self) -> bool {
        self.replies.len() < self.size_max
    }

    fn admit(&mut self, _: &mut Outcome) {}

    #[inline]
    fn answer(
        &mut self,
        session: &Session,
        _: &Ran<'_>,
        write: impl FnOnce(&mut Writer<'_>) -> Option<Micros>,
    ) -> Option<Micros> {
        let start = self.replies.len();
        self.replies.extend_from_slice(&[0; size_of::<u32>()]);
        let ended = write(&mut Writer::new(self.replies, session.protocol()));
        let (head, reply) = self.replies[start..].split_first_chunk_mut().expect("it was added");
        *head = u32::try_from(reply.len()).expect("an answer is bounded").to_le_bytes();
        if ended.is_none() {
            self.replies.truncate(start);
        }
        if self.replies.len() >= self.charge.size() + CHARGE_STEP {
            self.charge.set(self.replies.len());
        }
        ended
    }
}

impl Clients {
    /// Runs the commands that a follower has forwarded.
    pub(crate) fn run_bundle(
        &self,
        node: &mut Node<DurableStore>,
        now: Instant,
        bundle: &Bundle,
        out: &mut Outbox,
    ) {
        let guests = &mut *self.guests.borrow_mut();
        guests.forget_old(now);
        let account = self.shared.memory.open_for(bundle.user);
        guests.session.charge_to(account.clone());
        let now = shared::now_of(node, now);
        let view = &*self.view.borrow();
        let mut at = self.shared.platform.steady();
        let slice = self.slice_at(BUNDLE_WORK, at);
        let mut size_max = REPLIES_SIZE_MAX;
        node.run_bundle(bundle, out, |node, segments, index, replies| {
            if index.is_multiple_of(BATCH_COUNT) && index + 1 < segments.len() {
                prefetch_first(node, &segments[index..]);
            }
            let Some((header, input)) = read_segment(segments[index]) else { return };
            if !guests.is_next(&header) {
                marks::hit!(segment_out_of_order);
                return;
            }
            let rules = &guests.session.adopt(header.settings);
            let session = &mut guests.session;
            let sink = ToFollower { replies, size_max, charge: account.charge() };
            let mut runner =
                Runner { clients: self, node, session, rules, view, sink, now, slice, at };
            let has_ended = runner.may_go_on() && runner.run(input, BATCH_COUNT) == input.len();
            at = runner.at;
            drop(runner);
            if has_ended {
                guests.note_ended(&header);
            }
            size_max = size_max.saturating_sub(replies.len());
        });
    }
}

/// Prefetches for the first command of each of the next segments. Without pipelines it is the only.
fn prefetch_first(node: &Node<dyn Store>, segments: &[&[u8]]) {
    node.prefetch_items(segments.iter().take(BATCH_COUNT).filter_map(|segment| {
        let (header, input) = read_segment(segment)?;
        redis::prefetch_target(header.settings.keyspace(), input)
    }));
}

fn read_segment(bytes: &[u8]) -> Option<(Header, &[u8])> {
    let mut reader = Reader::new(bytes);
    Some((Header::read(&mut reader).ok()?, reader.rest()))
}
