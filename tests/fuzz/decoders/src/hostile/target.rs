//! One node and one connection in this process, driven as the server drives them, and held to what
//! a client may cost.

use std::rc::Rc;

use api::{Call, Operation, Outcome};
use causality::{ContextKey, Instant, Millis, NodeId};
use cells::types::string::STRING_SIZE_MAX;
use node::{Clocks, Config, CoordinationConfig, Event, MemberConfig, Node, Outbox, RequestId};
use peak_alloc::PeakAlloc;
use redis::{
    Account, Blocked, ClientHub, ClientId, ClusterView, Execution, Guard, MemoryBudget,
    MemoryLimits, Now, Session, Share, Step, User, Users, Work, World,
};
use resp::Writer;
use storage::MemoryStore;

/// A command.
pub type Words = Vec<Vec<u8>>;

const NOW: Millis = Millis(1_700_000_000_000);
const ME: NodeId = NodeId(1);
const CLIENT: ClientId = ClientId(1);

pub(super) const RULES: &str =
    "on nopass ~k* &* +@all -@admin -@dangerous +keys +sort +restore +info";
/// The value of the key `secret`, which the user may not read.
const SECRET: &str = "another user's value";

const CLIENT_SIZE_MAX: usize = 32 << 20;
/// The most memory that one command may take while it runs, beyond what it leaves in the store:
/// an answer of the largest size, as an outcome and as a reply that grows by doubling.
const COMMAND_SIZE_MAX: usize = 4 * api::ANSWER_SIZE_MAX;
/// The memory that may be kept for a connection, or in the log of denials, without being charged.
const UNCHARGED_SIZE_MAX: usize = 1 << 20;

/// The work after which a transaction yields, and the most that may be done without yielding. A
/// single call is not divided, and may copy an answer of the largest size.
const SLICE_WORK: u64 = 50 * Work::PHASE;
const TURN_WORK_MAX: u64 = 4 * SLICE_WORK;
/// Each round of calls is a round trip to the primary. A scan takes one for each page.
/// `EXEC` may take so many for each command that it runs.
const ROUNDS_COUNT_MAX: usize = 2_000;
/// After so many turns a transaction has reached its time limit.
const TURNS_COUNT_MAX: usize = 4;

/// The node under attack. Every method panics if the client has cost too much memory or work, or
/// has seen what is another's.
pub struct Target {
    node: Node<MemoryStore>,
    hub: Rc<ClientHub>,
    guard: Rc<Guard>,
    view: ClusterView,
    session: Session,
    account: Account,
    blocked: Option<Blocked>,
    /// How many commands the open transaction has.
    queued_count: usize,
    slice: Share,
    /// The work that was done when the current turn began.
    turn_start: u64,
}

impl Target {
    /// Starts a node that has one key of another user, and logs in.
    #[must_use]
    pub fn start() -> Self {
        let limits = MemoryLimits { client: CLIENT_SIZE_MAX, all: 2 * CLIENT_SIZE_MAX };
        let hub = Rc::new(ClientHub::new(Rc::default(), Rc::new(MemoryBudget::new(limits))));
        let user = User::parse(RULES).expect("the rules are valid");
        let guard = Rc::new(Guard::new(Users::new([("few".into(), user)], User::unrestricted())));
        let session = Session::new(CLIENT, "client".into(), "node".into(), Instant(NOW.0));
        let mut session = session.guarded(Rc::clone(&guard), None);
        session.enter(Rc::clone(&hub));
        let account = hub.memory.open(0, || {});
        session.charge_to(account.clone());
        let (node, view) = lone_node();
        let (blocked, slice) = (None, Share::default());
        let mut target = Self {
            node,
            hub,
            guard,
            view,
            session,
            account,
            blocked,
            queued_count: 0,
            slice,
            turn_start: 0,
        };
        target.send(&["SET", "secret", SECRET].map(Vec::from).into());
        target.send_line("AUTH few x");
        // Only in this protocol may a subscriber go on with other commands.
        target.send_line("HELLO 3");
        target
    }

    /// Sends a command of short words.
    pub fn send_line(&mut self, line: &str) -> Vec<u8> {
        self.send(&line.split(' ').map(Vec::from).collect())
    }

    /// Sends a command and returns its reply. One that blocks stays blocked until the next is sent.
    pub fn send(&mut self, words: &Words) -> Vec<u8> {
        let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let name =
            || args.iter().take(6).map(|arg| arg[..arg.len().min(60)].escape_ascii().to_string());
        self.blocked = None;
        self.hub.stop_waiting(CLIENT);
        PeakAlloc.reset_peak_usage();
        let before = PeakAlloc.current_usage();
        let reply = self.run(&args);
        match &reply[..] {
            b"+QUEUED\r\n" => self.queued_count += 1,
            _ if args[0] == b"EXEC" => self.queued_count = 0,
            _ => {}
        }
        let taken = PeakAlloc.peak_usage().saturating_sub(before);
        assert!(taken <= COMMAND_SIZE_MAX, "{:?} took {taken} bytes", Vec::from_iter(name()));
        assert!(
            memchr::memmem::find(&reply, SECRET.as_bytes()).is_none(),
            "{:?}",
            Vec::from_iter(name())
        );
        reply
    }

    /// Disconnects, and checks that all that was kept for the connection had been charged to it.
    pub fn leave(self) {
        let Self { mut session, blocked, account, guard, hub, .. } = self;
        let (charged, before) = (account.size(), PeakAlloc.current_usage());
        assert!(charged <= CLIENT_SIZE_MAX);
        session.leave();
        drop((session, blocked));
        let kept = before.saturating_sub(PeakAlloc.current_usage());
        assert!(kept <= charged + UNCHARGED_SIZE_MAX, "{kept} bytes were kept, {charged} charged");
        assert_eq!((account.size(), hub.memory.size()), (0, 0));
        let before = PeakAlloc.current_usage();
        drop(guard);
        let logged = before.saturating_sub(PeakAlloc.current_usage());
        assert!(logged <= UNCHARGED_SIZE_MAX, "denials have kept {logged} bytes");
    }

    fn run(&mut self, args: &[&[u8]]) -> Vec<u8> {
        let mut reply = Vec::new();
        let writer = &mut Writer::new(&mut reply, self.session.protocol());
        let mut step = redis::begin(&mut self.session, args, Now::at(NOW), &self.view, writer);
        let mut rounds_count = 0;
        while let Step::Calls { calls, pending } = step {
            rounds_count += usize::from(!calls.is_empty());
            assert!(
                rounds_count <= ROUNDS_COUNT_MAX * self.queued_count.max(1),
                "{} goes on",
                args[0].escape_ascii()
            );
            self.end_turn();
            let mut size = 0;
            let outcomes = calls.into_iter().map(|call| {
                let is_string = matches!(call.operation, Operation::Get | Operation::String(_));
                let before = PeakAlloc.current_usage();
                let outcome = self.execute(call);
                size += outcome.size();
                let is_kept = size <= CLIENT_SIZE_MAX
                    || !pending.is_last_round() && size <= api::ANSWER_SIZE_MAX;
                // A bitmap is short to make, so its zeros must take nothing until they are charged.
                let taken = PeakAlloc.current_usage().saturating_sub(before);
                assert!(
                    is_kept || !is_string || taken <= 2 * STRING_SIZE_MAX,
                    "an answer took {taken} bytes before it was charged"
                );
                if is_kept { outcome } else { Outcome::Failed(api::CallError::AnswerNotKept) }
            });
            let outcomes: Vec<Outcome> = outcomes.collect();
            step = redis::finish(pending, &outcomes, writer);
        }
        if let Step::Wait(blocked) = step {
            self.hub.wait(CLIENT, blocked.keys(), blocked.since());
            self.blocked = Some(blocked);
        }
        self.end_turn();
        while self.hub.has_undelivered() {
            self.end_turn();
        }
        reply
    }

    fn end_turn(&mut self) {
        let spent = self.hub.work.spent() - self.turn_start;
        assert!(spent <= TURN_WORK_MAX, "a turn did {spent} units of work");
        self.turn_start = self.hub.work.spent();
        self.slice = self.hub.work.share(SLICE_WORK);
        self.hub.begin_turn();
        self.hub.take_actions();
    }

    fn execute(&mut self, call: Call) -> Outcome {
        let (request, now, mut out) = (RequestId(1), Instant(NOW.0), Outbox::default());
        self.node.handle(now, Event::Called { request, call }, &mut out);
        for command in std::mem::take(&mut out.commands) {
            let mut run = Execution::read(&command.command, (&self.hub, &self.guard), Now::at(NOW));
            let view = self.view.clone();
            let reply = (0..).find_map(|turn| {
                if turn >= TURNS_COUNT_MAX {
                    self.node.abort_transaction(api::CallError::TimeLimit, &mut out);
                    run.abandon(Now::at(NOW), &view, self);
                    return Some(Vec::new());
                }
                let reply = run.resume(Now::at(NOW), &view, self);
                run.take_published().into_iter().for_each(|it| _ = self.hub.publish(it));
                self.end_turn();
                reply
            });
            self.node.finish_transaction(now, command, reply.unwrap_or_default(), &mut out);
        }
        out.replies.pop().expect("a single node answers at once").outcome
    }
}

impl World for Target {
    fn call(&mut self, call: Call) -> Outcome {
        let before = self.node.elements_count();
        let outcome = self.node.run_in_transaction(Instant(NOW.0), &call);
        self.hub.work.spend_step(outcome.size(), self.node.elements_count() - before);
        outcome
    }

    fn should_yield(&mut self) -> bool {
        let is_over = self.hub.work.has_used(self.slice);
        if is_over {
            self.slice = self.hub.work.share(SLICE_WORK);
        }
        is_over
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

fn lone_node() -> (Node<MemoryStore>, ClusterView) {
    let coordination =
        CoordinationConfig { command_elements_max: 30_000, ..CoordinationConfig::default() };
    let view = ClusterView {
        me: ME,
        process: 1,
        incarnation: causality::Incarnation(1),
        started: Instant(0),
        nodes: Vec::new(),
        shard_count: 4,
        ranges: Vec::new(),
        has_one_primary: true,
        has_one_datacenter: true,
        command_elements_max: coordination.command_elements_max,
    };
    let member = MemberConfig { id: ME, datacenter: "d".into(), rack: "r".into() };
    let config = Config {
        shard_count: view.shard_count,
        coordination,
        ..Config::new(&member, ContextKey::new([1; 16]))
    };
    let started = NOW.minus(5_000);
    let mut node =
        Node::open(config, MemoryStore::rewindable(), Clocks::at(started)).expect("it is empty");
    // It looks for other nodes first.
    for now in (started.0..=NOW.0).step_by(250) {
        node.handle(Instant(now), Event::Woken, &mut Outbox::default());
    }
    (node, view)
}
