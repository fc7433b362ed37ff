//! The transcripts against a real `redis-server` 8, when there is one and `STARLING_REDIS=1`.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

use resp::{ParsedReply, Protocol, Replies, Reply, ReplyLimits, ReplyParser};

use crate::client::{Client, escape, words};
use crate::transcript;

/// A server of its own for one test, stopped at its end.
pub(crate) struct Server {
    process: Child,
    port: u16,
}

impl Server {
    /// Starts a server that keeps nothing, on a port that was free a moment ago.
    pub(crate) fn start() -> Self {
        let probe = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = probe.local_addr().expect("it is bound").port();
        drop(probe);
        let mut process = Command::new("redis-server")
            .args(["--bind", "127.0.0.1", "--save", "", "--appendonly", "no"])
            .args(["--enable-debug-command", "yes", "--dir", env!("CARGO_TARGET_TMPDIR")])
            .args(["--dbfilename", &format!("{}-{port}.rdb", std::process::id())])
            .args(["--daemonize", "no", "--port", &port.to_string()])
            // `SORT ... ALPHA` goes by the locale.
            .env("LC_ALL", "C")
            .stdout(Stdio::piped())
            .spawn()
            .expect("redis-server starts");
        let output = BufReader::new(process.stdout.take().expect("it is piped"));
        let is_ready = |line: &String| line.contains("Ready to accept connections");
        let ready = output.lines().map_while(Result::ok).find(is_ready);
        let server = Self { process, port };
        assert!(ready.is_some(), "redis-server ended before it was ready");
        server
    }

    pub(crate) fn connect(&self) -> Connection {
        let socket = TcpStream::connect(("127.0.0.1", self.port)).expect("it listens");
        Connection { socket }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // It is our own child; both fail only when it has ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub(crate) struct Connection {
    socket: TcpStream,
}

impl Connection {
    pub(crate) fn is_redis_8(&mut self) -> bool {
        self.answer("INFO server").contains("redis_version:8.")
    }

    /// Sends all commands at once, and reads their replies.
    pub(crate) fn pipeline<'a>(&mut self, lines: impl Iterator<Item = &'a str>) -> Vec<Reply> {
        let (mut request, mut count) = (Vec::new(), 0);
        for line in lines {
            resp::encode_command(&mut request, words(line));
            count += 1;
        }
        self.socket.write_all(&request).expect("the server reads");
        let (mut replies, mut all) = (Replies::new(ReplyLimits::default()), Vec::new());
        while all.len() < count {
            let size = replies.receive_from(&mut self.socket).expect("the server answers");
            assert!(size > 0, "the server hung up");
            all.extend(std::iter::from_fn(|| replies.take().expect("a valid reply")));
        }
        all
    }

    pub(crate) fn answer(&mut self, line: &str) -> String {
        let mut request = Vec::new();
        resp::encode_command(&mut request, words(line));
        self.socket.write_all(&request).expect("the server reads");
        let mut parser = ReplyParser::new(ReplyLimits::default());
        let (mut buffer, mut parsed_size) = (Vec::new(), 0);
        loop {
            let mut chunk = [0; 65_536];
            let size = self.socket.read(&mut chunk).expect("the server answers");
            assert!(size > 0, "the server hung up on {line}");
            buffer.extend_from_slice(&chunk[..size]);
            match parser.parse(&buffer[parsed_size..]).expect("a valid reply") {
                ParsedReply::Incomplete { consumed, .. } => parsed_size += consumed,
                ParsedReply::Complete { consumed, .. } => {
                    assert_eq!(parsed_size + consumed, buffer.len(), "one reply to {line}");
                    return escape(&buffer);
                }
            }
        }
    }
}

#[expect(clippy::print_stderr, reason = "whoever runs the tests is to know what they skip")]
pub(crate) fn is_wanted() -> bool {
    let is_asked = std::env::var_os("STARLING_REDIS").is_some_and(|value| value == "1");
    let is_there = Command::new("redis-server").arg("--version").output().is_ok();
    if is_asked && !is_there {
        eprintln!("redis-server is not installed: nothing was compared with it");
    }
    is_asked && is_there
}

#[test]
fn the_transcripts_match_real_redis() {
    if !is_wanted() {
        return;
    }
    let server = Server::start();
    if !server.connect().is_redis_8() {
        return;
    }
    let mut found = String::new();
    for (protocol, greeting) in [(Protocol::Resp2, "HELLO 2"), (Protocol::Resp3, "HELLO 3")] {
        for (name, text) in transcript::ALL {
            let mut connection = server.connect();
            connection.answer("FLUSHALL");
            connection.answer(greeting);
            let exchanges = transcript::read(text, protocol);
            found += &transcript::differences(name, &exchanges, |it| {
                let answered = connection.answer(it.command);
                if it.is_of_redis { answered } else { it.expected.into() }
            });
        }
    }
    assert!(found.is_empty(), "Redis answers otherwise:\n{found}");
}

/// Every Redis command is implemented or listed as unsupported.
#[test]
fn every_command_of_redis_is_known() {
    if !is_wanted() {
        return;
    }
    let listed = Server::start().connect().answer("COMMAND LIST");
    // Names alternate with their sizes; container subcommands are not checked.
    let names = listed.split("\\r\\n").filter(|one| one.starts_with(char::is_lowercase));
    let mut client = Client::new();
    let (mut count, mut absent) = (0, 0);
    for name in names.filter(|name| !name.contains('|')) {
        if client.local(&format!("COMMAND INFO {name}")) == "*1\\r\\n$-1\\r\\n" {
            let refused = client.local(name);
            assert!(refused.contains("Redis has it"), "{name}: {refused}");
            absent += 1;
        }
        count += 1;
    }
    assert!(count > 200, "COMMAND LIST was read wrongly");
    assert!(absent > 10, "COMMAND INFO was read wrongly");
}

/// An ACL file must allow the same commands here as there.
#[test]
fn commands_are_in_the_categories_that_redis_has_them_in() {
    if !is_wanted() {
        return;
    }
    let server = Server::start();
    let (mut real, mut client) = (server.connect(), Client::new());
    if !real.is_redis_8() {
        return;
    }
    let names = |reply: String| -> BTreeSet<String> {
        let words = reply.split("\\r\\n").filter(|one| one.starts_with(char::is_lowercase));
        words.map(str::to_owned).collect()
    };
    // Every command that can run is fast or slow; a container is neither here.
    let runnable = &names(client.local("ACL CAT fast")) | &names(client.local("ACL CAT slow"));
    let shared = &runnable & &names(real.answer("COMMAND LIST"));
    assert!(shared.len() > 300, "the lists were read wrongly");
    for category in names(real.answer("ACL CAT")) {
        let line = format!("ACL CAT {category}");
        let differing = &names(client.local(&line)) ^ &names(real.answer(&line));
        assert_eq!(&differing & &shared, BTreeSet::new(), "@{category}");
    }
}
