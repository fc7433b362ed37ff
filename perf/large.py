"""Loads three nodes with ten times more data than memory, then restarts one, rebuilds one under
load and reads at random. A second run has a tenth of the data, to show how each cost grows."""

import argparse
import json
import os
import random
import shutil
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from servers import STARLING, Client, Starling, ask, latencies

NODES = 3
# A compaction of everything needs as much room again.
DISK_PER_BYTE = 2 * NODES
MEMORY_MIN = 32 << 20
READERS = 32
HOT_KEYS = 1_000
WRITES_PER_SECOND = 2_000
READ_SECONDS = 10
PAGE_SIZE = 4096


class Run:
    """One cluster, and what is measured on it."""

    def __init__(self, cluster, keys, value):
        self.cluster, self.keys, self.value = cluster, keys, value
        self.figures = {"keys": f"{keys:,}"}

    def bench(self, at, *options, keys=None):
        """A round of `starling bench` at one node: its figures, and its latencies in ms."""
        common = ["--keys", keys or self.keys, "--value", self.value, "--threads", 1]
        port = self.cluster.ports[at]
        return latencies(STARLING, self.cluster, [str(it) for it in (*common, *options)], [port])

    def status(self, at):
        return json.loads(Client(self.cluster.ports[at]).call("STARLING", "STATUS"))

    def primary(self):
        while True:
            for at in range(NODES):
                if self.status(at)["primaries"]["shards"] > 0:
                    return at
            time.sleep(0.1)

    def memory_mb(self, at, what):
        lines = Path(f"/proc/{self.cluster.processes[at].pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) >> 10 for line in lines if line.startswith(what))

    def directory(self, at):
        return Path(self.cluster.folder, str(at + 1))

    def load(self):
        began = time.monotonic()
        self.bench(self.primary(), "--mix", "get", "--duration", "100ms", "--warmup", "0ms")
        rate = self.keys * self.value / (time.monotonic() - began)
        self.figures["load, MB/s"] = f"{rate / 1e6:.0f}"
        self.settle()
        peak = max(self.memory_mb(at, "VmHWM") for at in range(NODES))
        self.figures["peak memory of a node, MB"] = peak

    def settle(self):
        """Waits until compactions and verification are over."""
        while True:
            before = self.cluster.cpu_seconds()
            time.sleep(1)
            if self.cluster.cpu_seconds() - before < 0.15:
                return

    def start(self, at):
        """Starts a node, and returns the seconds until it answers a read."""
        began = time.monotonic()
        self.cluster.restart(at)
        while ask(self.cluster.ports[at], "GET absent") != b"$-1\r\n":
            time.sleep(0.01)
        return time.monotonic() - began

    def restart(self):
        at = (self.primary() + 1) % NODES
        self.cluster.kill(at)
        uncache(self.directory(at))
        self.figures["start after a kill, cold cache, s"] = f"{self.start(at):.1f}"
        self.settle()

    @contextmanager
    def watching(self, when, absent=None):
        """Records what tells whether a slow request has waited for a node, or for their disk."""
        nodes = [Client(port) for at, port in enumerate(self.cluster.ports) if at != absent]
        is_over = threading.Event()
        with (
            largest_file(self.directory(self.primary())) as (table, pages),
            open(Path(self.cluster.folder, "probe"), "wb", 0) as log,
            ThreadPoolExecutor() as pool,
        ):

            def read():
                offset = random.randrange(pages) * PAGE_SIZE
                os.posix_fadvise(table, offset, PAGE_SIZE, os.POSIX_FADV_DONTNEED)
                os.pread(table, PAGE_SIZE, offset)

            probes = {
                "`PING`": lambda: [one.call("PING") for one in nodes],
                "flush of another process": lambda: (log.write(b"x"), os.fdatasync(log)),
                "`pread` of another process": read,
            }
            slowest = {name: pool.submit(slowest_ms, probes[name], is_over) for name in probes}
            try:
                yield
            finally:
                is_over.set()
        self.figures |= {f"slowest {name}, {when}, ms": it.result() for name, it in slowest.items()}

    def rebuild(self):
        primary = self.primary()
        at, is_over = (primary + 1) % NODES, threading.Event()

        def write():
            options = ["--no-fill", "--mix", "set", "--rate", WRITES_PER_SECOND, "--warmup", "0ms"]
            rounds = []
            while not is_over.is_set():
                rounds.append(self.bench(primary, *options, "--duration", "2s")[1])
            return rounds

        with self.watching("rebuilding", absent=at), ThreadPoolExecutor(1) as pool:
            self.cluster.kill(at)
            shutil.rmtree(self.directory(at))
            writer, began = pool.submit(write), time.monotonic()
            try:
                self.start(at)
                while (it := self.status(at))["fetching"] or it["elements"] < self.keys:
                    assert not writer.done(), writer.result()
                    time.sleep(0.2)
                took = time.monotonic() - began
            finally:
                is_over.set()
            rounds = writer.result()
        self.figures["rebuild under load, s"] = f"{took:.0f}"
        self.figures["rebuild, MB/s"] = f"{self.keys * self.value / took / 1e6:.0f}"
        self.figures["peak memory of the rebuilt node, MB"] = self.memory_mb(at, "VmHWM")
        self.figures["slowest write meanwhile, ms"] = f"{max(it[1.0] for it in rounds):.0f}"
        self.settle()

    def read(self):
        at, is_over = self.primary(), threading.Event()
        reads = ["--no-fill", "--mix", "get", "--duration", f"{READ_SECONDS}s"]

        def hot():
            options = [*reads, "--rate", 1_000, "--connections", 4]
            return self.bench(at, *options, keys=HOT_KEYS)[1][0.99]

        def keep_cold():
            while not is_over.wait(0.2):
                uncache(self.directory(at))

        # Brings them into memory.
        self.bench(at, "--no-fill", "--mix", "get", "--duration", "1s", keys=HOT_KEYS)
        with self.watching("idle"):
            self.figures["p99 of a key in memory, idle, ms"] = f"{hot():.2f}"
        with ThreadPoolExecutor() as pool:
            pool.submit(keep_cold)
            try:
                cold = pool.submit(self.bench, at, *reads, "--connections", READERS)
                self.figures["the same beside reads from disk, ms"] = f"{hot():.2f}"
                self.figures["random reads a second"] = f"{cold.result()[0]['per_second']:,.0f}"
                raw = preads_per_second(self.directory(at))
                self.figures[f"{READERS} threads of `pread` a second"] = f"{raw:,.0f}"
            finally:
                is_over.set()


def files(directory):
    """Opens the files of a node that are large enough to be tables; compaction may remove some."""
    for path in directory.rglob("*"):
        try:
            if path.stat().st_size > 1 << 20:
                yield os.open(path, os.O_RDONLY)
        except FileNotFoundError:
            pass


def uncache(directory):
    for file in files(directory):
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)
        os.close(file)


@contextmanager
def largest_file(directory):
    """A node's largest file, opened for random reads, and the number of its pages."""
    opened = list(files(directory))
    file = max(opened, key=lambda one: os.fstat(one).st_size)
    os.posix_fadvise(file, 0, 0, os.POSIX_FADV_RANDOM)
    try:
        yield file, os.fstat(file).st_size // PAGE_SIZE
    finally:
        for one in opened:
            os.close(one)


def slowest_ms(probe, is_over):
    slowest = 0
    while not is_over.wait(0.005):
        began = time.monotonic()
        probe()
        slowest = max(slowest, time.monotonic() - began)
    return f"{slowest * 1e3:.0f}"


def preads_per_second(directory):
    """Random pages of a node's largest file, with as many threads as the node has readers."""
    end = time.monotonic() + READ_SECONDS

    def read(_):
        count = 0
        while time.monotonic() < end:
            os.pread(file, PAGE_SIZE, random.randrange(pages) * PAGE_SIZE)
            count += 1
        return count

    with largest_file(directory) as (file, pages), ThreadPoolExecutor(READERS) as pool:
        return sum(pool.map(read, range(READERS))) / READ_SECONDS


def measure(size, value, folder):
    memory = max(size // 10, MEMORY_MIN)
    with Starling(STARLING, folder, NODES, "always", store_memory_max=memory) as cluster:
        run = Run(cluster, size // value, value)
        run.figures["`store_memory_max`, MB"] = memory >> 20
        for step in (run.load, run.restart, run.rebuild, run.read):
            step()
            print(f"{size / 1e9:g} GB, {step.__name__}: {run.figures}", flush=True)
        return run.figures


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gigabytes", type=float, default=20, help="of values, on each node")
    parser.add_argument("--value", type=int, default=1_000, help="bytes of each value")
    parser.add_argument("--folder", default=tempfile.gettempdir(), help="on the disk to measure")
    options = parser.parse_args()
    size = int(options.gigabytes * 1e9)
    room = shutil.disk_usage(options.folder).free // DISK_PER_BYTE // 10**8 * 10**8
    if room < size:
        print(f"{options.folder} has room for {room / 1e9:g} GB on each of {NODES} nodes only")
        size = room
    sizes = (size // 10, size)
    small, large = (measure(one, options.value, options.folder) for one in sizes)
    print(f"\n| | {sizes[0] / 1e9:g} GB | {size / 1e9:g} GB |\n|---|---|---|")
    for name in large:
        print(f"| {name} | {small[name]} | {large[name]} |")


if __name__ == "__main__":
    main()
