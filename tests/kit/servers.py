"""Shared by the Python scripts: starts servers, queries them and runs load against them."""

import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
STARLING = os.environ.get("STARLING", str(ROOT / "target/release/starling"))
TICKS = os.sysconf("SC_CLK_TCK")
CONNECTIONS = 50
# All data stays in memory, as the compared servers require.
MEMORY_MAX = 8 << 30
TIMEOUT_SECONDS = 30
INSERTS_AT_ONCE = 10_000


class Figures(NamedTuple):
    """The results of one benchmark round."""

    per_second: float
    p50_ms: float
    p99_ms: float
    cpu_us: float


class Server:
    """A server or cluster, as a context manager."""

    def __init__(self, folder):
        self.folder = tempfile.mkdtemp(dir=folder)
        self.processes = []
        self.commands = []
        self.ports = []

    def __exit__(self, *_):
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)

    def start(self, command):
        self.commands.append(command)
        self.processes.append(self.run(len(self.processes)))

    def run(self, at):
        log = open(f"{self.folder}/log{at}", "ab")
        return subprocess.Popen(self.commands[at], stdout=log, stderr=log)

    def kill(self, at):
        """Kills a process."""
        self.processes[at].kill()
        self.processes[at].wait()

    def restart(self, at):
        self.processes[at] = self.run(at)

    def wait_for_all(self):
        end = time.time() + TIMEOUT_SECONDS
        for port in self.ports:
            while ask(port, "PING") is None:
                assert time.time() < end, f"no server at port {port}"
                time.sleep(0.05)

    def cpu_seconds(self):
        """User and system time of all processes."""
        fields = [stat(process) for process in self.processes]
        return sum(int(value) for one in fields for value in one[11:13]) / TICKS

    def resident_bytes(self):
        pages = (open(f"/proc/{one.pid}/statm").read().split()[1] for one in self.processes)
        return sum(int(count) for count in pages) * os.sysconf("SC_PAGE_SIZE")


class Starling(Server):
    """A Starling cluster in which every node holds all data."""

    def __init__(self, binary, folder, node_count, flush, **settings):
        super().__init__(folder)
        self.binary, self.node_count = binary, node_count
        self.settings = {"flush": flush, "store_memory_max": MEMORY_MAX, **settings}

    def __enter__(self):
        ports = free_ports(2 * self.node_count)
        self.ports, peers = ports[::2], ports[1::2]
        members = ";".join(
            f"{at + 1},dc1,r{at + 1},127.0.0.1:{self.ports[at]},127.0.0.1:{peers[at]}"
            for at in range(self.node_count)
        )
        for at in range(self.node_count):
            command = [self.binary, "serve", "--node-id", str(at + 1), "--members", members]
            command += ["--data-directory", f"{self.folder}/{at + 1}"]
            for name, value in self.settings.items():
                command += ["--" + name.replace("_", "-"), str(value)]
            self.start(command)
        self.wait_for_all()
        if self.node_count > 1:
            time.sleep(3)  # the links are up
        return self


class Redis(Server):
    """redis-server or a compatible server, with AOF on. AOF rewriting is off: it takes seconds and
    would distort some rounds but not others."""

    def __init__(self, binary, folder, flush):
        super().__init__(folder)
        self.binary, self.flush = binary, flush

    def __enter__(self):
        self.ports = free_ports(1)
        command = [self.binary, "--port", str(self.ports[0]), "--dir", self.folder, "--save", ""]
        command += ["--appendonly", "yes", "--appendfsync", self.flush]
        self.start([*command, "--auto-aof-rewrite-percentage", "0"])
        self.wait_for_all()
        return self


class Up:
    """A cluster of `starling up`, as a context manager; `ready` has its addresses."""

    def __init__(self, port, *flags):
        self.port, self.folder = port, tempfile.mkdtemp()
        command = [STARLING, "up", "--json", "--port", str(port), "--data", self.folder, *flags]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE)
        self.ready = json.loads(self.process.stdout.readline())

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.send_signal(signal.SIGINT)
        self.process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)


class Client:
    """A connection to a server on this machine. An error reply ends the script."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = self.socket.makefile("rb")

    def call(self, *words):
        self.socket.sendall(encode(words))
        return self.reply()

    def reply(self):
        line = self.reader.readline()
        if line[:1] in (b"+", b":"):
            return line[1:-2]
        if line[:1] == b"$":
            return self.reader.read(int(line[1:]) + 2)[:-2]
        if line[:1] == b"*":
            return [self.reply() for _ in range(int(line[1:]))]
        raise SystemExit(f"unexpected reply: {line!r}")


def stat(process):
    """A process's stat fields after its name, which may contain any character."""
    return open(f"/proc/{process.pid}/stat").read().rsplit(")", 1)[1].split()


def free_ports(count):
    held = [socket.socket() for _ in range(count)]
    for one in held:
        one.bind(("127.0.0.1", 0))
    ports = [one.getsockname()[1] for one in held]
    for one in held:
        one.close()
    return ports


def ask(port, line):
    """Sends an inline command; returns the raw reply, or None if the server is not ready."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=1) as connection:
            connection.sendall(line.encode() + b"\r\n")
            answer = connection.recv(512)
            return None if answer.startswith(b"-LOADING") else answer or None
    except OSError:
        return None


def version(binary):
    if not shutil.which(binary):
        return None
    text = subprocess.run([binary, "--version"], capture_output=True, text=True, check=True).stdout
    return f"{binary} {text.split('v=')[1].split()[0]}"


def closed(server, plan, command):
    """One closed-loop round of redis-benchmark; `plan` is (keys, requests, pipeline)."""
    keys, requests, pipeline = plan
    tool = ["redis-benchmark", "-p", str(server.ports[0]), "-c", str(CONNECTIONS)]
    tool += ["-r", str(keys), "-n", str(requests), "-P", str(pipeline), "--csv", *command]
    before = server.cpu_seconds()
    out = subprocess.run(tool, capture_output=True, text=True, check=True).stdout
    spent = server.cpu_seconds() - before
    fields = [field.strip('"') for field in out.splitlines()[-1].rsplit(",", 7)]
    assert len(fields) == 8, f"not a row of figures: {out}"
    return Figures(float(fields[1]), float(fields[4]), float(fields[6]), spent * 1e6 / requests)


def bench(server, options):
    """One round of `starling bench`, spread over all nodes."""
    found, at = latencies(server.binary, server, options)
    return Figures(found["per_second"], at[0.5], at[0.99], found["server_cpu_us"])


def latencies(starling, server, options, ports=None):
    """The results of `starling bench` for any server, with latency percentiles in ms."""
    addresses = ",".join(f"127.0.0.1:{port}" for port in ports or server.ports)
    tool = [starling, "bench", "--servers", addresses]
    if "--connections" not in options:
        tool += ["--connections", str(CONNECTIONS)]
    done = subprocess.run([*tool, "--json", *options], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    found = json.loads(done.stdout)
    every = next(one for one in found["figures"] if one["what"] == "all")
    assert every["errors"] == 0, every["example"]
    at = {one["part"]: one["us"] / 1000 for one in every["latencies"]}
    return found | every, at


def insert(server, keys, words):
    """Sends one command per key, built by `words`."""
    with socket.create_connection(("127.0.0.1", server.ports[0])) as connection:
        for first in range(0, keys, INSERTS_AT_ONCE):
            missing = min(INSERTS_AT_ONCE, keys - first)
            connection.sendall(b"".join(encode(words(first + at)) for at in range(missing)))
            while missing > 0:
                answer = connection.recv(65536)
                assert answer and b"-" not in answer, answer
                missing -= answer.count(b"\n")


def encode(words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    lengths_and_words = (b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
    return b"*%d\r\n" % len(words) + b"".join(lengths_and_words)
