"""Measures Starling as a cache, on three nodes with clients at a follower: `perf/run cache`.

Hit ratios are compared with those of a Redis that holds as many keys, for the same requests. Then
thirty times the limit is written, while memory and disk are watched. It fails if a hit ratio is two
points below Redis's, or a node takes twice the limit and 64 MB.
"""

import argparse
import random
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import accumulate
from pathlib import Path

import servers
from redis_comparison import PEERS, install
from redis_report import REDIS, table
from servers import ROOT, STARLING, Client

MB = 1 << 20
VALUE = "v" * 100
KEYS_COUNT = 200_000
REQUESTS_COUNT = 400_000
BATCH_COUNT = 50
REDIS_KEY_SIZE = 150
# Redis's clock for LRU counts seconds, so a key has to stay for several.
REQUESTS_PER_SECOND = 20_000


def requests(has_scan):
    """Zipf's law with the exponent 0.99; with a scan, every fourth key is read only once."""
    weights = list(accumulate(rank**-0.99 for rank in range(1, KEYS_COUNT + 1)))
    ranks = random.Random(1).choices(range(KEYS_COUNT), cum_weights=weights, k=REQUESTS_COUNT)
    is_scanned = lambda at: has_scan and at % 4 == 0
    return [f"s:{at:08}" if is_scanned(at) else f"k:{rank:08}" for at, rank in enumerate(ranks)]


def hit_ratio(client, keys, count=None):
    """Reads each key, and writes it if it is missing. Only the second half counts. In the first,
    the limit is adjusted until `count` keys are held."""
    begun = time.time()
    hits = []
    for first in range(0, len(keys), BATCH_COUNT):
        time.sleep(max(0, begun + first / REQUESTS_PER_SECOND - time.time()))
        if count and first < len(keys) // 2 and first % REQUESTS_PER_SECOND == 0:
            adjust_limit(client, count)
        batch = keys[first : first + BATCH_COUNT]
        found = client.pipeline([("GET", key) for key in batch])
        client.pipeline([("SET", key, VALUE) for key, value in zip(batch, found) if not value])
        hits += map(bool, found)
    return 200 * sum(hits[len(hits) // 2 :]) / len(hits), int(client.call("DBSIZE"))


def adjust_limit(redis, count):
    used = int(redis.call("INFO", "memory").split(b"used_memory:")[1].split()[0])
    missing_count = count - int(redis.call("DBSIZE"))
    redis.call("CONFIG", "SET", "maxmemory", used + missing_count * REDIS_KEY_SIZE)


def compare(folder, binary, policy, has_scan):
    keys = requests(has_scan)
    with servers.Starling(STARLING, folder, 3, "always") as cluster:
        client = Client(cluster.ports[1])
        client.call("CONFIG", "SET", "maxmemory", 8 * MB, "maxmemory-policy", policy)
        ours, count = hit_ratio(client, keys)
    with servers.Redis(binary, folder, "no") as redis:
        client = Client(redis.ports[0])
        client.call("CONFIG", "SET", "appendonly", "no", "maxmemory-policy", policy)
        theirs, their_count = hit_ratio(client, keys, count)
    load = "Zipf and a scan" if has_scan else "Zipf"
    row = [f"`{policy}`, {load}", f"{ours:.1f}", f"{theirs:.1f}", f"{count:,}", f"{their_count:,}"]
    return row, ours >= theirs - 2


def peak_mb(process):
    status = Path(f"/proc/{process.pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) // 1024


def disk_mb(folder):
    return int(subprocess.run(["du", "-sm", folder], capture_output=True).stdout.split()[0])


def levels(folder, limit_mb, value_size):
    """Returns the most memory and disk of any node, after each third of the writes."""
    count = 10 * limit_mb * MB // (value_size + 256)
    memory = []
    disk = []
    with servers.Starling(STARLING, folder, 3, "always") as cluster:
        limit = ("maxmemory", limit_mb * MB, "maxmemory-policy", "allkeys-lru")
        Client(cluster.ports[0]).call("CONFIG", "SET", *limit)
        for turn in range(3):
            load = f"--mix setex --keys 99999999 --no-fill --pipeline 16 --seed {turn + 1}"
            load += f" --requests {count} --value {value_size}"
            found, _ = servers.latencies(STARLING, cluster, load.split(), cluster.ports[1:2])
            memory.append(max(map(peak_mb, cluster.processes)))
            disk.append(max(disk_mb(f"{cluster.folder}/{node}") for node in (1, 2, 3)))
    shown = (", ".join(map(str, sizes)) for sizes in (memory, disk))
    row = [f"{value_size:,} bytes", *shown, f"{found['per_second'] / 1000:.0f}"]
    return row, memory[-1] < 2 * limit_mb + 64


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("--only", choices=["hits", "levels"])
    parser.add_argument("--limit", type=int, default=32, help="for the levels, in MB (32)")
    arguments = parser.parse_args()
    results = []
    with tempfile.TemporaryDirectory(dir=ROOT / "target") as folder:
        if arguments.only != "levels":
            binary = install(PEERS[REDIS])
            cases = [(f"allkeys-{by}", scans) for by in ("lru", "lfu") for scans in (False, True)]
            with ThreadPoolExecutor(2) as pool:
                results += pool.map(lambda case: compare(folder, binary, *case), cases)
            head = ["hits", "Starling, %", "Redis, %", "Starling's keys", "Redis's keys"]
            print(table(head, [row for row, _ in results]), end="\n\n", flush=True)
        if arguments.only != "hits":
            found = [levels(folder, arguments.limit, size) for size in (100, 1_000, 20_000)]
            head = ["values of", "peak memory, MB", "disk, MB", "writes, k/s"]
            print(table(head, [row for row, _ in found]))
            results += found
    sys.exit(0 if all(is_met for _, is_met in results) else "a bound is missed")


if __name__ == "__main__":
    main()
