//! A simulated process: the production host, with a platform, files and links that are not real.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use api::Call;
use causality::{Incarnation, NodeId};
use host::platform::Platform as _;
use host::platform::{Directory, LinkState, Links};
use host::simulated::SimPlatform;
use host::{Config, Host, HostError, Inbox};
use node::{Clocks, Event, MemberStatus, OpenError, Reply, RequestId, SavedTime};
use storage::DurableStore;
use wire::Message;

/// A running host. Dropping it is a crash.
pub(crate) struct Process {
    pub(crate) host: Rc<Host>,
    pub(crate) platform: Rc<SimPlatform>,
    inbox: Rc<Inbox>,
    outside: Rc<Outside>,
}

/// What a process has done since it was last asked.
#[derive(Default)]
pub(crate) struct Output {
    pub(crate) sends: Vec<(NodeId, Message)>,
    pub(crate) resets: Vec<NodeId>,
    pub(crate) replies: Vec<Reply>,
    /// How many events the node has handled.
    pub(crate) events_count: u64,
    /// The work that the process has counted.
    pub(crate) work_spent: u64,
    /// Whether it was asked to stop, and is ready to close its store.
    pub(crate) has_drained: bool,
    /// Why the process has ended.
    pub(crate) failure: Option<HostError>,
}

/// The small files of a data directory.
#[derive(Clone, Default)]
pub(crate) struct Files {
    /// 0 when the directory is empty.
    pub(crate) incarnation: Cell<u32>,
    /// The last incarnation that has passed the startup check.
    pub(crate) checked: Cell<Option<Incarnation>>,
    /// The cluster time saved by the last process; invalid after a reboot.
    pub(crate) saved_time: Cell<Option<SavedTime>>,
    texts: RefCell<BTreeMap<String, String>>,
}

impl Files {
    /// The size of the node's copies of the users.
    #[cfg(test)]
    pub(crate) fn users_size(&self) -> usize {
        let texts = self.texts.borrow();
        texts.iter().filter(|(name, _)| name.starts_with("users")).map(|(_, text)| text.len()).sum()
    }

    /// Whether the store has all versions of users that the node was told.
    #[cfg(test)]
    pub(crate) fn holds_no_users(&self) -> bool {
        self.texts.borrow().get("users-held").is_none_or(|text| text.lines().count() == 1)
    }
}

#[derive(Default)]
struct Outside {
    output: RefCell<Output>,
    is_linked: RefCell<BTreeMap<NodeId, bool>>,
    has_reported_busy: Cell<bool>,
    is_stopping: Cell<bool>,
    is_draining: Cell<bool>,
}

struct SimLinks(Rc<Outside>);

impl Process {
    pub(crate) fn start(
        config: Config,
        store: DurableStore,
        clocks: Clocks,
        platform: Rc<SimPlatform>,
        files: Rc<Files>,
    ) -> Result<Self, OpenError> {
        let (outside, mut inbox) = (Rc::<Outside>::default(), None);
        let world = (Rc::clone(&platform) as _, files as _);
        let host = Rc::new(Host::open(config, store, clocks, world, &mut |made, _| {
            inbox = Some(made);
            Box::new(SimLinks(Rc::clone(&outside)))
        })?);
        let (running, told) = (Rc::clone(&host), Rc::clone(&outside));
        platform.spawn(Box::pin(async move {
            let failure = running.run().await;
            told.output.borrow_mut().failure = Some(failure);
        }));
        let inbox = inbox.expect("the host has asked for its links");
        Ok(Self { host, platform, inbox, outside })
    }

    /// Queues an event for the next turn. The reply to a call comes under its `request`.
    pub(crate) fn push(&self, event: Event) {
        if let Event::LinkUp(peer) | Event::LinkDown(peer) = event {
            self.outside.is_linked.borrow_mut().insert(peer, matches!(event, Event::LinkUp(_)));
        }
        match event {
            Event::Called { request, call } => self.call(request, call),
            event => self.inbox.push(event),
        }
    }

    /// Does what the thread for heartbeats does, while the tasks need not run.
    pub(crate) fn report_busy(&self) -> Output {
        SimLinks(Rc::clone(&self.outside)).report_busy();
        self.outside.output.take()
    }

    /// Runs the tasks until all wait.
    pub(crate) fn run(&self) -> Output {
        let events_before = self.host.events_count();
        let work_before = self.host.work_spent();
        self.platform.run();
        Output {
            events_count: self.host.events_count() - events_before,
            work_spent: self.host.work_spent() - work_before,
            ..self.outside.output.take()
        }
    }

    /// Begins to stop as a server does on SIGTERM.
    pub(crate) fn begin_stop(&self) {
        if self.outside.is_stopping.replace(true) {
            return;
        }
        let host = Rc::clone(&self.host);
        let outside = Rc::clone(&self.outside);
        self.platform.spawn(Box::pin(async move {
            host.hand_over().await;
            outside.is_draining.set(true);
            host.drain().await;
            outside.output.borrow_mut().has_drained = true;
        }));
    }

    /// Whether it takes no new clients.
    pub(crate) fn is_draining(&self) -> bool {
        self.outside.is_draining.get()
    }

    /// Ends the tasks, and closes the store.
    pub(crate) fn close(self) -> Result<(), HostError> {
        let host = Rc::clone(&self.host);
        drop(self);
        Rc::into_inner(host).expect("the tasks that shared it have ended").close()
    }

    fn call(&self, request: RequestId, call: Call) {
        let (reply, outside) = (self.host.call(call), Rc::clone(&self.outside));
        self.platform.spawn(Box::pin(async move {
            let reply = Reply { request, ..reply.await };
            outside.output.borrow_mut().replies.push(reply);
        }));
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.platform.kill();
    }
}

impl Directory for Files {
    fn read(&self, name: &str) -> Option<String> {
        self.texts.borrow().get(name).cloned()
    }

    fn write(&self, name: &str, text: &str) -> io::Result<()> {
        self.texts.borrow_mut().insert(name.into(), text.into());
        Ok(())
    }

    fn save_incarnation(&self, incarnation: Incarnation) -> io::Result<()> {
        self.incarnation.set(incarnation.0);
        Ok(())
    }

    fn save_checked(&self, incarnation: Incarnation) -> io::Result<()> {
        self.checked.set(Some(incarnation));
        Ok(())
    }

    fn save_time(&self, time: SavedTime) -> io::Result<()> {
        self.saved_time.set(Some(time));
        Ok(())
    }
}

impl Links for SimLinks {
    fn send_all(&self, messages: &mut dyn Iterator<Item = (NodeId, Message)>) {
        self.0.output.borrow_mut().sends.extend(messages);
    }

    fn reset(&self, peer: NodeId) {
        self.0.output.borrow_mut().resets.push(peer);
    }

    fn report_busy(&self) {
        self.0.has_reported_busy.set(true);
        let peers = self.0.is_linked.borrow();
        let linked = peers.iter().filter(|(_, is_linked)| **is_linked);
        self.send_all(&mut linked.map(|(peer, _)| (*peer, Message::Busy)));
    }

    fn begin_turn(&self) -> bool {
        self.0.has_reported_busy.take()
    }

    fn follow(&self, _: &[MemberStatus]) {}

    fn set_incarnation(&self, _: Incarnation) {}

    fn state(&self, peer: NodeId) -> LinkState {
        let is_up = self.0.is_linked.borrow().get(&peer) == Some(&true);
        LinkState { is_up, ..LinkState::default() }
    }

    fn lets_nodes_join(&self) -> bool {
        true
    }
}
