"""A bad week, compressed: `week.py SECONDS RECORD`.

Six applications run in each of two datacenters, behind HAProxy, while an archiver backs the cluster
up. The datacenters are partitioned for half of the run, and meanwhile dc1 has the faults in FAULTS.
Then every node, and a restore of the backup, is compared with the applications' ledgers.

Fails if an acknowledged write is missing or doubled, if a refused one has taken effect, or if an
application got no acknowledgement for OUTAGE_SECONDS_MAX. Only the job queue in dc2 may stop, from
the partition until the datacenters have caught up, which must take less than
CONVERGENCE_SECONDS_MAX: causal order puts its commands behind the backlog.
What was measured is written to RECORD, for plot.py.
"""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from pathlib import Path
from typing import NamedTuple

import redis
import servers
from applications import Cache, Jobs, Leaderboard, Limiters, Outcome, Profiles, Sessions, connect

SECONDS = int(sys.argv[1])
PORT = 7901
RESTORED_PORT = 7911
PROXIES = {"dc1": 7908, "dc2": 7909}
NODES = range(1, 7)
METRICS = {"disk": "starling_disk_used_bytes"}
# The cache writes several times as much.
MAXMEMORY = min(32_000_000, max(3_000_000, SECONDS * 30_000))
# What a node may have resident in the last tenth of the run, when all faults are long over.
RESIDENT_MAX = 200_000_000
SMALL_DISK = "size=1536m"
OUTAGE_SECONDS_MAX = 20
CONVERGENCE_SECONDS_MAX = 120
# The longest that the server lets one command wait.
WAIT_SECONDS_MAX = 60
SAMPLES_COUNT = 240
# When the datacenters are partitioned, as parts of the run.
PARTITION = (0.15, 0.65)
PARTITIONED = "partition"
CATCHING_UP = "healed, catching up"


class Request(NamedTuple):
    ended: float
    took: float
    outcome: Outcome


class Week:
    def __init__(self, up):
        self.up = up
        self.begun = time.monotonic()
        self.requests = defaultdict(list)
        self.samples = []
        self.faults = []
        self.small_disk = None
        self.ended = None
        self.has_caught_up = False
        self.is_over = threading.Event()

    def now(self):
        return time.monotonic() - self.begun

    def sleep_until(self, part):
        time.sleep(max(0, part * SECONDS - self.now()))

    @contextlib.contextmanager
    def fault(self, name):
        began = self.now()
        print(f"{began:6.0f} s  {name}")
        yield
        self.faults.append({"name": name, "from": began, "until": self.now()})

    def drive(self, application, dc):
        """Sends requests at the application's rate, or as fast as they are answered."""
        requests = self.requests[application.name, dc]
        while not self.is_over.is_set():
            began = self.now()
            outcome = application.request(dc, len(requests))
            requests.append(Request(self.now(), self.now() - began, outcome))
            self.is_over.wait(began + 1 / application.rate - self.now())

    def sample(self):
        while not self.is_over.wait(max(1, SECONDS / SAMPLES_COUNT)):
            for node in NODES:
                # A node that is down leaves a gap.
                with contextlib.suppress(OSError, ValueError):
                    figures = self.up.figures(node, METRICS)
                    self.samples.append({"at": self.now(), "node": node, **figures})

    def start(self, *nodes):
        for node in nodes:
            self.up.order("start", node)
        for node in nodes:
            self.up.wait_until_ready(node, 300)

    def crash_primary(self):
        node = self.up.primary()
        self.up.order("kill", node)
        time.sleep(0.03 * SECONDS)
        self.start(node)

    def crash_all(self):
        for node in (1, 2, 3):
            self.up.order("kill", node)
        self.start(1, 2, 3)

    def replace_disk(self):
        self.up.order("kill", 2)
        data = Path(self.up.folder, "n2/data")
        shutil.rmtree(data)
        data.mkdir()
        if os.geteuid() == 0:
            subprocess.run(["mount", "-t", "tmpfs", "-o", SMALL_DISK, "tmpfs", data], check=True)
            self.small_disk = data
        self.start(2)

    def fill_disk(self):
        """Leaves the primary no free byte."""
        if self.small_disk is None:
            return print("skipped: a full disk needs root")
        connect(PORT + 1, 0).execute_command("STARLING", "FAILOVER")
        resize = lambda size: subprocess.run(["mount", "-o", f"remount,{size}", self.small_disk])
        # Shrinking fails if the node has written since the size was read.
        for _ in range(100):
            if resize(f"size={shutil.disk_usage(self.small_disk).used}").returncode == 0:
                break
        else:
            sys.exit("FAILED: the disk cannot be shrunk")
        time.sleep(0.05 * SECONDS)
        resize(SMALL_DISK).check_returncode()

    def restart_in_turn(self):
        for node in (1, 2, 3):
            pid = self.up.pid(node)
            os.kill(pid, signal.SIGTERM)
            while Path(f"/proc/{pid}").exists():
                time.sleep(0.05)
            self.start(node)
            time.sleep(0.01 * SECONDS)

    def suffer(self):
        self.sleep_until(PARTITION[0])
        with self.fault(PARTITIONED):
            self.up.order("cut", "dc1", "dc2")
            for part, name, inject in FAULTS:
                self.sleep_until(part)
                with self.fault(name):
                    inject(self)
            self.sleep_until(PARTITION[1])
        with self.fault(CATCHING_UP):
            self.up.order("heal")
            self.has_caught_up = self.await_convergence()
        print(f"{self.now():6.0f} s  {'' if self.has_caught_up else 'not '}caught up")
        self.sleep_until(1)

    def await_convergence(self):
        """Whether every node gets all writes so far in time."""
        client = redis.Redis("127.0.0.1", PORT, socket_timeout=2 * WAIT_SECONDS_MAX)
        command = ("STARLING", "AWAIT", "CONVERGED", 1000 * WAIT_SECONDS_MAX)
        tries = range(CONVERGENCE_SECONDS_MAX // WAIT_SECONDS_MAX)
        return any(client.execute_command(*command) == 1 for _ in tries)

    def find_fault(self, name):
        return next(one for one in self.faults if one["name"] == name)

    def queue_resumed_after(self):
        """How long after the heal the job queue in dc2 got its first acknowledgement."""
        healed_at = self.find_fault(CATCHING_UP)["from"]
        requests = self.requests[Jobs.name, "dc2"]
        times = (one.ended for one in requests if one.outcome is Outcome.ACKNOWLEDGED)
        return next((at for at in times if at > healed_at), self.ended) - healed_at

    def longest_outage(self, name, dc):
        """The longest time without an acknowledgement, outside the time that it must be refused."""
        requests = self.requests[name, dc]
        times = [one.ended for one in requests if one.outcome is Outcome.ACKNOWLEDGED]
        spans = [(0, self.ended)]
        if (name, dc) == (Jobs.name, "dc2"):
            cut_at = self.find_fault(PARTITIONED)["from"]
            caught_up_at = self.find_fault(CATCHING_UP)["until"]
            spans = [(0, cut_at), (caught_up_at, self.ended)]
        longest = 0
        for first, last in spans:
            inside = [first, *(at for at in times if first < at < last), last]
            longest = max(longest, *(after - before for before, after in zip(inside, inside[1:])))
        return longest

    def record(self):
        """For each application and interval: the share that was acknowledged, and latencies."""
        width = max(1, SECONDS / SAMPLES_COUNT)
        series = []
        for (name, dc), requests in self.requests.items():
            intervals = defaultdict(list)
            for request in requests:
                intervals[request.ended // width].append(request)
            for index, inside in sorted(intervals.items()):
                took = sorted(one.took for one in inside if one.outcome is Outcome.ACKNOWLEDGED)
                # By time, since a request that hangs keeps others from being sent.
                failing = sum(
                    max(one.took, 1 / RATES[name])
                    for one in inside
                    if one.outcome is not Outcome.ACKNOWLEDGED
                )
                spent = sum(max(one.took, 1 / RATES[name]) for one in inside)
                series.append({
                    "name": name,
                    "dc": dc,
                    "at": (index + 0.5) * width,
                    "available": 1 - failing / spent,
                    "p99": took[len(took) * 99 // 100] if took else None,
                })
        return {"series": series, "samples": self.samples, "faults": self.faults}


FAULTS = [
    (0.20, "primary crashes", Week.crash_primary),
    (0.28, "all of dc1 crashes", Week.crash_all),
    (0.35, "disk replaced", Week.replace_disk),
    (0.44, "disk full", Week.fill_disk),
    (0.55, "rolling restart", Week.restart_in_turn),
]
RATES = {kind.name: kind.rate for kind in (Cache, Sessions, Limiters, Leaderboard, Profiles, Jobs)}


def check_server(port, applications):
    """Compares one node's own copy with the ledgers."""
    for application in applications:
        with connect(port, application.database).client() as client:
            client.readonly()
            yield from (f"{application.name}: {one}" for one in application.check(client))


def check_nodes(applications):
    """The last writes may still be on their way, so a node gets some time."""
    end = time.monotonic() + CONVERGENCE_SECONDS_MAX
    for node in NODES:
        while found := list(check_server(PORT + node - 1, applications)):
            if time.monotonic() > end:
                yield from (f"node {node}: {one}" for one in found)
                break
            time.sleep(1)


def check_backup(archive, applications):
    # The archiver follows within a second.
    time.sleep(5)
    with servers.Up(RESTORED_PORT, "--nodes", "1", "--restore", archive):
        return [f"backup: {one}" for one in check_server(RESTORED_PORT, applications)]


def summarize(week, applications):
    """Prints a table, and yields the outages that were too long."""
    print("| application | datacenter | acknowledged | refused | unknown | longest outage, s |")
    print("|---|---|--:|--:|--:|--:|")
    for (name, dc), requests in week.requests.items():
        counts = Counter(request.outcome for request in requests)
        outage = week.longest_outage(name, dc)
        cells = [name, dc, *(f"{counts[outcome]:,}" for outcome in Outcome), f"{outage:.1f}"]
        print("|", " | ".join(cells), "|")
        if outage > OUTAGE_SECONDS_MAX:
            yield f"{name} in {dc} got no acknowledgement for {outage:.0f} s"
    print(f"the job queue in dc2 resumed {week.queue_resumed_after():.0f} s after the heal")
    for application in applications:
        for error, count in application.errors.most_common():
            print(f"{count:7} {application.name}: {error}")


def run(up, archive, stack):
    """Returns all complaints."""
    # HAProxy takes a node for healthy until its first check, and then closes its connections.
    for node in NODES:
        up.wait_until_ready(node)
    configuration = Path(__file__).with_name("haproxy.cfg")
    proxy = subprocess.Popen(["haproxy", "-q", "-db", "-f", configuration])
    stack.callback(proxy.terminate)
    while not all(servers.ask(port, "PING") for port in PROXIES.values()):
        assert proxy.poll() is None, "HAProxy has not started"
        time.sleep(0.1)
    admin = connect(PORT, 0)
    # Cache entries expire first, so only they are evicted.
    admin.config_set("maxmemory-policy", "volatile-ttl", "maxmemory", MAXMEMORY)
    jobs = Jobs(PROXIES, up.folder)
    stack.callback(jobs.stop)
    # Most of what the cache writes during the partition has expired when that heals.
    cache = Cache(PROXIES, lifetime_seconds=max(1, SECONDS // 6))
    others = (kind(PROXIES) for kind in (Sessions, Limiters, Leaderboard, Profiles))
    applications = [cache, *others, jobs]

    week = Week(up)
    unmount = lambda: week.small_disk and subprocess.run(["umount", "--lazy", week.small_disk])
    stack.callback(unmount)
    stack.callback(week.is_over.set)
    threads = [threading.Thread(target=week.sample)]
    for application in applications:
        threads += (threading.Thread(target=week.drive, args=(application, dc)) for dc in PROXIES)
    for thread in threads:
        thread.start()
    week.suffer()
    complaints = ["a thread has failed" for thread in threads if not thread.is_alive()]
    if not week.has_caught_up:
        complaints.append(f"the datacenters have not caught up in {CONVERGENCE_SECONDS_MAX} s")
    week.ended = week.now()
    week.is_over.set()
    for thread in threads:
        thread.join()
    Path(sys.argv[2]).write_text(json.dumps(week.record()))

    complaints += summarize(week, applications)
    print(f"{jobs.finish()} jobs ran twice")
    complaints += (f"{one.name}: {text}" for one in applications for text in one.complaints)
    stats = [connect(PORT + node - 1, 0).info() for node in NODES]
    print("evicted keys by node:", *(info["evicted_keys"] for info in stats))
    if not any(info["evicted_keys"] for info in stats):
        complaints.append("nothing was evicted")
    for node, info in zip(NODES, stats):
        if info["used_memory"] > 1.1 * MAXMEMORY:
            complaints.append(f"node {node} uses {info['used_memory']} bytes of {MAXMEMORY}")
        late = (one for one in week.samples if one["node"] == node and one["at"] > 0.9 * SECONDS)
        resident = max(one["resident"] for one in late)
        print(f"node {node} has at most {resident / 1e6:.0f} MB resident in the last tenth")
        if resident > RESIDENT_MAX:
            complaints.append(f"node {node} has {resident} bytes resident")
    complaints += check_nodes(applications)
    return complaints + check_backup(archive, applications)


def sample_of(complaints):
    """Yields the first few of each node and application, so that one flood hides no other."""
    groups = defaultdict(list)
    for complaint in complaints:
        groups[complaint.rpartition(": ")[0]].append(complaint)
    for source, group in groups.items():
        yield from group[:3] if source else group
        if source and len(group) > 3:
            yield f"{source}: and {len(group) - 3} more"


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("FAILED: interrupted"))
    with contextlib.ExitStack() as stack:
        archive = stack.enter_context(tempfile.TemporaryDirectory())
        flags = ["--nodes", "6", "--dcs", "2", "--dc-latency", "20ms", "--archive", archive]
        up = stack.enter_context(servers.Up(PORT, *flags))
        if complaints := run(up, archive, stack):
            sys.exit("\n".join([f"FAILED: {len(complaints)} complaints", *sample_of(complaints)]))
    print("every node and the backup agree with the ledgers")


main()
