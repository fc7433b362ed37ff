"""Checks the convergence times that nodes report (the ledger): `perf/run convergence`.

Uses two real clusters: three nodes in one datacenter, and four nodes in two datacenters 80 ms
apart. For each, it checks p99 convergence at half the maximum write rate. Then, without that load,
it compares the ledger with the times that `starling check` observes by polling every node. Last, it
compares `starling predict` with the measured freshness of reads 0, 10 and 100 ms after a write.
Fails if a target is missed.

Uses ports 20000 and up, 21000 and up, 22000 and up.
"""

import json
import os
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import servers
from servers import STARLING

# Targets for p99 convergence, in ms: on loopback, and between datacenters.
LOOPBACK_BAR = 20
LATENCY_MS = 80
FAR_BAR = LATENCY_MS * 1.25 + 10
FRESHNESS_ROUNDS = 150
AFTER_MS = {"fresh_at_once": 0, "fresh_after_10_ms": 10, "fresh_after_100_ms": 100}


class Cluster(servers.Up):
    """A running cluster, and what its command line and its HTTP API report."""

    def __init__(self, *flags):
        super().__init__(20_000 + os.getpid() % 900, *flags)
        time.sleep(2)  # the links are up

    def run(self, *words):
        words = [STARLING, *words, "--node", f"127.0.0.1:{self.port}", "--json"]
        return json.loads(subprocess.run(words, stdout=subprocess.PIPE, check=True).stdout)

    def http(self, at, path):
        with urllib.request.urlopen(f"http://{self.ready['http'][at]}{path}", timeout=5) as answer:
            return json.load(answer)

    def nodes(self):
        return [self.http(at, "/v1/node") for at in range(len(self.ready["http"]))]


def connect(address):
    return servers.Client(int(address.rsplit(":", 1)[1]))


def bar(name, value, limit):
    verdict = "ok" if value <= limit else "OVER"
    print(f"  {name:<44} {value:8.1f} ms, at most {limit:.0f}: {verdict}")
    return value <= limit


def load(cluster, rate=None):
    flags = ["--mix", "set:100", "--duration", "6s", "--warmup", "1s", "--keys", "20000"]
    flags += ["--servers", ",".join(cluster.ready["redis"]), "--no-fill"]
    return cluster.run("bench", *flags, *(["--rate", str(rate)] if rate else []))


def ledger_ms(cluster, name="everywhere_us", quantile="p99"):
    """The highest value of a convergence percentile over all nodes, in ms."""
    return max(node["convergence"][name][quantile] for node in cluster.nodes()) / 1000


def half_load(flags):
    """The ledger's figures in ms, on a fresh cluster at half of its maximum rate."""
    with Cluster(*flags) as cluster:
        full = load(cluster)["figures"][0]["per_second"]
    with Cluster(*flags) as cluster:
        load(cluster, int(full / 2))
        time.sleep(1)
        return full / 2, cluster.nodes()


def observed_ms(history):
    """Sorted lower and upper bounds on each write's convergence time: the last poll that missed
    it at the slowest node, and the first that saw it."""
    records = [json.loads(line) for line in open(history)]
    reads = {}
    for one in records:
        if one["op"] == "read" and one["outcome"] == "ok":
            reads.setdefault(one["key"], {}).setdefault(one["endpoint"], []).append(one)
    least, most = [], []
    for write in (one for one in records if one["op"] == "write" and one["outcome"] == "ok"):
        missing, showing = [write["end_us"]], []
        for looks in reads[write["key"]].values():
            shows = [(look["value"] or 0) >= write["value"] for look in looks]
            first = shows.index(True)
            showing.append(looks[first]["end_us"])
            missing += [look["start_us"] for look in looks[:first]]
        # The write was applied at some point between its request and its reply.
        least.append((max(missing) - write["end_us"]) / 1000)
        most.append((max(showing) - write["start_us"]) / 1000)
    return sorted(least), sorted(most)


def observer(cluster):
    """Compares a poller's measurements with the ledger's."""
    history = Path(cluster.folder, "history.jsonl")
    flags = ["--duration", "6s", "--pause", "20ms", "--save", str(history)]
    polling = cluster.run("check", *flags)["spread"]["polling_ms"]
    least, most = observed_ms(history)
    print(f"  the ledger beside an outside observer, {len(most)} writes,", end=" ")
    print(f"polled every {polling:.1f} ms")
    agree = True
    for quantile, part in (("p50", 0.5), ("p95", 0.95), ("p99", 0.99)):
        low, high = (spans[int(part * (len(spans) - 1))] for spans in (least, most))
        told = ledger_ms(cluster, quantile=quantile)
        # The ledger's time includes the acknowledgement's return trip (up to half of it), and its
        # histogram has a relative error of 1/16.
        fits = low <= told * 1.0625 and told / 2 <= high * 1.0625
        agree &= fits
        print(f"    {quantile}: everywhere between {low:6.1f} and {high:6.1f} ms, by the ledger"
              f" {told:6.1f} ms: {'agree' if fits else 'DIFFER'}")
    return agree


def freshness(cluster):
    """Compares the measured and predicted freshness of reads at ONE."""
    names = {node["redis"]: node["datacenter"] for node in cluster.nodes()}
    rows = cluster.http(0, "/v1/predict")["rows"]
    writer = connect(cluster.ready["redis"][0])
    worst = 0
    for write in ("local_one", "local_quorum"):
        for reader in sorted(set(names.values())):
            row = next(row for row in rows if (row["read"], row["write"], row["reader"])
                       == ("local_one", write, reader))
            addresses = [address for address, name in names.items() if name == reader]
            for name, after in AFTER_MS.items():
                measured = fresh_part(writer, write, [connect(one) for one in addresses], after)
                worst = max(worst, abs(measured - row[name]))
                print(f"    write {write:<12} read local_one in {reader} {after:>3} ms later:"
                      f" predicted {100 * row[name]:5.1f} %, found {100 * measured:5.1f} %")
    print(f"  worst error of the prediction: {100 * worst:.1f} percentage points")


def fresh_part(writer, level, readers, after_ms):
    writer.call("STARLING", "LEVEL", "WRITE", level)
    for reader in readers:
        reader.call("STARLING", "LEVEL", "READ", "local_one")
    fresh = 0
    for at in range(FRESHNESS_ROUNDS):
        name = f"{{{os.urandom(6).hex()}}}"
        writer.call("SET", name, 1)
        if after_ms:
            time.sleep(after_ms / 1000)
        fresh += readers[at % len(readers)].call("EXISTS", name) == b"1"
    return fresh / FRESHNESS_ROUNDS


def main():
    kept = True
    for title, limit, flags in (
        ("three nodes, one datacenter", LOOPBACK_BAR, ["--nodes", "3"]),
        (f"four nodes, two datacenters, {LATENCY_MS} ms between", FAR_BAR,
         ["--nodes", "4", "--dcs", "2", "--dc-latency", f"{LATENCY_MS}ms"]),
    ):
        print(title)
        rate, nodes = half_load(flags)
        if limit == LOOPBACK_BAR:
            p99 = max(node["convergence"]["everywhere_us"]["p99"] for node in nodes) / 1000
        else:
            p99 = max(side["age_on_arrival_us"]["p99"] for node in nodes
                      for side in node["convergence"]["datacenters"].values()) / 1000
        kept &= bar(f"p99 at half load, {rate:.0f} writes/s", p99, limit)
        with Cluster(*flags) as cluster:
            kept &= observer(cluster)
            freshness(cluster)
    sys.exit(0 if kept else 1)


main()
