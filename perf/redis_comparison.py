"""Compares Starling with Valkey and Redis and writes docs/benchmarks.md: `perf/run redis`.

The servers start empty for each load, and get it in turn (A B C A B C), from the same client on the
same machine. The measure is the processor time of all processes of a server, which depends least on
what else the machine does. No round is discarded. With --quick or --only nothing is written.

The peers are installed with micromamba, and BullMQ with npm, below target/.
"""

import argparse
import os
import platform
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path
from zlib import crc32
from statistics import median

import redis_report as report
import servers
from redis_report import REDIS, US, VALKEY
from servers import ROOT, STARLING

PEERS = {VALKEY: "valkey-server=9.1", REDIS: "redis-server=8.8"}
KEYS_COUNT = 100_000
VALUE_SIZE = 100
# For each mix of `starling bench`, the requests of a round: about a second's worth.
COMMANDS = {
    "get": 400_000,
    "set": 300_000,
    "incr": 300_000,
    "publish": 400_000,
    "lrange": 30_000,
    "zrange": 150_000,
    "hgetall": 100_000,
    "lpush": 200_000,
    "zadd": 150_000,
    "lock": 300_000,
    "setex": 200_000,
    "xadd": 200_000,
    "hset5": 100_000,
    "rpop": 200_000,
    "expire": 200_000,
    "limit": 100_000,
    "mget": 80_000,
}
REPLICATED = "get set incr lpush zadd setex hset5 rpop expire limit mget".split()
MIXES = {"sessions": 200_000, "leaderboard": 100_000}
JOBS_COUNT = 3_000
# Work that a server has put off gets this long to be done, and counts.
SETTLING_SECONDS = 0.1


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("--quick", action="store_true", help="two short rounds")
    parser.add_argument("--rounds", type=int, default=None, help="how many rounds (3)")
    parser.add_argument("--only", choices=list(PARTS), action="append", help="only this part")
    arguments = parser.parse_args()
    begun, parts = time.time(), {}
    with tempfile.TemporaryDirectory(dir=ROOT / "target") as folder:
        plan = Plan(arguments, folder)
        for name, measure in PARTS.items():
            if arguments.only is None or name in arguments.only:
                parts[name] = measure(plan)
    page, plots = report.page(parts, about(plan, time.time() - begun))
    if arguments.quick or arguments.only:
        print(page)
        return
    (ROOT / "docs" / "benchmarks").mkdir(exist_ok=True)
    for name, text in {"benchmarks.md": page, **plots}.items():
        (ROOT / "docs" / name).write_text(text)
        say("wrote", f"docs/{name}")


def say(*words):
    print(*words, file=sys.stderr)


class Plan:
    """The size of a run, and its servers."""

    def __init__(self, arguments, folder):
        self.rounds = arguments.rounds or (2 if arguments.quick else 3)
        self.part = 0.2 if arguments.quick else 1.0
        self.folder = folder
        self.peers = {name: install(package) for name, package in PEERS.items()}

    def alone(self, is_durable=False):
        """One process of each server, with a log, by name."""
        ours, theirs = ("always", "always") if is_durable else ("periodic", "everysec")
        peers = {name: servers.Redis(one, self.folder, theirs) for name, one in self.peers.items()}
        return {US: servers.Starling(STARLING, self.folder, 1, ours), **peers}

    def replicated(self, datacenter_count=1):
        """Three processes of each server for each datacenter, which flush as Starling's default."""
        count = 3 * datacenter_count
        return {
            US: servers.Starling(STARLING, self.folder, count, "always", datacenter_count),
            VALKEY: servers.Redis(self.peers[VALKEY], self.folder, "always", count - 1),
        }


def install(package):
    """Returns the path of a peer's server."""
    command = [ROOT / "tests/migration/run", "--server", package]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"cannot install {package}: is micromamba there?")
    return f"{done.stdout.splitlines()[-1]}/{package.split('=')[0]}"


@contextmanager
def running(rivals):
    with ExitStack() as stack:
        yield {name: stack.enter_context(server) for name, server in rivals.items()}


def in_turn(plan, rivals, prepare, load):
    """Returns each server's rounds. `load` returns how many operations it made, and how quickly."""
    rounds = {name: [] for name in rivals}
    with running(rivals):
        for server in rivals.values():
            prepare(server)
        for turn in range(plan.rounds):
            for name, server in rivals.items():
                before = server.cpu_seconds()
                count, per_second = load(server, turn)
                time.sleep(SETTLING_SECONDS)
                cpu_us = (server.cpu_seconds() - before) * 1e6 / count
                rounds[name].append(report.Round(cpu_us, per_second))
    return rounds


def versus(plan, rivals, mix, count, pipeline=16, node=0):
    """A mix of `starling bench` on a node of Starling, and on the peers' primaries."""
    count = int(count * plan.part)
    # Every pop must find an element, of which there is one for each key.
    keys = count * (plan.rounds + 1) if mix == "rpop" else KEYS_COUNT

    def bench(server, *options):
        shape = ["--mix", mix, "--keys", str(keys), "--pipeline", str(pipeline), *options]
        port = server.ports[node if server is rivals[US] else 0]
        return servers.latencies(STARLING, server, shape, [port])[0]

    def load(server, turn):
        found = bench(server, "--requests", str(count), "--no-fill", "--seed", str(turn + 2))
        return count, found["per_second"]

    rounds = in_turn(plan, rivals, lambda one: bench(one, "--requests", str(count // 2)), load)
    say(mix, {name: round(median(one.cpu_us for one in all), 2) for name, all in rounds.items()})
    return rounds


def commands(plan):
    return {mix: versus(plan, plan.alone(), mix, count) for mix, count in COMMANDS.items()}


def applications(plan):
    found = {mix: versus(plan, plan.alone(), mix, count) for mix, count in MIXES.items()}
    if shutil.which("npm") is None:
        say("BullMQ is left out: it needs npm")
        return found
    prefix, count = ROOT / "target/ci/bullmq", int(JOBS_COUNT * plan.part)
    listed = (ROOT / "tests/applications/packages.txt").read_text().split()
    packages = [one for one in listed if one.startswith(("bullmq@", "ioredis@"))]
    subprocess.run(["npm", "install", "--silent", "--prefix", prefix, *packages], check=True)

    def load(server, _=None):
        command = ["node", ROOT / "perf/bullmq.cjs", str(server.ports[0]), str(count)]
        environment = os.environ | {"NODE_PATH": str(prefix / "node_modules")}
        return count, float(subprocess.check_output(command, env=environment, timeout=300))

    return found | {"bullmq": in_turn(plan, plan.alone(), load, load)}


def unpipelined(plan):
    return {mix: versus(plan, plan.alone(), mix, 60_000, pipeline=1) for mix in ("get", "set")}


def durable(plan):
    return {"set": versus(plan, plan.alone(is_durable=True), "set", 150_000)}


def three_nodes(plan, node=0):
    counts = {mix: COMMANDS[mix] // 2 for mix in REPLICATED}
    return {mix: versus(plan, plan.replicated(), mix, counts[mix], node=node) for mix in counts}


def three_unpipelined(plan):
    mixes = ("get", "set", "sessions")
    return {mix: versus(plan, plan.replicated(), mix, 30_000, pipeline=1) for mix in mixes}


def two_datacenters(plan):
    mixes = ("set", "lpush", "sessions")
    return {mix: versus(plan, plan.replicated(2), mix, 60_000) for mix in mixes}


def steady(plan):
    """Open-loop writes at a rate that every server sustains."""
    load = ["--mix", "set", "--keys", str(KEYS_COUNT), "--rate", str(report.STEADY_RATE)]
    found = {}
    with running(plan.alone()) as rivals:
        for turn in range(plan.rounds):
            for name, server in rivals.items():
                options = [*load, "--duration", f"{int(5000 * plan.part)}ms", "--warmup", "200ms"]
                _, at = servers.latencies(STARLING, server, options + ["--no-fill"] * (turn > 0))
                found.setdefault(name, []).append(at)
    return found


def one_client(plan):
    """A `SET` with the defaults, and what it cannot do without; medians in milliseconds."""
    load = ["--mix", "set", "--connections", "1", "--no-fill", "--warmup", "200ms"]
    load += ["--duration", f"{int(2000 * plan.part)}ms"]
    rounds = []
    with servers.Starling(STARLING, plan.folder, 3, "always") as cluster:
        for _ in range(plan.rounds):
            _, at = servers.latencies(STARLING, cluster, load, cluster.ports[:1])
            rounds.append((at[0.5], flush_ms(plan.folder), round_trip_ms()))
    return rounds


def median_ms(step):
    spans = []
    for number in range(1000):
        begun = time.perf_counter()
        step(number)
        spans.append(time.perf_counter() - begun)
    return median(spans) * 1000


def flush_ms(folder):
    """Writes and flushes a record in a file that has its size already, as the log's segments do."""
    with tempfile.TemporaryFile(dir=folder) as file:
        os.write(file.fileno(), bytes(1 << 20))
        os.fsync(file.fileno())

        def flush(number):
            os.pwrite(file.fileno(), b"v" * 2 * VALUE_SIZE, number * 2 * VALUE_SIZE)
            os.fdatasync(file.fileno())

        return median_ms(flush)


def round_trip_ms():
    """Has `cat` send a message back over loopback."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        near, far = socket.create_connection(listener.getsockname()), listener.accept()[0]
    with far, subprocess.Popen(["cat"], stdin=far, stdout=far), near:
        return median_ms(lambda _: (near.send(bytes(VALUE_SIZE)), near.recv(VALUE_SIZE)))


def idle(plan):
    """The part of a core that a node takes without clients, by the size of its cluster."""
    found = {}
    for count in report.IDLE_COUNTS:
        settings = {"primaries": "spread", "store_memory_max": "64mb"}
        with servers.Starling(STARLING, plan.folder, count, "always", **settings) as cluster:
            time.sleep(10 * plan.part)
            for _ in range(plan.rounds):
                before, span = cluster.cpu_seconds(), 4 * plan.part
                time.sleep(span)
                found.setdefault(count, []).append((cluster.cpu_seconds() - before) / span / count)
    return found


FIVE = [b"number:%d" % at for at in range(5)]
VALUE = os.urandom(VALUE_SIZE)
SHAPES = {
    "a string of 100 bytes": lambda key: [b"SET", key, VALUE],
    "the same with an expiry": lambda key: [b"SET", key, VALUE, b"EX", 3600],
    "a counter": lambda key: [b"INCR", key],
    "a hash of five fields": lambda key: [b"HSET", key, *FIVE, *FIVE],
    "a set of ten members": lambda key: [b"SADD", key, *FIVE, *(one + b"0" for one in FIVE)],
    "an element of 100 bytes in a large list": lambda key: [b"RPUSH", crc32(key) % 16, VALUE],
    "a member of a large set": lambda key: [b"SADD", crc32(key) % 16, key],
    "a member of a large sorted set": lambda key: [b"ZADD", crc32(key) % 16, crc32(key) >> 12, key],
}


def scattered(at, count):
    """Each of `count` names once, in no order: sorted ones would fill a tree best."""
    return b"key:%012d" % (at * 2_654_435_761 % count)


def memory(plan):
    """The resident bytes that a key or member of 16 bytes adds, by its value."""
    found, count = {}, int(report.MEMORY_KEYS_COUNT * plan.part)
    for shape, words in SHAPES.items():
        with running(plan.alone()) as rivals:
            before = {name: server.resident_bytes() for name, server in rivals.items()}
            servers.insert(rivals.values(), count, lambda at, of=words: of(scattered(at, count)))
            grown = {name: one.resident_bytes() - before[name] for name, one in rivals.items()}
        found[shape] = {name: size / count for name, size in grown.items()}
    return found


ELEMENTS = {
    "list": lambda name: [b"RPUSH", b"source", name],
    "set": lambda name: [b"SADD", b"source", name],
    "hash": lambda name: [b"HSET", b"source", name, name],
    "sorted set": lambda name: [b"ZADD", b"source", crc32(name) >> 12, name],
}
# Each runs on a fresh copy of the source, and leaves `key` or `new`.
ON_LARGE_KEYS = {
    "list": ["COPY key new", "LTRIM key 0 999", "LTRIM key 0 {half}"],
    "set": ["COPY key new", "SUNIONSTORE new key"],
    "hash": ["COPY key new"],
    "sorted set": [
        "COPY key new",
        "RENAME key new",
        "ZUNIONSTORE new 1 key",
        "ZRANGESTORE new key 0 -1",
        "ZREMRANGEBYRANK key 1000 -1",
        "ZREMRANGEBYRANK key 0 {half}",
        "ZREMRANGEBYRANK key 0 4999",
    ],
}


def large_keys(plan):
    """The milliseconds that one command on a large key takes, in each round."""
    found = {}
    count = int(report.LARGE_KEY_COUNT * plan.part)
    for kind, lines in ON_LARGE_KEYS.items():
        with running(plan.alone()) as rivals:
            words = ELEMENTS[kind]
            servers.insert(rivals.values(), count, lambda at, of=words: of(scattered(at, count)))
            for line in [line.format(half=count // 2) for line in lines] * plan.rounds:
                for name, server in rivals.items():
                    rounds = found.setdefault((kind, line), {}).setdefault(name, [])
                    rounds.append(on_copy_ms(servers.Client(server.ports[0]), line))
    return found


def on_copy_ms(client, line):
    client.pipeline([["DEL", "key", "new"], ["COPY", "source", "key"]])
    time.sleep(3 * SETTLING_SECONDS)
    begun = time.perf_counter()
    client.call(*line.split())
    return (time.perf_counter() - begun) * 1000


PARTS = {
    "three": three_nodes,
    "follower": lambda plan: three_nodes(plan, node=1),
    "three-unpipelined": three_unpipelined,
    "client": one_client,
    "datacenters": two_datacenters,
    "commands": commands,
    "applications": applications,
    "unpipelined": unpipelined,
    "durable": durable,
    "steady": steady,
    "large-keys": large_keys,
    "idle": idle,
    "memory": memory,
}


def about(plan, seconds):
    """The environment of the run."""
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    names = (line.split(":", 1)[1].strip() for line in lines if line.startswith("model name"))
    command = ["git", "-C", str(ROOT), "rev-parse", "--short", "HEAD"]
    commit = subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()
    return {
        "commit": commit,
        "is_optimized": Path(STARLING).resolve().match("target/optimized/*-musl/dist/starling"),
        "peers": [f"{name} {servers.version(binary)}" for name, binary in plan.peers.items()],
        "processor": f"{os.cpu_count()} x {next(names, platform.machine())}",
        "kernel": platform.release(),
        "keys": KEYS_COUNT,
        "rounds": plan.rounds,
        "value": VALUE_SIZE,
        "minutes": seconds / 60,
    }


if __name__ == "__main__":
    main()
