"""Renders the results of perf/run redis as Markdown, and as plots."""

import math
import textwrap
from statistics import fmean, geometric_mean, median
from typing import NamedTuple

import servers

US, VALKEY, REDIS = "Starling", "Valkey", "Redis"
STEADY_RATE = 20_000
IDLE_COUNTS = (3, 48)
MEMORY_KEYS_COUNT = 1_000_000
LARGE_KEY_COUNT = 200_000
PERCENTILES = {0.5: "p50", 0.95: "p95", 0.99: "p99", 0.999: "p99.9", 1.0: "slowest"}
NAMES = {
    "lrange": "LRANGE of 100",
    "zrange": "ZRANGE of 10",
    "hgetall": "HGETALL of 10",
    "lock": "SET NX PX",
    "setex": "SET EX",
    "hset5": "HSET of 5",
    "limit": "EVALSHA, a rate limiter",
    "mget": "MGET of 10",
    "sessions": "a session cache",
    "leaderboard": "a leaderboard",
    "bullmq": "a BullMQ job",
}


class Round(NamedTuple):
    """One server under one load."""

    cpu_us: float
    per_second: float


class Ratio(NamedTuple):
    """Starling's processor time over a peer's: of all rounds together, and the extremes."""

    whole: float
    least: float
    most: float

    @classmethod
    def of(cls, rounds, peer):
        ours, theirs = ([one.cpu_us for one in rounds[name]] for name in (US, peer))
        each = [one / other for one, other in zip(ours, theirs)]
        return cls(sum(ours) / sum(theirs), min(each), max(each))

    def __str__(self):
        return f"{self.whole:.2f} ({self.least:.2f} to {self.most:.2f})"


def page(parts, about):
    """Returns the page, and its plots by their paths beside it."""
    sections = [heading(about), *(SECTIONS[name](found) for name, found in parts.items())]
    plots = {f"benchmarks/{name}.svg": PLOTS[name](parts[name]) for name in PLOTS if name in parts}
    return "\n\n".join(block for section in sections for block in section) + "\n", plots


def prose(text):
    return textwrap.fill(text, 100, break_long_words=False, break_on_hyphens=False)


def table(head, rows):
    lines = [head, ["---", *["---:"] * (len(head) - 1)], *rows]
    return "\n".join("| " + " | ".join(line) + " |" for line in lines)


def name_of(mix):
    return NAMES.get(mix, mix.upper())


def heading(about):
    return [
        "# Benchmarks",
        prose(
            "`perf/run redis` wrote this page; run it and see your own. "
            "[Performance](performance.md#where-the-time-goes) says where the time goes."
        ),
        prose(
            f"Starling {about['commit']} beside {' and '.join(about['peers'])}, on "
            f"{about['processor']}, Linux {about['kernel']}. Servers and client share the machine, "
            "so processor time says more than rates do. Unless a section says otherwise: "
            f"{servers.CONNECTIONS} connections, 16 requests in a pipeline, values of "
            f"{about['value']} bytes, {about['keys']:,} keys (or members of 16 collections) drawn "
            f"at random, all in memory; {about['rounds']} rounds in turn, {about['minutes']:.0f} "
            "minutes in all."
        ),
        prose(
            "Starling is the static binary of a release, with profile-guided optimization. Its "
            "profile comes from these same commands, which favours it."
            if about["is_optimized"]
            else "This build of Starling has no profile-guided optimization, as a release has."
        ),
        prose(
            "Times are microseconds of user and system time, of all processes of a server, for one "
            "request. A ratio is Starling's time over the peer's in all rounds together, so that "
            "rare background work counts; the least and the most of one round are in brackets. "
            "Below 1, Starling takes less."
        ),
    ]


def costs(found):
    """The table of processor times, for loads that the same servers have had."""
    names = list(next(iter(found.values())))
    head = ["", *(f"{name}, \u00b5s" for name in names), *(f"over {name}" for name in names[1:])]
    rows = [
        [
            name_of(mix),
            *(f"{fmean(one.cpu_us for one in rounds[name]):.2f}" for name in names),
            *(str(Ratio.of(rounds, name)) for name in names[1:]),
            *(f"{median(one.per_second for one in rounds[name]) / 1e3:.1f}" for name in names[:2]),
        ]
        for mix, rounds in found.items()
    ]
    return table([*head, *(f"{name}, k/s" for name in names[:2])], rows)


def by_ratio(found):
    return dict(sorted(found.items(), key=lambda one: Ratio.of(one[1], VALKEY).whole))


def mean_ratio(found, peer):
    return f"{geometric_mean(Ratio.of(rounds, peer).whole for rounds in found.values()):.2f}"


def commands(found):
    means = [mean_ratio(found, peer) for peer in (VALKEY, REDIS)]
    return [
        "## One node",
        prose(
            "Every server writes its log before it answers and flushes it each second, so a power "
            "failure can lose a second. Starling also keeps a clock and a hash tree for repair, "
            "and writes checkpoints to keep its log short. The peers do not rewrite their logs "
            "here, which favours them."
        ),
        "![Processor time for each command, over Valkey's](benchmarks/commands.svg)",
        f"The geometric mean is **{means[0]}** times Valkey's time, and {means[1]} times Redis's.",
        costs(by_ratio(found)),
    ]


def applications(found):
    return [
        "### Applications",
        prose(
            "The session cache and the leaderboard are [mixes](bench.md#workloads) of commands. "
            "BullMQ is the library itself: a job is added, fetched and completed by its scripts, "
            "50 at a time, and Node.js limits the rate."
        ),
        costs(found),
    ]


def unpipelined(found):
    return ["### One request at a time", "Most of this time is the kernel's.", costs(found)]


def durable(found):
    text = "`flush = \"always\"`, which is Starling's default, beside `appendfsync always`."
    return ["### Flushed before the answer", text, costs(found)]


def tails(found):
    return {
        name: [median(at[part] for at in rounds) for part in PERCENTILES]
        for name, rounds in found.items()
    }


def steady(found):
    rows = [[name, *(f"{ms:.2f}" for ms in spans)] for name, spans in tails(found).items()]
    return [
        "### A steady load",
        prose(
            f"{STEADY_RATE:,} `SET` a second without pipelines, whether or not answers come. "
            "Latencies are in milliseconds from when a request was due, medians of the rounds."
        ),
        "![Latency by percentile](benchmarks/steady.svg)",
        table(["", *PERCENTILES.values()], rows),
    ]


def three_nodes(found):
    return [
        "## Three nodes",
        prose(
            "Three nodes with their defaults, beside a Valkey primary with two replicas and "
            "`appendfsync always`. Clients connect to the primary. The promises differ: Starling "
            "answers once two nodes have flushed a write, so the write survives the loss of any "
            "one. Valkey answers before a replica has it, and a failover loses what was on its way."
        ),
        f"The geometric mean is **{mean_ratio(found, VALKEY)}** times Valkey's time.",
        costs(by_ratio(found)),
    ]


def follower(found):
    return [
        "### Clients at a follower",
        prose(
            "A load balancer puts two clients of three at a node that forwards their commands. "
            "Valkey's clients stay at its primary, since a replica refuses writes. The geometric "
            f"mean is **{mean_ratio(found, VALKEY)}** times Valkey's time."
        ),
        costs(by_ratio(found)),
    ]


def three_unpipelined(found):
    return ["### Without pipelines", "Clients connect to the primary.", costs(found)]


def two_datacenters(found):
    return [
        "## Two datacenters",
        prose(
            "Three nodes in each, with no delay between them, beside a Valkey primary with five "
            "replicas. Clients connect to the primary of the first."
        ),
        costs(found),
    ]


def one_client(rounds):
    took, flush, trip = (median(column) for column in zip(*rounds))
    each = [took / (flush + 2 * trip) for took, flush, trip in rounds]
    row = [f"{ms:.3f}" for ms in (took, flush, trip)]
    head = ["", "`SET`", "a flush", "a round trip", "`SET` over a flush and two round trips"]
    return [
        "### One client",
        prose(
            "With the defaults a `SET` is flushed on two nodes before it is answered. That takes "
            "at least one flush and two round trips on loopback, which are measured beside it, "
            "with nothing else running. The three nodes share this machine's cores and disk."
        ),
        table(head, [["median, ms", *row, str(Ratio(median(each), min(each), max(each)))]]),
    ]


def large_keys(found):
    rows = []
    for (kind, line), rounds in found.items():
        ms = {name: median(spans) for name, spans in rounds.items()}
        cells = [*ms.values(), ms[US] / ms[VALKEY]]
        rows.append([f"{kind}: `{line}`", *(f"{cell:.1f}" for cell in cells)])
    return [
        "### Large keys",
        prose(
            f"The milliseconds that one command takes on a key with {LARGE_KEY_COUNT:,} elements "
            "of 16 bytes; medians of the rounds. Other clients wait meanwhile."
        ),
        table(["", US, VALKEY, REDIS, f"over {VALKEY}"], rows),
    ]


def idle(found):
    few = median(found[IDLE_COUNTS[0]])
    rows = [
        [f"among {count}", f"{100 * median(parts):.2f}", f"{median(parts) / few:.2f}"]
        for count, parts in found.items()
    ]
    return [
        "## Without clients",
        "A node of a sharded cluster, with three copies of each of its 64 shards.",
        table(["a node", "% of a core", f"over one among {IDLE_COUNTS[0]}"], rows),
    ]


def memory(found):
    rows = [
        [
            shape,
            *(f"{size:.0f}" for size in sizes.values()),
            *(f"{sizes[US] / sizes[peer]:.2f}" for peer in (VALKEY, REDIS)),
        ]
        for shape, sizes in found.items()
    ]
    return [
        "## Memory",
        f"The resident bytes that each of {MEMORY_KEYS_COUNT:,} keys or elements adds to one node. "
        "Keys and members have 16 bytes.",
        table(["what", US, VALKEY, REDIS, f"over {VALKEY}", f"over {REDIS}"], rows),
    ]


SECTIONS = {
    "commands": commands,
    "applications": applications,
    "unpipelined": unpipelined,
    "durable": durable,
    "steady": steady,
    "three": three_nodes,
    "follower": follower,
    "three-unpipelined": three_unpipelined,
    "client": one_client,
    "datacenters": two_datacenters,
    "large-keys": large_keys,
    "idle": idle,
    "memory": memory,
}

STYLE = """<style>
svg { --ink: #1c2430; --paper: #ffffff; --soft: #d9dee6; --c0: #1f6feb; --c1: #c2410c;
  --c2: #15803d; }
@media (prefers-color-scheme: dark) { svg { --ink: #e6eaf0; --paper: #12161c; --soft: #333c48;
  --c0: #6ea8fe; --c1: #fdba74; --c2: #86efac; } }
text { fill: var(--ink); font: 11px system-ui, sans-serif; }
.title { font-size: 14px; font-weight: 600; }
</style>"""
WIDTH, LEFT, RIGHT, TOP, ROW = 720, 160, 670, 40, 20


def bars(title, rows, ticks, place):
    """A bar chart. A row has a label, a colour, a value, and optionally its least and its most."""
    bottom = TOP + ROW * len(rows)

    def x(value):
        return round(LEFT + (RIGHT - LEFT) * place(value), 1)

    def line(colour, x1, y1, x2, y2):
        return f'<path d="M{x1} {y1}L{x2} {y2}" style="stroke: var(--{colour})"/>'

    def text(words, x, y, anchor="start"):
        return f'<text x="{x}" y="{y}" text-anchor="{anchor}">{words}</text>'

    shapes = []
    for tick in ticks:
        shapes += [line("soft", x(tick), TOP, x(tick), bottom)]
        shapes += [text(f"{tick:g}", x(tick), bottom + 14, "middle")]
    for index, (label, colour, value, *extremes) in enumerate(rows):
        y, size = TOP + ROW * index + ROW // 2, f'width="{x(value) - LEFT:.1f}" height="14"'
        shapes += [f'<rect x="{LEFT}" y="{y - 7}" {size} style="fill: var(--c{colour})"/>']
        shapes += [line("ink", x(extremes[0]), y, x(extremes[1]), y)] if extremes else []
        shapes += [text(label, LEFT - 8, y + 4, "end")]
        shapes += [text(f"{value:.2f}", x(max([value, *extremes])) + 5, y + 4)]
    box = f'viewBox="0 0 {WIDTH} {bottom + 26}" role="img" aria-label="{title}"'
    head = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {box}>',
        STYLE,
        '<rect width="100%" height="100%" style="fill: var(--paper)"/>',
        f'<text class="title" x="16" y="24">{title}</text>',
    ]
    return "\n".join([*head, *shapes, "</svg>"]) + "\n"


def plot_commands(found):
    ratios = {name_of(mix): Ratio.of(rounds, VALKEY) for mix, rounds in by_ratio(found).items()}
    end = math.ceil(max(ratio.most for ratio in ratios.values()))
    rows = [(name, 0, *ratio) for name, ratio in ratios.items()]
    title = "Processor time over Valkey's, with the range of the rounds"
    return bars(title, rows, [half / 2 for half in range(2 * end + 1)], lambda value: value / end)


def plot_steady(found):
    spans = tails(found)
    rows = [
        (f"{name}, {label}", colour, spans[name][index])
        for index, label in enumerate(PERCENTILES.values())
        for colour, name in enumerate(spans)
    ]
    powers = [math.log10(row[2]) for row in rows]
    low, high = math.floor(min(powers)), math.ceil(max(powers))
    ticks = [10**power for power in range(low, high + 1)]
    title = f"Latency in milliseconds at {STEADY_RATE:,} writes a second, on a logarithmic scale"
    return bars(title, rows, ticks, lambda value: (math.log10(value) - low) / (high - low))


PLOTS = {"commands": plot_commands, "steady": plot_steady}
