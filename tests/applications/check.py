"""Runs each program while the primary is killed and restarted, and checks its journal.

Usage: check.py PORT STARLING [NAME...], where the nodes listen on PORT and the two ports after it.

Each program gets a new cluster. Each of the two non-primary nodes gets a client, which turns each
number on its stdin into a job or a request, and for queues also a worker. This script retries
nothing and restarts no client or worker: one that exits early is a failure. Only under many kills
are the workers of RQ and arq restarted, since they exit whenever a connection ends.

A name that ends with `-home` runs on two datacenters, with one client and worker in each. The
keyspace has its home in the first, whose primary is the one that is killed.

Under a name that ends with `-cut`, a worker's node is without its majority for OUTAGE seconds; with
`-away`, it is without its home. `multidb` and `haproxy` must move a client between datacenters.
"""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from functools import partial
from pathlib import Path

import redis

PORT = int(sys.argv[1])
PORTS = [PORT, PORT + 1, PORT + 2]
STARLING = os.path.abspath(sys.argv[2])
SOURCES = Path(__file__).resolve().parent
TIMEOUT_SECONDS = 40
# The rate limit, out of 300 requests. It is reached after the last change of primary, so a lost
# increment is detected.
LIMIT = 275
KILLS = int(os.environ.get("KILLS", 2))
OUTAGE_SECONDS = int(os.environ.get("OUTAGE", 0))
MOVE_SECONDS = 15


class Failure(Exception):
    """A program behaved differently than with Redis."""


def require(is_true, complaint):
    if not is_true:
        raise Failure(complaint)


def primaries():
    """The nodes of the first datacenter that claim to be primary; one is for all keys."""
    with redis.Redis("127.0.0.1", PORTS[1], protocol=2) as client:
        owners = json.loads(client.execute_command("STARLING", "TRACE", "any"))["owners"]
    return {owner["node"] for owner in owners if owner["is_primary"]} & {1, 2, 3}


def take_over():
    """Asks node 1 to become primary; false if it cannot yet."""
    with contextlib.suppress(redis.RedisError), redis.Redis("127.0.0.1", PORT) as client:
        return client.execute_command("STARLING", "FAILOVER")
    return False


class Run:
    """A cluster, the processes of one program, and the folder that they all write in."""

    def __init__(self, name):
        self.folder = Path(tempfile.mkdtemp(prefix=f"{name}-"))
        (self.folder / "journal").touch()
        self.has_home = name.endswith(("-home", "-away"))
        self.has_two_datacenters = self.has_home or name in ("multidb", "haproxy")
        self.processes = {}
        self.clients = []
        self.fed_count = 0

    def spawn(self, name, command, port):
        environment = dict(os.environ, PORT=str(port), RQ_REDIS_URL=f"redis://127.0.0.1:{port}")
        with open(self.folder / f"{name}.log", "w") as log:
            self.processes[name] = subprocess.Popen(
                command, cwd=self.folder, env=environment, stdin=subprocess.PIPE, bufsize=0,
                stdout=log, stderr=log, start_new_session=True)
        return self.processes[name]

    def start_cluster(self):
        flags = ["--nodes", "6", "--dcs", "2", "--dc-latency", "5ms"] * self.has_two_datacenters
        self.spawn("up", [STARLING, "up", "--data", "data", "--port", str(PORT), *flags], PORT)
        self.wait("the cluster starts", lambda: "ready:" in (self.folder / "up.log").read_text())
        self.wait_for_first_node()
        if self.has_home:
            with redis.Redis("127.0.0.1", PORT) as first:
                first.execute_command("STARLING", "KEYSPACE", "db0", "HOME", "dc1")

    def begin(self, client, worker=None):
        self.start_cluster()
        for port in [PORTS[1], PORT + 4] if self.has_home else PORTS[1:]:
            self.clients.append(self.spawn(f"client-{port}", client, port))
            if worker:
                self.spawn(f"worker-{port}", worker, port)
        self.wait("the clients start", lambda: len(self.noted("ready")) == 2)
        self.feed(80)
        self.wait_for_answers()
        if worker:
            self.wait_for_jobs()

    @contextlib.contextmanager
    def workers_held(self):
        """Blocks both workers inside a job, so that neither has a write in flight."""
        (self.folder / "hold").touch()
        self.feed(4)
        self.wait("both workers are in a job", lambda: len(self.noted("held")) == 2)
        yield
        (self.folder / "hold").unlink()

    def kill_primary(self):
        """Pauses the primary and then kills it, so that writes are always in flight."""
        self.wait_for_first_node()
        self.feed(60)
        self.wait("work is under way", lambda: self.answered_count() >= self.fed_count - 45)
        self.control("pause")
        self.feed(180 - self.fed_count)
        time.sleep(0.2)
        self.control("kill")
        self.wait_for_answers()

    def bring_back_and_finish(self):
        """Restarts the node; load continues while it catches up, becomes primary, and
        afterwards."""
        unanswered = self.noted("unanswered")
        require(len(unanswered) <= 2, f"more failed than were in flight: {unanswered}")
        self.control("start")
        self.feed(60)
        self.wait_for_first_node()
        self.feed(300 - self.fed_count)
        self.wait_for_answers()
        require(self.noted("unanswered") == unanswered, "a write failed when the node came back")
        if self.noted("ran"):
            self.wait_for_jobs()
        for client in self.clients:
            client.stdin.close()
        self.wait("the clients have all results",
                  lambda: all(client.poll() == 0 for client in self.clients))

    def stop(self):
        (self.folder / "hold").unlink(missing_ok=True)
        for name, process in reversed(self.processes.items()):
            if name == "up":
                process.terminate()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(TIMEOUT_SECONDS)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def control(self, verb):
        self.order(verb, "1")

    def order(self, *words):
        subprocess.run([STARLING, "up", *words, "--data", self.folder / "data"], check=True)

    def feed(self, count):
        for number in range(self.fed_count, self.fed_count + count):
            self.clients[number % len(self.clients)].stdin.write(b"%d\n" % number)
        self.fed_count += count

    def wait(self, what, is_done, seconds=TIMEOUT_SECONDS):
        end = time.monotonic() + seconds
        while True:
            for name, process in self.processes.items():
                status = process.poll()
                is_well = status is None or (status == 0 and process.stdin.closed)
                require(is_well, f"{name} ended with status {status}")
            if is_done():
                return
            require(time.monotonic() < end, f"not within {seconds} s: {what}")
            time.sleep(0.01)

    def wait_for_first_node(self):
        self.wait("node 1 is the primary", lambda: take_over() and primaries() == {1})

    def wait_for_answers(self):
        self.wait("the clients are answered", lambda: self.answered_count() == self.fed_count)

    def wait_for_jobs(self, kept=set):
        def missing():
            unrun = set(self.noted("acknowledged")) - set(self.noted("ran"))
            return sorted(unrun - kept(), key=int)

        try:
            self.wait("every acknowledged job runs", lambda: not missing())
        except Failure as failure:
            raise Failure(f"{failure}; the first that did not run: {missing()[:10]}") from None

    def answered_count(self):
        return len(self.noted("acknowledged", "unanswered"))

    def noted(self, *events):
        return [value for event, value in self.journal() if event in events]

    def journal(self):
        return [line.split(" ") for line in (self.folder / "journal").read_text().split("\n")[:-1]]


def judge_jobs(run):
    runs = Counter(run.noted("ran"))
    twice = [job for job, count in runs.items() if count > 1]
    require(not twice, f"jobs ran twice: {twice}")
    return f"{len(runs)} jobs ran, each once"


def plain_queue(run, source, worker):
    """Kills the primary while jobs run and are enqueued, but not during a pop or a completion.

    If the reply to a pop is lost, Celery and Sidekiq lose the job, and RQ marks it failed minutes
    later. The same happens with Redis, so the workers' error handling is not checked.
    """
    run.begin(["ruby" if source.endswith(".rb") else "python", SOURCES / source], worker)
    with run.workers_held():
        run.kill_primary()
    run.wait_for_jobs()
    run.bring_back_and_finish()
    return judge_jobs(run)


def node_queue(run, source):
    """Kills the primary at any point in the workers' cycle: these queues guarantee no loss."""
    run.begin(["node", SOURCES / source], ["node", SOURCES / source, "worker"])
    run.kill_primary()
    run.bring_back_and_finish()
    return judge_jobs(run)


def abandoned_in_rq():
    """The jobs that a worker has taken. If it exits, RQ lists them as failed a minute later."""
    with redis.Redis("127.0.0.1", PORTS[1], decode_responses=True) as client:
        taken = client.lrange("rq:queue:default:intermediate", 0, -1)
        for registry in ("rq:wip:default", "rq:failed:default"):
            taken += [entry.split(":")[0] for entry in client.zrange(registry, 0, -1)]
        calls = [client.hget(f"rq:job:{job}", "description") for job in taken]
    return {call.removeprefix("journal.double(").removesuffix(")") for call in calls}


def restarted(command):
    return ["sh", "-c", f"while true; do {command}; done"]


def many_kills(run, client, worker, jobs_count, kept=set):
    """Kills the primary again and again under load. A job may run twice, as with Redis."""
    run.begin(client, worker)
    for kill in range(KILLS):
        run.wait_for_first_node()
        enough = run.fed_count + 10
        run.feed(jobs_count)
        run.wait("work is under way", lambda: run.answered_count() >= enough)
        # What a paused primary has not read is lost; other writes may have reached a follower.
        if kill % 2 == 0:
            run.control("pause")
        run.control("kill")
        run.wait_for_answers()
        run.control("start")
        run.wait_for_jobs(kept)
    ran = set(run.noted("ran"))
    left = set(run.noted("acknowledged")) - ran
    return f"{len(ran)} jobs ran and {len(left)} are still held, through {KILLS} kills"


def outage(run, client, worker):
    """Cuts the only worker off while it is idle. It must live, and run what is queued then."""
    run.start_cluster()
    run.clients.append(run.spawn("client", client, PORT))
    run.spawn("worker", worker, PORT + 4 if run.has_home else PORTS[2])
    run.feed(10)
    run.wait_for_answers()
    run.wait_for_jobs()
    # RQ's worker exits if it cannot record the end of a job, as it does when Redis dies.
    time.sleep(2)
    run.order(*(["cut", "dc1", "dc2"] if run.has_home else ["partition", "1,2", "3"]))
    end = time.monotonic() + OUTAGE_SECONDS
    run.feed(10)
    run.wait("the outage ends", lambda: time.monotonic() > end, OUTAGE_SECONDS + 1)
    require(len(run.noted("ran")) == 10, "a job ran at the node that was cut off")
    run.order("heal")
    healed_at = time.monotonic()
    # RQ waits up to a minute between its attempts.
    run.wait("the worker resumes", lambda: len(run.noted("ran")) > 10, 60 + TIMEOUT_SECONDS)
    pause = time.monotonic() - healed_at
    run.wait_for_answers()
    run.wait_for_jobs()
    return f"{judge_jobs(run)}; resumed after {pause:.0f} s"


def moves(run, how):
    """Takes the majority of the first datacenter away and back, under a client that writes."""
    def writes_at(port):
        start = len(run.noted("wrote"))
        began = time.monotonic()
        run.wait(f"the client writes at port {port}",
                 lambda: str(port) in run.noted("wrote")[start:], MOVE_SECONDS)
        return f"{time.monotonic() - began:.0f} s"

    run.start_cluster()
    if how == "haproxy":
        run.spawn("haproxy", ["haproxy", "-db", "-f", SOURCES / "haproxy.cfg"], PORT)
    run.spawn("client", ["python", SOURCES / "with_failover.py", how], PORT)
    writes_at(PORT)
    for node in "23":
        run.order("kill", node)
    there = writes_at(PORT + 3)
    for node in "23":
        run.order("start", node)
    return f"moved in {there}, and back in {writes_at(PORT)}"


def balanced(run):
    """Socket.IO and BullMQ behind a round-robin HAProxy, with and without the first primary."""
    def is_listening():
        with contextlib.suppress(redis.RedisError), redis.Redis("127.0.0.1", PORT + 6) as client:
            return client.ping()

    run.start_cluster()
    run.spawn("haproxy", ["haproxy", "-db", "-f", SOURCES / "round-robin.cfg"], PORT)
    run.wait("HAProxy listens", is_listening)
    run.clients.append(run.spawn("client", ["node", SOURCES / "with_balancer.cjs"], PORT + 6))
    for verb in (None, "kill", "start"):
        if verb:
            run.control(verb)
        run.feed(10)
        run.wait_for_answers()
    require(len(set(run.noted("node"))) == 3, "the clients were not at all nodes")
    require(not run.noted("unanswered"), "a request has failed")
    return "each server found all sockets, and the queue all workers"


def lock(run):
    run.begin(["python", SOURCES / "with_lock.py"])
    run.kill_primary()
    run.bring_back_and_finish()
    holders_count, possible = 0, {0}
    for event, value in run.journal():
        holders_count += (event == "entered") - (event == "left")
        require(holders_count <= 1, "two clients held the lock at once")
        if event == "read":
            require(int(value) in possible, f"the counter was {value}, not one of {possible}")
            # Until the SET is acknowledged, it may or may not have been applied.
            possible = {int(value), int(value) + 1}
        elif event == "wrote":
            possible = {int(value)}
    return f"counted to {max(possible)}"


def limiter(run):
    run.begin(["python", SOURCES / "with_limiter.py", str(LIMIT)])
    run.kill_primary()
    run.bring_back_and_finish()
    # A request that ended in an error was not admitted, but may have been counted.
    least = LIMIT - len(run.noted("unanswered"))
    for strategy in ("fixed-window", "moving-window"):
        statuses = Counter(run.noted(strategy))
        is_right = set(statuses) == {"200", "429"} and least <= statuses["200"] <= LIMIT
        require(is_right, f"{strategy} with a limit of {LIMIT} answered {dict(statuses)}")
    return f"no more than {LIMIT} admitted"


def cache(run):
    run.begin(["python", SOURCES / "with_cacheops.py"])
    run.kill_primary()
    run.bring_back_and_finish()
    wrong = run.noted("wrong")
    require(not wrong, f"reads were stale or not cached (written:read:cached): {wrong[:10]}")
    return f"{len(run.noted('right'))} reads were fresh, and every second one cached"


def stream_queue(run):
    """Kills the primary at any point in the workers' cycle. A job may run twice, as with Redis."""
    def is_all_done():
        # Taskiq looks for what is pending only after it has received a job.
        if pending := client.xpending("taskiq", "taskiq")["pending"]:
            run.feed(1)
            run.wait_for_answers()
            time.sleep(0.2)
        return not pending

    worker = ["taskiq", "worker", "with_taskiq:broker", "--workers", "1"]
    run.begin(["python", SOURCES / "with_taskiq.py"], worker)
    run.kill_primary()
    with redis.Redis("127.0.0.1", PORTS[1]) as client:
        run.wait("no job is pending", is_all_done)
    run.wait_for_jobs()
    run.bring_back_and_finish()
    runs = Counter(run.noted("ran"))
    return f"{len(runs)} jobs ran, {sum(count > 1 for count in runs.values())} of them twice"


CELERY_WORKER = ["sh", "-c", 'exec celery -A with_celery worker --concurrency 1 -n "at$PORT"']
RQ = ["python", SOURCES / "with_rq.py"]
RQ_WORKER = restarted("rq worker --worker-class rq.worker.SimpleWorker")
ARQ = [Path(os.environ["ARQ"]) / "python", SOURCES / "with_arq.py"]
ARQ_WORKER = restarted('"$ARQ/arq" with_arq.WorkerSettings')
LARAVEL = ["php", SOURCES / "with_laravel.php"]
SIDEKIQ_WORKER = ["sidekiq", "--require", SOURCES / "with_sidekiq.rb", "--concurrency", "1"]
PROGRAMS = {
    "celery": lambda run: plain_queue(run, "with_celery.py", CELERY_WORKER),
    "bull": lambda run: node_queue(run, "with_bull.cjs"),
    "balanced": balanced,
    "lock": lock,
    "limiter": limiter,
    "cacheops": cache,
    "taskiq": stream_queue,
    "rq": lambda run: plain_queue(run, "with_rq.py", ["rq", "worker"]),
    "bullmq": lambda run: node_queue(run, "with_bullmq.cjs"),
    "sidekiq": lambda run: plain_queue(run, "with_sidekiq.rb", SIDEKIQ_WORKER),
    "laravel": lambda run: many_kills(run, LARAVEL, [*LARAVEL, "worker"], 600),
    "rq-kills": lambda run: many_kills(run, RQ, RQ_WORKER, 200, abandoned_in_rq),
    "arq": lambda run: many_kills(run, ARQ, ARQ_WORKER, 300),
}
PROGRAMS |= {f"{name}-home": PROGRAMS[name] for name in ("rq", "bullmq", "lock")}
BULLMQ = ["node", SOURCES / "with_bullmq.cjs"]
QUEUES = {
    "celery": (["python", SOURCES / "with_celery.py"], CELERY_WORKER),
    # Its pop then times out after 15 s, so that it also tries to write during the outage.
    "rq": (RQ, ["rq", "worker", "--worker-ttl", "30"]),
    "bullmq": (BULLMQ, [*BULLMQ, "patient"]),
    "sidekiq": (["ruby", SOURCES / "with_sidekiq.rb"], SIDEKIQ_WORKER),
}
if OUTAGE_SECONDS:
    for queue, (client, worker) in QUEUES.items():
        for fault in ("cut", "away"):
            PROGRAMS[f"{queue}-{fault}"] = partial(outage, client=client, worker=worker)
    PROGRAMS |= {how: partial(moves, how=how) for how in ("multidb", "haproxy")}


def passes(name):
    run, began = Run(name), time.monotonic()
    try:
        outcome = PROGRAMS[name](run)
    except (Failure, OSError, redis.RedisError, subprocess.CalledProcessError) as failure:
        for log in sorted(run.folder.glob("*.log")):
            print(f"{log.name}:", *log.read_text().splitlines()[-30:], sep="\n    ")
        print(f"FAILED: {name}: {failure}; journal, logs and data stay in {run.folder}")
        return False
    finally:
        run.stop()
    print(f"-- {name}: {outcome}; {len(run.noted('unanswered'))} of {run.fed_count} calls"
          f" unanswered; {time.monotonic() - began:.0f} s")
    shutil.rmtree(run.folder)
    return True


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("FAILED: interrupted"))
    names = sys.argv[3:] or list(PROGRAMS)
    if not set(names) <= set(PROGRAMS):
        sys.exit(f"FAILED: the programs are {', '.join(PROGRAMS)}")
    failed = [name for name in names if not passes(name)]
    if failed:
        sys.exit(f"FAILED: {', '.join(failed)}")


if __name__ == "__main__":
    main()
