"""Compares Starling with Redis and writes docs/benchmarks.md: `perf/run redis [--quick]`.

All servers start empty and get the same load, in alternating rounds (A B A B), from the same client
on the same machine. Reports medians over the rounds, the per-round ratios with their range, and
server CPU time per operation, which is least affected by background load. No round is discarded.
--quick runs two short rounds and writes nothing.

redis-server and redis-benchmark are installed (apt-get, as root) if they are not there;
valkey-server is measured too where it is there.
"""

import argparse
import os
import platform
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import redis_report as report
import servers
from servers import ROOT, STARLING

PEERS = ("redis-server", "valkey-server")
VALUE_SIZE = 100
MEMBER = "element:__rand_int__"
COMMANDS = {
    "GET": ["get", "key:__rand_int__"],
    "SET": ["set", "key:__rand_int__", "v" * VALUE_SIZE],
    "INCR": ["incr", "counter:__rand_int__"],
    "HSET": ["hset", "hash", MEMBER, "v" * VALUE_SIZE],
    "SADD": ["sadd", "set", MEMBER],
    "ZADD": ["zadd", "zset", "__rand_int__", MEMBER],
}
# Requests per round of about two seconds, by pipeline depth.
REQUESTS = {1: 60_000, 16: 320_000}
REQUESTS_DURABLE = {1: 8_000, 16: 60_000}
# The open-loop rate, as a fraction of the closed-loop rate.
HALF = 0.5


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("--quick", action="store_true", help="two short rounds, nothing written")
    parser.add_argument("--rounds", type=int, default=None, help="how many rounds (5)")
    parser.add_argument("--keys", type=int, default=1_000_000, help="how many keys")
    parser.add_argument("--only", choices=list(PARTS), action="append")
    arguments = parser.parse_args()
    plan = Plan(arguments)
    install()
    begun = time.time()
    load = [os.getloadavg()]
    parts = {}
    with tempfile.TemporaryDirectory(dir=ROOT / "target") as folder:
        for name, measure in PARTS.items():
            if arguments.only is None or name in arguments.only:
                parts[name] = measure(plan, folder)
                load.append(os.getloadavg())
    page = report.page(parts, about(plan, load, time.time() - begun))
    if arguments.quick or arguments.only:
        print(page)
    else:
        (ROOT / "docs" / "benchmarks.md").write_text(page)
        print("wrote docs/benchmarks.md", file=sys.stderr)


class Plan:
    """The size of a run."""

    def __init__(self, arguments):
        self.rounds = arguments.rounds or (2 if arguments.quick else 5)
        self.keys = arguments.keys if not arguments.quick else min(arguments.keys, 100_000)
        self.part = 0.2 if arguments.quick else 1.0

    def requests(self, pipeline, table):
        return int(table[pipeline] * self.part)


def install():
    """Installs redis-server and redis-benchmark if they are missing."""
    if shutil.which("redis-server") and shutil.which("redis-benchmark"):
        return
    if os.geteuid() != 0 or not shutil.which("apt-get"):
        sys.exit("redis-server and redis-benchmark are needed (on Debian: apt-get install redis)")
    print("installing redis-server and redis-tools", file=sys.stderr)
    quiet = {"stdout": subprocess.DEVNULL, "check": True}
    subprocess.run(["apt-get", "update", "-q"], **quiet)
    command = ["apt-get", "install", "-y", "-q", "--no-install-recommends"]
    subprocess.run([*command, "redis-server", "redis-tools"], **quiet)


def contestants(folder, is_durable):
    """Starling and each installed Redis-compatible server, with persistence on, by name."""
    flush = "always" if is_durable else "periodic"
    rivals = {report.US: servers.Starling(STARLING, folder, 1, flush)}
    flush = "always" if is_durable else "everysec"
    there = [name for name in PEERS if shutil.which(name)]
    return rivals | {name: servers.Redis(name, folder, flush) for name in there}


def one_node(plan, folder):
    """Every command on one node, at pipeline depths 1 and 16."""
    return versus(plan, folder, COMMANDS, REQUESTS, False)


def durable(plan, folder):
    """Writes that are fsynced before the reply."""
    return versus(plan, folder, {"SET": COMMANDS["SET"]}, REQUESTS_DURABLE, True)


def versus(plan, folder, commands, requests, is_durable):
    figures = {}
    with ExitStack() as stack:
        rivals = contestants(folder, is_durable)
        for server in rivals.values():
            stack.enter_context(server)
            for command in commands.values():
                servers.closed(server, (plan.keys, plan.keys, 16), command)
        for turn in range(plan.rounds):
            for pipeline in requests:
                for name, command in commands.items():
                    for rival, server in rivals.items():
                        count = plan.requests(pipeline, requests)
                        found = servers.closed(server, (plan.keys, count, pipeline), command)
                        figures.setdefault((pipeline, name), {}).setdefault(rival, []).append(found)
                        print(f"round {turn + 1}", pipeline, name, rival, found, file=sys.stderr)
    return figures


def steady(plan, folder):
    """Open-loop writes at a sustainable rate, right after the preload."""
    keys = ["--keys", str(plan.keys)]
    load = ["--mix", "set", *keys, "--no-fill", "--rate", str(report.STEADY_RATE)]
    found = {}
    for turn in range(min(plan.rounds, 3)):
        for name, server in contestants(folder, False).items():
            with server:
                servers.latencies(STARLING, server, ["--mix", "get", *keys, "--duration", "1s"])
                span = f"{int(15 * plan.part)}s"
                _, at = servers.latencies(STARLING, server, [*load, "--duration", span])
            found.setdefault(name, []).append(at)
            print(f"round {turn + 1}", "steady", name, at, file=sys.stderr)
    return found


THREE = {
    "LOCAL_QUORUM write": ("set", "LOCAL_QUORUM", 16),
    "LOCAL_QUORUM read": ("get", "LOCAL_QUORUM", 16),
    "ONE read": ("get", "ONE", 1),
}


def three_nodes(plan, folder):
    """Three nodes with three copies of everything, on this one machine."""
    figures, span = {}, f"{int(3000 * plan.part)}ms"
    with servers.Starling(STARLING, folder, 3, "periodic") as cluster:
        keys = min(plan.keys, 100_000)
        servers.bench(cluster, ["--mix", "set", "--keys", str(keys), "--duration", "1s"])
        for turn in range(plan.rounds):
            for what, (mix, level, pipeline_max) in THREE.items():
                for pipeline in sorted({1, pipeline_max}):
                    load = three_load(mix, level, keys) + ["--pipeline", str(pipeline)]
                    found = servers.bench(cluster, [*load, "--duration", span])
                    figures.setdefault((what, pipeline), []).append(found)
                    print(f"round {turn + 1}", what, pipeline, found, file=sys.stderr)
            rate = int(HALF * figures["LOCAL_QUORUM write", 1][-1].per_second)
            load = three_load("set", "LOCAL_QUORUM", keys) + ["--rate", str(rate)]
            found = servers.bench(cluster, [*load, "--duration", span])
            figures.setdefault(("LOCAL_QUORUM write at half load", 1), []).append(found)
            print(f"round {turn + 1}", "half load", rate, found, file=sys.stderr)
    return figures


def three_load(mix, level, keys):
    levels = ["--read", level, "--write", "LOCAL_QUORUM"]
    return ["--mix", mix, "--keys", str(keys), "--no-fill", "--warmup", "300ms", *levels]


FIVE = [b"number:%d" % at for at in range(5)]
VALUE = os.urandom(VALUE_SIZE)
SHAPES = {
    "a string of 100 bytes": lambda key: [b"SET", key, VALUE],
    "a counter": lambda key: [b"INCR", key],
    "a hash of five fields": lambda key: [b"HSET", key, *FIVE, *FIVE],
    "a set of ten members": lambda key: [b"SADD", key, *FIVE, *(one + b"0" for one in FIVE)],
}


def memory(plan, folder):
    """Memory per 16-byte key, by value type."""
    found = {}
    for shape, words in SHAPES.items():
        for name, server in contestants(folder, False).items():
            with server:
                before = server.resident_bytes()
                servers.insert(server, plan.keys, lambda at, words=words: words(b"key:%012d" % at))
                now = server.resident_bytes()
            found.setdefault(shape, {})[name] = (now - before, now)
            print("memory", shape, name, found[shape][name], file=sys.stderr)
    return {"keys": plan.keys, "bytes": found}


PARTS = {
    "one": one_node,
    "steady": steady,
    "durable": durable,
    "three": three_nodes,
    "memory": memory,
}


def about(plan, load, seconds):
    """The environment of the run."""
    processor = next(
        (
            line.split(":", 1)[1].strip()
            for line in Path("/proc/cpuinfo").read_text().splitlines()
            if line.startswith("model name")
        ),
        platform.machine(),
    )
    command = ["git", "-C", str(ROOT), "rev-parse", "--short", "HEAD"]
    commit = subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()
    return {
        "commit": commit,
        "peers": [servers.version(one) for one in PEERS],
        "processor": f"{os.cpu_count()} x {processor}",
        "kernel": platform.release(),
        "keys": plan.keys,
        "rounds": plan.rounds,
        "value": VALUE_SIZE,
        "load": [one[0] for one in load],
        "minutes": seconds / 60,
    }


if __name__ == "__main__":
    main()
