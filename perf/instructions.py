"""Counts the instructions of hot paths: `perf/run instructions [FLAG ...] [SCENARIO ...]`.

Every scenario of perf/lab/src/bin/hot_paths runs under callgrind with N and with 2N
operations; the difference is the cost of N operations, without startup. A scenario such as
`get-on-1` sends a command to that many simulated nodes, and counts all that they do for it, from
the bytes of the request to those of the reply; `get-on-follower` sends it to one of three that is
not primary.

Allocations and instructions (excluding libc) hardly vary between runs, so they are compared with
perf/instructions.baseline: over 5 % more instructions, or 0.01 more allocations per operation (0.1
per command), is a failure. A command's misses of a simulated instruction cache also depend on where
the linker puts things, so they have a wider limit. Wall time is the best of several runs without
valgrind; it varies, so it only has a generous limit, and `--counts` skips it. `--update` rewrites
the baseline.

Without valgrind, or with another compiler or architecture than the baseline's, nothing can be
compared: it says "skipped", and exits with 77.
"""

import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

import redis_comparison

ROOT = Path(__file__).resolve().parent.parent
BASELINE = ROOT / "perf" / "instructions.baseline"
# A multiple of the scenarios' 1024 keys, so that N and 2N do the same.
COUNT = 4096
TIMED_COUNT = 64 * 1024
TIMED_RUNS = 7
TOLERANCE = 0.05
CACHES = ["--cache-sim=yes", "--I1=32768,8,64", "--D1=32768,8,64", "--LL=1048576,16,64"]
# A command may miss so much more often than in the baseline: a part, and a number.
MISSES_TOLERANCE = 0.15
MISSES_SLACK = 50
# Otherwise glibc copies large buffers with an instruction that valgrind simulates byte by byte.
TUNABLES = ":".join(f"glibc.cpu.x86_rep_{one}_threshold={1 << 30}" for one in ("movsb", "stosb"))
SKIPPED = 77
REPLICATED = ["get", "set", "limit"]
COMMANDS = [
    *(f"{mix}-on-1" for mix in redis_comparison.COMMANDS),
    *(f"{mix}-on-{shape}" for shape in ("3", "follower") for mix in REPLICATED),
]
COMMANDS_COUNT = 1024
# A scenario's overhead is measured as another scenario and subtracted.
OVERHEADS = {
    "apply-fresh": "store-fresh",
    "apply-overwrite": "store-overwrite",
    "mint-fresh": "store-fresh",
    "clock-union": "clock-copy",
    "clock-union-runs": "clock-copy-runs",
}
# Nanoseconds without the overhead, as `docs/performance.md` states them.
BARS = {"apply-fresh": 1000, "merkle-add": 50}
ALLOCATORS = {"malloc", "calloc", "realloc", "memalign", "posix_memalign", "aligned_alloc"}


class Cost(NamedTuple):
    """Of one operation. Misses are counted only for commands, and time only for the others."""

    instructions: float = 0
    allocations: float = 0
    misses: float = 0
    nanoseconds: float = 0


def main():
    arguments = sys.argv[1:]
    is_update = "--update" in arguments
    timed_runs = 0 if "--counts" in arguments else TIMED_RUNS
    wanted = [one for one in arguments if one not in ("--counts", "--update")]
    if shutil.which("valgrind") is None:
        print("skipped: valgrind is not installed (on Debian: apt-get install valgrind)")
        return SKIPPED
    binary = build("hot_paths")
    scenarios = output([binary, "--list"]).split() + COMMANDS
    if unknown := sorted(set(wanted) - set(scenarios)):
        print(f"unknown: {' '.join(unknown)}; there are: {' '.join(scenarios)}")
        return 2
    if is_update and wanted:
        print("--update rewrites the whole baseline: name no scenario")
        return 2
    chosen = [one for one in scenarios if not wanted or one in with_overheads(wanted)]
    baseline = {} if is_update else read_baseline()
    measured = {name: measure(binary, name, timed_runs) for name in chosen if name not in COMMANDS}
    if commands := [name for name in chosen if name in COMMANDS]:
        sender = build("commands")
        measured |= {name: measure_command(sender, name) for name in commands}
    report(measured, baseline)
    if is_update:
        write_baseline(measured)
        return 0
    if compiler() not in BASELINE.read_text():
        print(f"skipped: the baseline is of another compiler than {compiler()}")
        return SKIPPED
    return verdict(measured, baseline, set(scenarios) if not wanted else set(chosen))


def build(name):
    """Builds a program and returns where cargo put it."""
    # With the flags of the server's build, whose crates it then shares.
    target = ["--release", "--bin", name, "--features", "s3,tools"]
    messages = output(["cargo", "build", *target, "--message-format=json-render-diagnostics"])
    built = [json.loads(line) for line in messages.splitlines() if line.startswith("{")]
    paths = [one["executable"] for one in built if one.get("executable")]
    assert len(paths) == 1, "one program was asked for"
    return paths[0]


def output(command):
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True)
    return done.stdout


def with_overheads(names):
    return set(names) | {OVERHEADS[name] for name in names if name in OVERHEADS}


def measure(binary, name, timed_runs):
    """Returns the cost of one operation."""
    once, twice = (count([binary, name, times * COUNT]) for times in (1, 2))
    counts = ((two - one) / COUNT for one, two in zip(once, twice))
    runs = [float(output([binary, name, str(TIMED_COUNT)])) for _ in range(timed_runs)]
    return Cost(*counts, min(runs, default=0))


def measure_command(binary, name):
    """Like `measure`, without a time. The client is left out, and the nodes' start."""
    only_nodes = ["--dump-before=commands::measure::<*>", "--toggle-collect=*SimPlatform>::run"]
    counts = count([binary, *name.split("-on-"), COMMANDS_COUNT], only_nodes + CACHES)
    return Cost(*(one / COMMANDS_COUNT for one in counts))


def count(command, flags=()):
    """Returns the instructions, allocations and misses of one run."""
    with tempfile.TemporaryDirectory() as folder:
        profile = Path(folder) / "callgrind.out"
        tool = ["valgrind", "--tool=callgrind", "-q", f"--callgrind-out-file={profile}", *flags]
        environment = os.environ | {"GLIBC_TUNABLES": TUNABLES}
        words = [*tool, *map(str, command)]
        done = subprocess.run(words, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        # Callgrind does not complain of a name that matches nothing, and would count the start too.
        if any(flag.startswith("--dump-before=") for flag in flags):
            assert profile.with_suffix(".out.1").exists(), "no function marks the end of the start"
        return read_profile(profile.read_text(), str(Path(command[0]).resolve()))


def read_profile(text, binary):
    """Returns the instructions executed in `binary` itself, the number of allocator calls, and the
    misses of those instructions. libc is excluded, because its memcpy differs between processors.

    Callgrind defines each function or object name once, as `fn=(7) malloc` or `cfn=(7) malloc`, and
    then refers to it as `cfn=(7)`. A `calls=` line gives the call count. The line after it is the
    inclusive cost of those calls, which is skipped to avoid counting it twice.
    """
    names, objects = {}, {}
    callee, is_own, is_call = None, False, False
    allocations = instructions = misses = 0
    for line in text.splitlines():
        if found := re.match(r"(c?)ob=\((\d+)\)(?: (.*))?$", line):
            called, number, name = found.groups()
            if name is not None:
                objects[number] = name
            is_own = is_own if called else objects[number] == binary
        elif found := re.match(r"[+*-]?\d* ([\d ]+)$", line):
            if is_own and not is_call:
                # Instructions, reads, writes, instructions missed, ...; trailing zeros are omitted.
                events = [*map(int, found.group(1).split()), 0, 0, 0]
                instructions += events[0]
                misses += events[3]
            is_call = False
        elif found := re.match(r"(c?)fn=\((\d+)\)(?: (.*))?$", line):
            called, number, name = found.groups()
            if name is not None:
                names[number] = name
            callee = names[number] if called else callee
        elif found := re.match(r"calls=(\d+) ", line):
            allocations += int(found.group(1)) if callee in ALLOCATORS else 0
            is_call = True
    # Every run allocates at least its arguments, so zero means that the profile was misparsed.
    assert allocations > 0, "no allocation was seen in the profile"
    assert instructions > 0, f"{binary} is not in the profile"
    return instructions, allocations, misses


def report(measured, baseline):
    heading = "scenario instructions apart baseline allocations misses ns apart bar".split()
    print("{:22} {:>12} {:>8} {:>9} {:>11} {:>7} {:>8} {:>8} {:>6}".format(*heading))
    for name, (instructions, allocations, misses, wall) in measured.items():
        own_instructions, own_wall = apart(measured, name)
        held = f"{baseline[name].instructions:.0f}" if name in baseline else "-"
        bar = f"{BARS[name]}" if name in BARS else ""
        print(
            f"{name:22} {instructions:12.1f} {own_instructions:8.1f} {held:>9} {allocations:11.2f}"
            f" {misses:7.0f} {wall:8.1f} {own_wall:8.1f} {bar:>6}"
        )


def apart(measured, name):
    """Returns instructions and nanoseconds without the overhead."""
    around = measured.get(OVERHEADS.get(name), Cost())
    own = measured[name]
    return own.instructions - around.instructions, own.nanoseconds - around.nanoseconds


def verdict(measured, baseline, expected):
    failures = [f"{name}: not in the baseline" for name in sorted(expected - set(baseline))]
    for name, (instructions, allocations, misses, _) in measured.items():
        if name not in baseline:
            continue
        held_instructions, held_allocations, held_misses, _ = baseline[name]
        if instructions > held_instructions * (1 + TOLERANCE):
            rise = 100 * (instructions / held_instructions - 1)
            failures.append(f"{name}: {rise:.1f} % more instructions than the baseline")
        if allocations > held_allocations + (0.1 if name in COMMANDS else 0.01):
            failures.append(f"{name}: {allocations:.2f} allocations, {held_allocations:.2f} before")
        if misses > held_misses * (1 + MISSES_TOLERANCE) + MISSES_SLACK:
            failures.append(f"{name}: {misses:.0f} cache misses, {held_misses:.0f} before")
    for name, limit in BARS.items():
        if name in measured and apart(measured, name)[1] > limit:
            failures.append(f"{name}: over its target of {limit} ns")
    for failure in failures:
        print(f"FAILED {failure}")
    if failures:
        print("If this is intended, or the toolchain changed, run perf/run instructions --update.")
    return 1 if failures else 0


def compiler():
    return f"{output(['rustc', '--version']).strip()} on {platform.machine()}"


def read_baseline():
    rows = (line.split() for line in BASELINE.read_text().splitlines())
    rows = (row for row in rows if row and row[0] != "#")
    return {name: Cost(*map(float, counts)) for name, *counts in rows}


def write_baseline(measured):
    lines = [
        "# Instructions, allocations and misses of each, from perf/run instructions --update",
        f"# with {compiler()}.",
    ]
    for name, (instructions, allocations, misses, _) in measured.items():
        lines.append(f"{name} {instructions:.1f} {allocations:.2f} {misses:.0f}")
    BASELINE.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    sys.exit(main())
