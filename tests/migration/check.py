"""Moves data between real servers and a cluster of three nodes: check.py SERVERS [NAME...]

files    Each release writes a dump, which is imported; its payloads are restored. The cluster is
         exported, and dumped key by key, for each release from 7.0 on.
live     A server is followed under load, while the import, the primary, the link and the server are
         killed at random. Then the import is finished.
cluster  The same for a Redis Cluster, with a failover and slots that move.
sharded  The same into a sharded cluster, with writes that span its shards.
edges    Writes that are too large, a server that is still written to, and one that loses its data.
spooled  Finishing without the server applies what is spooled, and names what it leaves out.
once     A server that allows no replica is copied key by key, and MIGRATE is used.

SEED repeats the random choices.
"""

import contextlib
import os
import pathlib
import random
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import unittest.mock

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

import data
from servers import STARLING, Up, ask, free_ports

PORT = 7801
RELEASES = {
    "redis-server-6.2": (6, 2), "redis-server-7.0": (7, 0), "redis-server-7.4": (7, 4),
    "redis-server-8.8": (8, 8), "valkey-server-9.1": (9, 1),
}
SEED = int(os.environ.get("SEED", random.randrange(10**6)))


def until(what, holds, seconds=60):
    end = time.monotonic() + seconds
    while not holds():
        assert time.monotonic() < end, f"{what}: not within {seconds} s"
        time.sleep(0.05)


class Endpoint:
    def __init__(self, port):
        self.port = port

    def client(self, database=0):
        return redis.Redis(port=self.port, db=database, protocol=2, retry=Retry(NoBackoff(), 0))


class Server(Endpoint, contextlib.AbstractContextManager):
    def __init__(self, release, *flags, dump=None):
        port, bus_port = free_ports(2)
        super().__init__(port)
        self.folder, self.programs = tempfile.mkdtemp(), f"{sys.argv[1]}/{release}/bin"
        if dump:
            shutil.copy(dump, f"{self.folder}/dump.rdb")
        self.command = [f"{self.programs}/redis-server", "--port", str(port), "--dir", self.folder]
        self.command += ["--save", "", "--logfile", "log", "--sanitize-dump-payload", "yes"]
        self.command += ["--repl-diskless-sync-delay", "0", *flags]
        if "--cluster-enabled" in flags:
            self.command += ["--cluster-port", str(bus_port)]
        self.start()

    def start(self):
        self.process = subprocess.Popen(self.command)
        until("the server answers", lambda: ask(self.port, "PING") or self.process.poll())
        assert self.process.poll() is None, open(f"{self.folder}/log").read()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def __exit__(self, *_):
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)


def starling(*args, code=0):
    done = subprocess.run([STARLING, *args], capture_output=True, text=True, timeout=120)
    assert done.returncode == code, f"starling {' '.join(args)}: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def compare(what, one, other, has_field_expiry=False):
    pairs = [(one.client(number), other.client(number)) for number in data.DATABASES]
    print(f"{what}: {data.compare(what, pairs, has_field_expiry)} keys are equal")


def copy_payloads(source, target, skipped=()):
    target.client().flushall()
    for number in data.DATABASES:
        one, other = source.client(number), target.client(number)
        for key in one.scan_iter(count=1000):
            if not key.startswith(skipped):
                other.restore(key, max(0, one.pttl(key)), one.dump(key))


def files(up, cluster, rng):
    disputed_sizes(cluster)
    for release, version in RELEASES.items():
        with Server(release) as server:
            data.fill(server, version, rng, large_count=50_500 if version == (8, 8) else 0)
            server.client().save()
            starling("import", f"{server.folder}/dump.rdb")
            compare(f"a dump of {release}", server, cluster, version >= (7, 4))
            assert version < (7, 0) or cluster.client().fcall("moved", 0) == 7
            if version == (8, 8):
                export(cluster, f"{server.folder}/exported.rdb")
            else:
                copy_payloads(server, cluster)
                compare(f"payloads of {release}", server, cluster, version >= (7, 4))
            if version == (7, 0):
                copy_payloads(cluster, server)
                compare(f"payloads for {release}", cluster, server)
            cluster.client().flushall()
            cluster.client().function_flush()


def disputed_sizes(cluster):
    """Releases differ in how they store these, and crash on each other's form."""
    ours, entry = cluster.client(), {b"a": b"x" * 16_378, b"b": b"y" * 2_097_146, b"c": b"z"}
    with Server("redis-server-7.0") as old, Server("redis-server-8.8") as new:
        for server in (old, new):
            server.client().xadd("disputed", entry, "1-1")
            ours.restore("disputed", 0, server.client().dump("disputed"), replace=True)
            assert ours.xrange("disputed") == [(b"1-1", entry)]
        new.client().restore("back", 0, ours.dump("disputed"))
        assert new.client().xrevrange("back") == [(b"1-1", entry)]
        try:
            old.client().restore("back", 0, ours.dump("disputed"))
            raise AssertionError("Redis 7 took a payload that crashes it")
        except redis.ResponseError:
            pass
        command = [STARLING, "export", f"{old.folder}/disputed.rdb", "--for", "older"]
        failed = subprocess.run(command, capture_output=True, text=True)
        assert failed.returncode and "written: disputed" in failed.stderr, failed
    ours.flushall()


def export(cluster, path):
    for release, whom in [
        ("redis-server-7.0", "older"), ("valkey-server-9.1", "valkey"), ("redis-server-8.8", None)
    ]:
        if whom:
            starling("export", path, "--for", whom)
        else:
            command = ["redis-cli", "-p", str(PORT), "--rdb", path]
            subprocess.run(command, check=True, capture_output=True)
        with Server(release, dump=path) as server:
            compare(f"an export for {release}", cluster, server, whom != "older")
            assert server.client().fcall("moved", 0) == 7


class Import:
    """A running `starling import URL`, at the cluster's first node."""

    def __init__(self, up, server):
        self.spool, self.log = f"{up.folder}/spool", f"{up.folder}/import.log"
        url = f"redis://127.0.0.1:{server.port}"
        self.command = [STARLING, "import", url, "--spool", self.spool]
        open(self.log, "w").close()
        self.start()

    def start(self):
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)

    def kill(self):
        assert self.process.poll() is None, self.output()
        self.process.kill()
        self.process.wait()

    def restart(self):
        self.kill()
        self.start()

    def output(self):
        return open(self.log).read()

    def await_following(self):
        """Waits for a new line of progress that says so."""
        start = len(self.output())
        is_there = lambda: "following:" in self.output()[start:]
        until("the import follows", lambda: is_there() or self.process.poll() is not None)
        assert self.process.poll() is None, self.output()

    def finish(self):
        self.await_following()
        said = starling("import", "finish")
        assert self.process.wait(10) == 0 and ", 0 differ" in said, said
        assert "not applied" not in self.output() and not os.path.exists(self.spool), self.output()

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        self.process.kill()
        if failure:
            print(self.output())


@contextlib.contextmanager
def load(connect, rng):
    """Writes until the block ends, through any failure."""
    stopped, counts = threading.Event(), []

    def write():
        while not stopped.is_set():
            try:
                counts.append(data.write_for(connect(), 0.2, rng))
            except (redis.RedisError, redis.exceptions.RedisClusterException):
                time.sleep(0.1)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()
    assert sum(counts) > 1000, "hardly anything was written"
    time.sleep(0.1)  # brief keys expire


def kill_primary(up):
    kill_node(up, up.primary())


def kill_node(up, node):
    for step in ("kill", "start"):
        starling("up", step, str(node), "--data", up.folder)
        time.sleep(1)
    until("the cluster answers", lambda: (ask(up.port, "DBSIZE") or b"").startswith(b":"))


def live(up, cluster, rng):
    # The first sends times to live and a dump with its size, the second dates and one with a mark.
    for release in ("redis-server-6.2", "valkey-server-9.1"):
        with Server(release, "--appendonly", "yes", "--repl-backlog-size", "64mb") as server:
            data.fill(server, RELEASES[release], rng)
            with Import(up, server) as running:
                with load(lambda: server.client(rng.choice(data.DATABASES)), random.Random(SEED)):
                    follow_through_faults(up, cluster, (server, running), rng)
                    refused = starling("import", "finish", code=1)
                    assert ", 0 differ" in refused and "stop its clients first" in refused, refused
                    running.start()
                    running.await_following()
                    server.kill()
                    server.start()
                    until("it is copied again", lambda: "copying again" in running.output())
                running.finish()
                assert running.output().count("copying again") == 1, running.output()
            compare(f"following {release}", server, cluster, RELEASES[release] >= (7, 4))
            cluster.client().flushall()
            cluster.client().function_flush()


def follow_through_faults(up, cluster, both, rng):
    """None of these may make the import copy again, which would hide a write that is lost."""
    server, running = both
    until("the import has begun", lambda: cluster.client().exists("starling:import"))
    drop_link = lambda: server.client().client_kill_filter(_type="replica")
    faults = [running.restart] * 5 + [drop_link] * 2 + [lambda: kill_primary(up)] * 2
    for fault in [running.restart, *rng.sample(faults, len(faults))]:
        fault()
        time.sleep(rng.random())
    until("the dump is loaded", lambda: b"offset" in cluster.client().get("starling:import"))
    assert "copying again" not in running.output(), running.output()


def sharded(_, __, rng):
    port = PORT + 10
    with contextlib.ExitStack() as stack:
        up, cluster = stack.enter_context(Up(port, "--nodes", "4")), Endpoint(port)
        server = stack.enter_context(Server("redis-server-8.8", "--repl-backlog-size", "64mb"))
        stack.enter_context(unittest.mock.patch.dict(os.environ, STARLING_NODE=f"127.0.0.1:{port}"))
        client, names = server.client(), [f"spread{number}" for number in range(50)]
        client.set("kept", 1)
        server.client(1).set("emptied", 1)
        with Import(up, server) as running:
            until("the import follows", lambda: "following" in running.output())
            server.client(1).flushdb()
            until("it is copied again", lambda: running.output().count("following;") == 2)
            data.fill(server, (8, 8), rng)
            client.mset(dict.fromkeys(names, 1))
            client.delete(*names[10:])
            with load(lambda: server.client(rng.choice(data.DATABASES)), random.Random(SEED)):
                faults = [running.restart] * 8 + [lambda: kill_node(up, rng.choice([2, 3]))] * 2
                for fault in rng.sample(faults, len(faults)):
                    time.sleep(rng.random())
                    fault()
            running.finish()
            assert running.output().count("copying again") == 1, running.output()
        compare("following into shards", server, cluster, True)
        cluster.client().flushall()
        with Import(up, server) as running:
            until("the import follows", lambda: "following" in running.output())
            client.rename("spread0", "spread1")
            until("it says so", lambda: "not applied: RENAME spread0" in running.output())
            assert "spread0: only in the cluster" in starling("import", "finish", code=5)


def redis_cluster(up, cluster, rng):
    flags = ["--cluster-enabled", "yes", "--repl-backlog-size", "64mb"]
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(Server("redis-server-8.8", *flags)) for _ in range(4)]
        addresses = [f"127.0.0.1:{node.port}" for node in nodes]
        ids = [node.client().execute_command("CLUSTER MYID").decode() for node in nodes]

        def manage(*args):
            command = [f"{nodes[0].programs}/redis-cli", "--cluster", *args, "--cluster-yes"]
            subprocess.run(command, check=True, capture_output=True)

        manage("create", *addresses[:3])
        of_first = ["--cluster-slave", "--cluster-master-id", ids[0]]
        manage("add-node", addresses[3], addresses[0], *of_first)
        replica = nodes[3].client()
        until("the replica follows", lambda: replica.info().get("master_link_status") == "up")
        # A primary votes only for a replica that gossip has told it of.
        for voter in nodes[:3]:
            known = lambda: voter.client().cluster("NODES").get(addresses[3], {}).get("flags", "")
            until("every primary knows the replica", lambda: "slave" in known())
        connect = lambda: redis.RedisCluster("127.0.0.1", nodes[1].port, protocol=2)
        with Import(up, nodes[0]) as running:
            with load(connect, random.Random(SEED)):
                until("the import follows", lambda: "following" in running.output())
                replica.execute_command("CLUSTER", "FAILOVER")
                until("the replica takes over", lambda: replica.info()["role"] == "master")
                nodes[0].kill()
                time.sleep(2)
                assert "copying again" not in running.output(), running.output()
                nodes[0].start()
                moved = ["--cluster-from", ids[1], "--cluster-to", ids[2], "--cluster-slots", "700"]
                reshard = lambda: manage("reshard", addresses[1], *moved)
                until("the nodes agree", lambda: succeeds(reshard))
            time.sleep(2.5)  # the import looks at the slots
            running.finish()
        count = data.compare("a cluster", [(connect(), cluster.client())], False)
        print(f"following a cluster: {count} keys are equal")
        cluster.client().flushall()


def succeeds(action):
    try:
        action()
        return True
    except subprocess.CalledProcessError:
        return False


def edges(up, cluster, _):
    with Server("redis-server-8.8") as server, Import(up, server) as running:
        client = server.client()
        until("the import follows", lambda: "following" in running.output())
        client.eval("for at = 1, 70000 do redis.call('set', 'k' .. at, at) end", 0)
        client.execute_command("XADD", "once", "IDMP", "producer", "1", "*", "f", "v")
        until("a long transaction is applied", lambda: cluster.client().exists("once"))
        assert "copying again" not in running.output()
        client.set("large", b"x" * 70_000_000)
        until("a large string is copied", lambda: cluster.client().strlen("large") == 70_000_000)
        running.await_following()
        with subprocess.Popen([STARLING, "import", "finish"], stderr=subprocess.PIPE) as finish:
            while finish.poll() is None:
                client.getdel(f"k{random.randrange(70_000)}")
                time.sleep(0.01)
            assert b"stop its clients first" in finish.stderr.read()
        client.set("last", 1, ex=1000)
        running.start()
        until("the last write is applied", lambda: cluster.client().exists("last"))
        count = client.dbsize()
        server.kill()
        server.start()
        client.set("new", 1)
        assert running.process.wait(20) == 1 and "the only copy" in running.output()
        starling("import", "finish", "--no-compare")
        assert cluster.client().dbsize() == count and 900 < cluster.client().ttl("last") <= 1000
        cluster.client().flushall()


def spooled(up, cluster, _):
    with Server("redis-server-8.8") as server, Import(up, server) as running:
        client, ours = server.client(), cluster.client()
        until("the import follows", lambda: "following" in running.output())
        ours.client_pause(60_000, all=False)
        client.set("a", 1)
        client.execute_command("VADD", "left-out", "VALUES", 1, 1, "a")
        writes = lambda: pathlib.Path(running.spool).rglob("*.writes")
        until("it is spooled", lambda: any(b"left-out" in it.read_bytes() for it in writes()))
        running.kill()
        server.kill()
        ours.client_kill_filter(_type="normal", skipme=True)
        ours.client_unpause()
        said = starling("import", "finish", "--no-compare")
        assert ours.get("a") == b"1" and "not applied: VADD" in said, said
        ours.flushall()


def unsupported(up, cluster, _):
    """No way of importing succeeds without a key, unless it is told to."""
    flag = "--drop-unsupported"
    with Server("redis-server-8.8") as server:
        source = [f"redis://127.0.0.1:{server.port}", "--spool", f"{up.folder}/spool"]
        server.client().set("kept", 1)
        with Import(up, server) as running:
            until("the import follows", lambda: "following" in running.output())
            server.client().execute_command("VADD", "vectors", "VALUES", 1, 1, "a")
            assert flag in starling("import", "finish", code=5)
            starling("import", "finish", flag)
        for words, code in [(["compare", *source], 5), ([*source, "--once"], 1)]:
            assert flag in starling("import", *words, code=code)
            starling("import", *words, flag)
        cluster.client().flushall()
        assert flag in starling("import", *source, code=1)
        cluster.client().flushall()


def once(up, cluster, rng):
    with Server("redis-server-7.4", "--rename-command", "psync", "") as server:
        data.fill(server, (7, 4), rng)
        url, spool = f"redis://127.0.0.1:{server.port}", f"{up.folder}/spool"
        assert "--once" in starling("import", url, "--spool", spool, code=1)
        starling("import", url, "--once", "--spool", spool)
        compare("key by key", server, cluster, True)
        assert ", 0 differ" in starling("import", "compare", url, "--spool", spool)
        keys = [b"hash:5:8", b"stream:129:200", b"sketch:513:8"]
        before = [data.read(server.client(), key, False) for key in keys]
        server.client().migrate("127.0.0.1", PORT, keys, 3, 5000)
        assert [data.read(cluster.client(3), key, False) for key in keys] == before
        assert "6 differ" in starling("import", "compare", url, "--spool", spool, code=5)
        cluster.client().flushall()


CHECKS = {
    "files": files, "live": live, "cluster": redis_cluster, "sharded": sharded, "edges": edges,
    "unsupported": unsupported,
    "spooled": spooled, "once": once,
}

if __name__ == "__main__":
    os.environ["STARLING_NODE"] = f"127.0.0.1:{PORT}"
    print(f"SEED={SEED}")
    with Up(PORT) as up:
        for name in sys.argv[2:] or CHECKS:
            CHECKS[name](up, Endpoint(PORT), random.Random(SEED))
