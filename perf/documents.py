"""Measures the processor time of JSON commands, in pipelines of 16: `perf/run json`.

It fails if a whole document of 1 kB takes more than three times what its text takes as a string
plus one pass of serde_json, or a member in 1 MB more than twice what one in 10 kB takes.
"""

import json
import random
import subprocess
import sys
import tempfile
from statistics import median

from redis_report import table
from servers import STARLING, Client, Starling

ROUNDS_COUNT = 7
PIPELINES_COUNT = 500
PIPELINE_SIZE = 16
KEYS_COUNT = 1000

# About 1 kB, in 60 values.
PROFILE = {
    "name": "Ann Example",
    "email": "ann@example.org",
    "visits": 17,
    "active": True,
    "about": "Reads about distributed systems, and drinks tea. " * 6,
    "address": {"street": "1 Harbour Road", "city": "Oslo", "zip": "0150", "floor": None},
    "tags": ["customer", "newsletter", "returning", "europe", "tea", "books", "mobile"],
    "orders": [
        {"id": 7000 + at, "item": f"article number {at}", "price": 9.5 + at, "paid": True}
        for at in range(8)
    ],
}


def text(value):
    return json.dumps(value, separators=(",", ":"))


def cost_us(server, client, count, words):
    """Of one command, where `#` stands for a random number below `count`."""
    command = lambda at: [word.replace("#", str(at)) for word in words]
    before = server.cpu_seconds()
    for _ in range(PIPELINES_COUNT):
        client.pipeline([command(random.randrange(count)) for _ in range(PIPELINE_SIZE)])
    return (server.cpu_seconds() - before) * 1e6 / (PIPELINES_COUNT * PIPELINE_SIZE)


def comparisons(server, parse_us, print_us):
    """Yields a name, a time, the time to compare it with, and the greatest ratio."""
    client, profile = Client(server.ports[0]), text(PROFILE)

    def both(*loads):
        rounds = [[cost_us(server, client, *load) for load in loads] for _ in range(ROUNDS_COUNT)]
        return map(median, zip(*rounds))

    for command, rest, pass_us in ("SET", [profile], parse_us), ("GET", [], print_us):
        document, string = [f"JSON.{command}", "d#", ".", *rest], [command, "s#", *rest]
        own, other = both((KEYS_COUNT, document), (KEYS_COUNT, string))
        yield f"`JSON.{command}` of 1 kB; `{command}` and serde_json", own, other + pass_us, 3

    counts = 1000, 10
    for path, value in (
        ("$.u#.visits", lambda count: {f"u{at}": PROFILE for at in range(count)}),
        ("$[#].visits", lambda count: [PROFILE] * count),
    ):
        client.pipeline([("JSON.SET", count, "$", text(value(count))) for count in counts])
        for command, *rest in ("JSON.GET",), ("JSON.SET", "#"), ("JSON.NUMINCRBY", "1"):
            own, other = both(*((count, [command, str(count), path, *rest]) for count in counts))
            yield f"`{command} {path.replace('#', '7')}` in 1 MB; in 10 kB", own, other, 2


def main():
    yardstick = "cargo run -q --release -p starling-json --example serde_pass".split()
    passes = list(map(float, subprocess.check_output([*yardstick, text(PROFILE)]).split()))
    print("serde_json parses in {:.1f} us, and prints in {:.1f}".format(*passes))
    is_met = True
    for title, node_count, flush in ("one node", 1, "periodic"), ("three nodes", 3, "always"):
        with Starling(STARLING, tempfile.gettempdir(), node_count, flush) as server:
            found = list(comparisons(server, *passes))
        rows = [[name, f"{a:.1f}; {b:.1f}", f"{a / b:.2f}"] for name, a, b, _ in found]
        print("\n" + table([title, "microseconds", "ratio"], rows))
        is_met &= all(own <= most * other for _, own, other, most in found)
    sys.exit(not is_met)


main()
