"""Draws the record of a bad week: `plot.py RECORD PLOT`."""

import json
import math
import sys
from collections import defaultdict
from pathlib import Path

from matplotlib import pyplot, ticker

COLOURS = {"dc1": "#1f6feb", "dc2": "#c2410c"}
QUEUE = "job queue"

record = json.loads(Path(sys.argv[1]).read_text())
pyplot.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "week", "font.size": 9})
figure, panels = pyplot.subplots(4, sharex=True, figsize=(9, 8), layout="constrained")
availability, latency, memory, disk = panels


def draw_worst(panel, rows, field, worst, scale, **style):
    """Draws the worst value of some applications in each interval."""
    values = defaultdict(list)
    for row in rows:
        values[row["at"] / 60] += [] if row[field] is None else [row[field] * scale]
    times = sorted(values)
    panel.plot(times, [worst(values[at], default=math.nan) for at in times], linewidth=1, **style)


for dc, colour in COLOURS.items():
    rows = [row for row in record["series"] if row["dc"] == dc]
    merging = [row for row in rows if row["name"] != QUEUE]
    queue = [row for row in rows if row["name"] == QUEUE]
    draw_worst(availability, merging, "available", min, 100, color=colour, label=dc)
    label = f"{dc}, job queue (home in dc1)"
    draw_worst(availability, queue, "available", min, 100, color=colour, linestyle=":", label=label)
    draw_worst(latency, merging, "p99", max, 1000, color=colour)

for node in range(1, 7):
    samples = [sample for sample in record["samples"] if sample["node"] == node]
    times = [sample["at"] / 60 for sample in samples]
    style = {"color": COLOURS["dc1" if node <= 3 else "dc2"], "linewidth": 0.8}
    memory.plot(times, [sample["resident"] / 1e6 for sample in samples], **style)
    disk.plot(times, [sample["disk"] / 1e6 for sample in samples], **style)

for fault in record["faults"]:
    begin, end = fault["from"] / 60, fault["until"] / 60
    is_partition = fault["name"] == "partition"
    for panel in panels:
        colour = "#f1f3f6" if is_partition else "#fde68a"
        panel.axvspan(begin, end, color=colour, zorder=-2 if is_partition else -1)
    place = {"xycoords": ("data", "axes fraction"), "fontsize": 8, "va": "bottom"}
    name = "partition begins" if is_partition else fault["name"]
    availability.annotate(name, (begin, 1.02), rotation=40, **place)

availability.set(ylabel="available, %\n(worst application)", ylim=(-5, 105))
figure.legend(loc="outside lower center", ncols=4, fontsize=8, frameon=False)
latency.set(ylabel="p99 latency, ms\n(worst application)", yscale="log")
latency.yaxis.set_major_formatter(ticker.StrMethodFormatter("{x:g}"))
memory.set(ylabel="resident memory\nof each node, MB", ylim=0)
disk.set(ylabel="disk of each node, MB", xlabel="minutes", ylim=0, xlim=0)
for panel in panels:
    panel.spines[["top", "right"]].set_visible(False)
figure.savefig(sys.argv[2], metadata={"Date": None} if sys.argv[2].endswith(".svg") else None)
