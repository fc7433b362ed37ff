"""The applications of the bad week, each with the ledger by which its data is judged.

An application runs in both datacenters, with one thread in each. `request` sends one request and
records its outcome. `check` compares what a server holds with the ledger, and yields complaints.
"""

import hashlib
import random
import subprocess
import time
from collections import Counter, defaultdict
from enum import Enum
from pathlib import Path

import limits
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

# A repeated request would count twice, so the libraries must not repeat any.
OPTIONS = {"socket_timeout": 5, "retry": Retry(NoBackoff(), 0), "decode_responses": True}
DAY_SECONDS = 86_400


class Outcome(Enum):
    ACKNOWLEDGED = "acknowledged"
    # The server has replied with an error, so the write must never take effect.
    REFUSED = "refused"
    # There was no reply, so the write may have taken effect.
    UNKNOWN = "unknown"


def connect(port, database):
    return redis.Redis("127.0.0.1", port, db=database, **OPTIONS)


class Application:
    def __init__(self, ports):
        self.clients = {dc: connect(port, self.database) for dc, port in ports.items()}
        self.complaints = []
        self.errors = Counter()

    def attempt(self, send):
        """Returns the outcome of a request, and its reply if there is one."""
        try:
            return Outcome.ACKNOWLEDGED, send()
        except redis.RedisError as error:
            self.errors[str(error).rpartition("caused error: ")[2][:60]] += 1
            is_reply = isinstance(error, redis.ResponseError | redis.BusyLoadingError)
            return Outcome.REFUSED if is_reply else Outcome.UNKNOWN, None


def check_count(what, found, outcomes):
    least = outcomes[Outcome.ACKNOWLEDGED]
    most = least + outcomes[Outcome.UNKNOWN]
    if not least <= found <= most:
        yield f"{what} is {found}, and must be from {least} to {most}"


class Cache(Application):
    """Cache-aside, over far more keys than fit. Any entry may be gone, but none may be wrong."""

    name, database, rate = "cache", 0, 100

    def __init__(self, ports, lifetime_seconds):
        super().__init__(ports)
        self.lifetime_seconds = lifetime_seconds

    @staticmethod
    def page(key):
        return hashlib.shake_128(key.encode()).hexdigest(500)

    def request(self, dc, _):
        key = f"page:{int(1_000_000 * random.random() ** 4)}"

        def read_through():
            found = self.clients[dc].get(key)
            if found is None:
                self.clients[dc].set(key, self.page(key), ex=self.lifetime_seconds)
            elif found != self.page(key):
                self.complaints.append(f"{key} had another value")

        return self.attempt(read_through)[0]

    def check(self, client):
        keys = list(client.scan_iter(count=1000))
        for first in range(0, len(keys), 100):
            batch = keys[first : first + 100]
            for key, value in zip(batch, client.mget(batch)):
                if value not in (None, self.page(key)):
                    yield f"{key} has another value"


class Sessions(Application):
    """Logins, saves and logouts. Each returns the value before it, and so judges the last write."""

    name, database, rate = "sessions", 1, 20

    def __init__(self, ports):
        super().__init__(ports)
        self.possible = defaultdict(lambda: {None})

    def request(self, dc, number):
        client = self.clients[dc]
        key = f"session:{dc}:{random.randrange(200)}"
        value = None if number % 5 == 0 else f"saved {number}"
        if value is None:
            outcome, before = self.attempt(lambda: client.getdel(key))
        else:
            outcome, before = self.attempt(lambda: client.set(key, value, ex=DAY_SECONDS, get=True))
        if outcome is Outcome.ACKNOWLEDGED:
            self.complaints += self.check_value(key, before)
            self.possible[key] = {value}
        elif outcome is Outcome.UNKNOWN:
            self.possible[key].add(value)
        return outcome

    def check_value(self, key, found):
        if found not in self.possible[key]:
            yield f"{key} is {found!r}, and must be one of {self.possible[key]}"

    def check(self, client):
        for key in self.possible:
            yield from self.check_value(key, client.get(key))


class Limiters(Application):
    """Fixed windows of the library `limits`. Each caller sends twice what it may."""

    name, database, rate = "rate limiters", 2, 20
    LIMIT = limits.parse("50 per day")

    def __init__(self, ports):
        super().__init__(ports)
        url = lambda port: f"redis://127.0.0.1:{port}/{self.database}"
        storage = lambda port: limits.storage.RedisStorage(url(port), **OPTIONS)
        strategy = limits.strategies.FixedWindowRateLimiter
        self.limiters = {dc: strategy(storage(port)) for dc, port in ports.items()}
        self.hits = defaultdict(Counter)

    def request(self, dc, number):
        caller = f"{dc}-{number // (2 * self.LIMIT.amount)}"
        outcome, is_admitted = self.attempt(lambda: self.limiters[dc].hit(self.LIMIT, caller))
        hits = self.hits[caller]
        hits[outcome] += 1
        least = hits[Outcome.ACKNOWLEDGED]
        if is_admitted and least > self.LIMIT.amount:
            self.complaints.append(f"{caller} was admitted over its limit")
        if is_admitted is False and least + hits[Outcome.UNKNOWN] <= self.LIMIT.amount:
            self.complaints.append(f"{caller} was rejected below its limit")
        return outcome

    def check(self, client):
        for caller, hits in self.hits.items():
            key = f"LIMITS:{self.LIMIT.key_for(caller)}"
            yield from check_count(key, int(client.get(key) or 0), hits)


class Leaderboard(Application):
    """Both datacenters add to the scores of the same players."""

    name, database, rate = "leaderboard", 3, 20

    def __init__(self, ports):
        super().__init__(ports)
        self.points = {dc: defaultdict(Counter) for dc in ports}

    def request(self, dc, _):
        player = f"player {random.randrange(2_000)}"
        outcome, _ = self.attempt(lambda: self.clients[dc].zincrby("board", 1, player))
        self.points[dc][player][outcome] += 1
        return outcome

    def check(self, client):
        scores = dict(client.zrange("board", 0, -1, withscores=True))
        for player in set(scores).union(*self.points.values()):
            points = sum((of_dc[player] for of_dc in self.points.values()), Counter())
            yield from check_count(player, int(scores.get(player, 0)), points)


class Profiles(Application):
    """Both datacenters edit the same JSON documents: a transaction adds a visit and counts it."""

    name, database, rate = "JSON profiles", 4, 10
    COUNT = 200

    def __init__(self, ports):
        super().__init__(ports)
        self.visits = defaultdict(dict)
        for index in range(self.COUNT):
            self.clients["dc1"].json().set(f"profile:{index}", "$", {"count": 0, "visits": []})
        self.clients["dc1"].wait(5, 10_000)

    def request(self, dc, number):
        key = f"profile:{random.randrange(self.COUNT)}"
        visit = f"{dc}-{number}"
        transaction = self.clients[dc].json().pipeline()
        transaction.arrappend(key, "$.visits", visit).numincrby(key, "$.count", 1)
        outcome, _ = self.attempt(transaction.execute)
        self.visits[key][visit] = outcome
        return outcome

    def check(self, client):
        for key, outcomes in self.visits.items():
            profile = client.json().get(key) or {"count": 0, "visits": []}
            if profile["count"] != len(profile["visits"]):
                yield f"{key} counts {profile['count']} visits, and lists {len(profile['visits'])}"
            found = Counter(profile["visits"])
            for visit, outcome in outcomes.items():
                yield from check_count(f"{visit} in {key}", found[visit], Counter([outcome]))


class Jobs(Application):
    """BullMQ in a keyspace whose home is dc1, with a producer and a worker in each datacenter."""

    name, database, rate = "job queue", 5, 5

    def __init__(self, ports, folder):
        super().__init__(ports)
        self.clients["dc1"].execute_command("STARLING", "KEYSPACE", "db5", "HOME", "dc1")
        self.journal = Path(folder, "jobs")
        self.journal.touch()
        self.acknowledged = set()
        program = ["node", Path(__file__).with_name("queue.cjs")]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        self.processes = {
            dc: subprocess.Popen([*program, str(port), str(self.database), self.journal], **pipes)
            for dc, port in ports.items()
        }

    def request(self, dc, number):
        job = f"{dc}-{number}"
        print(job, file=self.processes[dc].stdin)
        answer = self.processes[dc].stdout.readline().strip()
        if answer != "acknowledged":
            self.errors[answer[:60]] += 1
            return Outcome.UNKNOWN
        self.acknowledged.add(job)
        return Outcome.ACKNOWLEDGED

    def finish(self):
        """Waits for the workers. As with Redis, a job runs again if its completion got no reply."""
        end = time.monotonic() + 60
        runs = lambda: Counter(self.journal.read_text().split())
        while (left := self.acknowledged - set(runs())) and time.monotonic() < end:
            time.sleep(0.2)
        self.complaints += (f"job {job} never ran" for job in left)
        return sum(count > 1 for count in runs().values())

    def stop(self):
        for process in self.processes.values():
            process.kill()
            process.wait()

    def check(self, _):
        return []
