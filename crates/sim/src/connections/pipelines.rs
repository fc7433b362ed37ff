//! A client with keys of its own gets the replies that one Redis would give, in order: in pipelines
//! that arrive in pieces, in transactions and scripts, over HTTP, and after a crash.

use std::collections::VecDeque;

use causality::Millis;
use fastrand::Rng;
use host::Host;

use super::Checked;
use super::connection::{Connection, encode, show};
use super::model::{Exchange, Model};
use crate::setup::Setup;
use crate::world::{Due, World};

const PROMISE: &str = "replies of one connection";

pub(super) struct Writer {
    client: u32,
    /// Whether its keys need a hash tag to have one primary.
    has_tag: bool,
    model: Model,
    /// The models of its earlier keys, of which all writes are known.
    earlier: Vec<Model>,
    /// How often it has taken new keys.
    generation: u32,
    redis: Option<Connection>,
    /// The connection of an HTTP request, which is the only open request then.
    http: Option<Connection>,
    /// The requests that are not answered, and since when.
    open: VecDeque<Exchange>,
    since: Millis,
    /// The end of a pipeline, which follows at the next step.
    unsent: Vec<u8>,
    /// The machine that loses power as soon as it has answered.
    doomed: Option<usize>,
    pub(super) begun_count: usize,
    pub(super) done_count: usize,
}

impl Writer {
    pub(super) fn new(client: u32, setup: &Setup) -> Self {
        let mut writer = Self {
            client,
            has_tag: !setup.has_one_primary(),
            model: Model::default(),
            earlier: Vec::new(),
            generation: 0,
            redis: None,
            http: None,
            open: VecDeque::new(),
            since: Millis(0),
            unsent: Vec::new(),
            doomed: None,
            begun_count: 0,
            done_count: 0,
        };
        writer.take_new_keys();
        writer
    }

    /// Sends the next pipeline or HTTP request, if the last is answered.
    pub(super) fn step(&mut self, world: &mut World<'_>, rng: &mut Rng) {
        if !self.open.is_empty() {
            return self.send_rest(world);
        }
        if rng.u8(..20) == 0 {
            let known = self.take_new_keys();
            self.earlier.push(known);
        }
        let at = world.any_of(self.client as usize / 4, rng);
        self.since = world.now;
        if self.model.database == 0 && rng.u8(..8) == 0 {
            return self.request(world, at, rng);
        }
        if self.redis.is_none() || rng.u8(..20) == 0 {
            self.redis.take().into_iter().for_each(|old| world.hang_up(old));
            (self.redis, self.model.database) = (world.connect_to(at, Host::accept_redis), 0);
        }
        let Some(connection) = &self.redis else { return };
        let count = if rng.bool() { 1 } else { rng.u8(2..12) };
        self.open.extend((0..count).flat_map(|_| self.model.draw(rng)));
        self.begun_count += 1;
        let may_crash = world.setup.has_faults() && world.setup.faults.contains(&"crash");
        // A lone `SET` is the likeliest to be answered too early.
        let odds = if self.open.len() == 1 && self.open[0].0.starts_with("SET") { 3 } else { 100 };
        self.doomed = (may_crash && rng.u8(..odds) == 0).then_some(connection.at);
        let lines: Vec<&String> = self.open.iter().map(|(line, _)| line).collect();
        world.log(connection.at, || format!("<- client {}: {lines:?}", self.client));
        let mut bytes = encode(&lines);
        if rng.u8(..4) == 0 {
            self.unsent = bytes.split_off(rng.usize(..bytes.len()));
        }
        world.send_bytes(connection, &bytes);
    }

    pub(super) fn send_rest(&mut self, world: &mut World<'_>) {
        if let Some(connection) = self.redis.as_ref().filter(|_| !self.unsent.is_empty()) {
            world.send_bytes(connection, &std::mem::take(&mut self.unsent));
        }
    }

    /// Reads or writes a string over HTTP.
    fn request(&mut self, world: &mut World<'_>, at: usize, rng: &mut Rng) {
        let Some(connection) = world.connect_to(at, Host::accept_http) else { return };
        let (key, value) = (self.model.key('s', rng), rng.u16(..).to_string());
        let (method, body, line) = match rng.bool() {
            true => ("PUT", value.as_str(), format!("SET {key} {value}")),
            false => ("GET", "", format!("GET {key}")),
        };
        let path =
            format!("/v1/keyspaces/db0/keys/{}", key.replace('{', "%7B").replace('}', "%7D"));
        let head =
            format!("Host: localhost\r\nConnection: close\r\nContent-Length: {}", body.len());
        world.log(at, || format!("<- client {}: {method} {path} {body}", self.client));
        let request = format!("{method} {path} HTTP/1.1\r\n{head}\r\n\r\n{body}");
        world.send_bytes(&connection, request.as_bytes());
        self.open.push_back((format!("{method} {key}"), self.model.run(&line)));
        (self.http, self.begun_count) = (Some(connection), self.begun_count + 1);
    }

    pub(super) fn read(&mut self, world: &mut World<'_>, at: usize) -> Checked {
        if let Some(http) = self.http.as_mut().filter(|one| one.at == at)
            && let Some(response) = http.response()
        {
            self.http = None;
            let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
            let is_write = self.open[0].0.starts_with("PUT");
            let reply = match head.split(' ').nth(1) {
                Some("200" | "201" | "204") if is_write => "OK".into(),
                Some("200") => body.into(),
                Some("404") => "nil".into(),
                _ => format!("-HTTP {response}"),
            };
            self.compare(world, &reply)?;
        }
        while let Some(redis) = self.redis.as_mut().filter(|one| one.at == at) {
            match redis.reply() {
                Some(reply) => self.compare(world, &show(&reply))?,
                None if !redis.is_closed() => break,
                None if self.open.is_empty() || self.http.is_some() => self.redis = None,
                None => self.compare(world, "-CLOSED by the node")?,
            }
        }
        Ok(())
    }

    fn compare(&mut self, world: &mut World<'_>, reply: &str) -> Checked {
        let Some((line, expected)) = self.open.pop_front() else {
            return Err((PROMISE, format!("client {} got `{reply}` unasked", self.client)));
        };
        let is_right = reply == expected || expected == "*" && reply.parse::<u8>().is_ok();
        // `WATCH` may take a failover for a write.
        let has_failed = reply.split([' ', '[']).any(is_error) || line == "EXEC" && reply == "nil";
        let is_excused = world.may_be_unordered(self.since) || has_failed && !is_right;
        if is_excused && world.setup.has_faults() {
            // Any of its writes may have taken effect, or may do so later.
            self.take_new_keys();
            (self.open, self.unsent, self.http) = Default::default();
            self.redis.take().into_iter().for_each(|old| world.hang_up(old));
        } else if !is_right {
            let text = format!("client {}: `{line}` gave `{reply}`, not `{expected}`", self.client);
            return Err((PROMISE, text));
        } else if self.open.is_empty() {
            self.done_count += 1;
            self.doomed.take().inspect(|at| world.after(0, Due::PowerCut(*at)));
        }
        Ok(())
    }

    /// Returns the model of the keys so far.
    fn take_new_keys(&mut self) -> Model {
        self.generation += 1;
        let name = format!("c{}.{}", self.client, self.generation);
        let mut model =
            Model::new(if self.has_tag { format!("{{{name}}}:") } else { format!("{name}:") });
        model.database = self.model.database;
        std::mem::replace(&mut self.model, model)
    }

    /// The models of which all events are known.
    pub(super) fn events(&self) -> impl Iterator<Item = &Model> {
        self.earlier.iter().chain([&self.model])
    }

    pub(super) fn check_answered(&self) -> Checked {
        match self.open.front() {
            Some((line, _)) => {
                Err((PROMISE, format!("client {}: no reply to `{line}`", self.client)))
            }
            None => Ok(()),
        }
    }
}

/// Whether a word of a reply begins an error, and is not a negative number.
fn is_error(word: &str) -> bool {
    word.strip_prefix('-').is_some_and(|rest| rest.starts_with(char::is_alphabetic))
}
