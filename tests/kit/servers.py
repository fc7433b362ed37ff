"""Shared by the Python scripts: starts servers, queries them and runs load against them."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
STARLING = os.environ.get("STARLING", str(ROOT / "target/release/starling"))
CONNECTIONS = 50
# All data stays in memory, as the compared servers require.
MEMORY_MAX = 8 << 30
TIMEOUT_SECONDS = 30
INSERTS_AT_ONCE = 10_000
LOG_LINES = 60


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
        # The id that `clock_getcpuclockid` gives on Linux. /proc counts only hundredths.
        return sum(time.clock_gettime(~process.pid << 3 | 2) for process in self.processes)

    def resident_bytes(self):
        pages = (open(f"/proc/{one.pid}/statm").read().split()[1] for one in self.processes)
        return sum(int(count) for count in pages) * os.sysconf("SC_PAGE_SIZE")


class Starling(Server):
    """A Starling cluster. The first nodes are in the first datacenter, and so on."""

    def __init__(self, binary, folder, node_count, flush, datacenter_count=1, **settings):
        super().__init__(folder)
        self.binary, self.node_count = binary, node_count
        self.datacenter_size = node_count // datacenter_count
        self.settings = {"flush": flush, "store_memory_max": MEMORY_MAX, **settings}

    def __enter__(self):
        ports = free_ports(2 * self.node_count)
        self.ports, peers = ports[::2], ports[1::2]
        members = ";".join(
            f"{at + 1},dc{at // self.datacenter_size + 1},r{at + 1},"
            f"127.0.0.1:{self.ports[at]},127.0.0.1:{peers[at]}"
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
            init = [self.binary, "init", "--node", f"127.0.0.1:{self.ports[0]}"]
            done = subprocess.run(init, capture_output=True, text=True)
            assert done.returncode == 0, done.stderr
            time.sleep(3)  # the links are up
        return self


class Redis(Server):
    """redis-server or a compatible server, with AOF on. AOF rewriting is off: it takes seconds and
    would distort some rounds but not others."""

    def __init__(self, binary, folder, flush, replica_count=0):
        super().__init__(folder)
        self.binary, self.flush, self.replica_count = binary, flush, replica_count

    def __enter__(self):
        self.ports = free_ports(1 + self.replica_count)
        for at, port in enumerate(self.ports):
            os.mkdir(f"{self.folder}/{at}")
            command = [self.binary, "--port", str(port), "--dir", f"{self.folder}/{at}"]
            command += ["--save", "", "--appendonly", "yes", "--appendfsync", self.flush]
            command += ["--auto-aof-rewrite-percentage", "0", "--repl-diskless-sync-delay", "0"]
            self.start(command + ["--replicaof", "127.0.0.1", str(self.ports[0])] * (at > 0))
        self.wait_for_all()
        end = time.time() + TIMEOUT_SECONDS
        for port in self.ports[1:]:
            while b"master_link_status:up" not in (ask(port, "INFO replication") or b""):
                assert time.time() < end, f"the replica at port {port} has not synced"
                time.sleep(0.05)
        return self


class Up:
    """A cluster of `starling up`, as a context manager; `ready` has its addresses. A failure
    inside it prints the nodes' logs."""

    def __init__(self, port, *flags):
        self.port, self.folder = port, tempfile.mkdtemp()
        command = [STARLING, "up", "--json", "--port", str(port), "--data", self.folder, *flags]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE)
        self.ready = json.loads(self.process.stdout.readline())

    def order(self, *words):
        """Runs a subcommand of `starling up`, such as `kill 2`."""
        command = [STARLING, "up", *map(str, words), "--data", self.folder]
        subprocess.run(command, check=True, capture_output=True)

    def pid(self, node):
        return int(Path(self.folder, f"n{node}/pid").read_text())

    def get(self, node, path):
        url = f"http://127.0.0.1:{self.port + 999 + node}{path}"
        with urllib.request.urlopen(url, timeout=10) as response:
            return response.read().decode()

    def wait_until_ready(self, node, seconds=60):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            try:
                return self.get(node, "/health/ready")
            except OSError:
                time.sleep(0.01)
        sys.exit(f"node {node} is not ready after {seconds} s")

    def figures(self, node, names):
        """A node's resident memory, and the metrics in `names`, each summed over its labels."""
        text = self.get(node, "/metrics")
        lines = [line.rsplit(" ", 1) for line in text.splitlines() if line and line[0] != "#"]
        found = {
            name: sum(float(value) for key, value in lines if key.split("{")[0] == metric)
            for name, metric in names.items()
        }
        pages = Path(f"/proc/{self.pid(node)}/statm").read_text().split()[1]
        return found | {"resident": int(pages) * os.sysconf("SC_PAGE_SIZE")}

    def primary(self):
        """The number of the node that the first Sentinel names."""
        sentinel = Client(int(self.ready["sentinel"][0].rpartition(":")[2]))
        _, port = sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
        return int(port) - self.port + 1

    def __enter__(self):
        return self

    def __exit__(self, _, error, __):
        self.process.send_signal(signal.SIGINT)
        self.process.wait()
        if error is not None and getattr(error, "code", 1):
            for log in sorted(Path(self.folder).glob("*/log")):
                lines = log.read_text(errors="replace").splitlines()[-LOG_LINES:]
                print(f"{log.parent.name}/log ends:", *lines, sep="\n", file=sys.stderr)
        shutil.rmtree(self.folder, ignore_errors=True)


class Client:
    """A connection to a server on this machine. An error reply ends the script."""

    def __init__(self, port, host="127.0.0.1"):
        self.socket = socket.create_connection((host, port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = self.socket.makefile("rb")

    def call(self, *words):
        self.socket.sendall(encode(words))
        return self.reply()

    def pipeline(self, commands):
        self.socket.sendall(b"".join(map(encode, commands)))
        return [self.reply() for _ in commands]

    def reply(self):
        line = self.reader.readline()
        if line[:1] in (b"+", b":"):
            return line[1:-2]
        if line in (b"$-1\r\n", b"*-1\r\n"):
            return None
        if line[:1] == b"$":
            return self.reader.read(int(line[1:]) + 2)[:-2]
        if line[:1] == b"*":
            return [self.reply() for _ in range(int(line[1:]))]
        raise SystemExit(f"unexpected reply: {line!r}")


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
    text = subprocess.run([binary, "--version"], capture_output=True, text=True, check=True).stdout
    return text.split("v=")[1].split()[0]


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


def insert(servers, keys, words):
    """Sends each server one command per key, built by `words`."""
    with ExitStack() as stack:
        addresses = [("127.0.0.1", server.ports[0]) for server in servers]
        connections = [stack.enter_context(socket.create_connection(one)) for one in addresses]
        for first in range(0, keys, INSERTS_AT_ONCE):
            count = min(INSERTS_AT_ONCE, keys - first)
            commands = b"".join(encode(words(first + at)) for at in range(count))
            for connection in connections:
                connection.sendall(commands)
                missing = count
                while missing > 0:
                    answer = connection.recv(65536)
                    assert answer and b"-" not in answer, answer
                    missing -= answer.count(b"\n")


def encode(words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    lengths_and_words = (b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
    return b"*%d\r\n" % len(words) + b"".join(lengths_and_words)
