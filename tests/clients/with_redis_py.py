"""redis-py against a cluster: plain and cluster mode, both protocols, a node restart.

Usage: with_redis_py.py PORT STARLING DATA; the nodes listen on PORT and the two next ports.
"""

import subprocess
import sys
import threading
import time

import redis
from redis.cluster import ClusterNode, RedisCluster

PORT = int(sys.argv[1])
STARLING, DATA = sys.argv[2:4]
PORTS = [PORT, PORT + 1, PORT + 2]
CLUSTER_OFFSET = 5000


def check(got, wanted, what):
    if got != wanted:
        sys.exit(f"FAILED: {what}: got {got!r}, wanted {wanted!r}")


def eventually(what, attempt, timeout=20):
    """Retries until the condition holds."""
    end = time.monotonic() + timeout
    while True:
        try:
            if attempt():
                return
        except redis.RedisError:
            pass
        if time.monotonic() > end:
            sys.exit(f"FAILED: {what}: not within {timeout} s")
        time.sleep(0.05)


def plain(port, protocol):
    return redis.Redis(port=port, protocol=protocol, decode_responses=True, socket_timeout=15)


def clustered(protocol):
    nodes = [ClusterNode("127.0.0.1", port + CLUSTER_OFFSET) for port in PORTS]
    return RedisCluster(startup_nodes=nodes, protocol=protocol, decode_responses=True,
                        socket_timeout=15)


def everything(client, prefix):
    """Checks shared by all modes and protocols; keys share a slot for pipelines."""
    key = lambda name: "{%s}:%s" % (prefix, name)
    client.delete(*[key(name) for name in ("s", "n", "h", "z", "l", "t", "set")])
    check(client.set(key("s"), "value", ex=100), True, "SET")
    check(client.get(key("s")), "value", "GET")
    check(client.incrby(key("n"), 5), 5, "INCRBY")
    check(client.hset(key("h"), mapping={"a": "1", "b": "2"}), 2, "HSET")
    check(client.hgetall(key("h")), {"a": "1", "b": "2"}, "HGETALL")
    check(dict(client.hscan_iter(key("h"))), {"a": "1", "b": "2"}, "HSCAN")
    check(client.zadd(key("z"), {"m": 1.5, "n": 2}), 2, "ZADD")
    scored = [list(pair) for pair in client.zrange(key("z"), 0, -1, withscores=True)]
    check(scored, [["m", 1.5], ["n", 2.0]], "ZRANGE")
    check(client.sadd(key("set"), "x", "y"), 2, "SADD")
    check(set(client.sscan_iter(key("set"))), {"x", "y"}, "SSCAN")
    check(client.rpush(key("l"), "a", "b"), 2, "RPUSH")
    check(client.rename(key("l"), key("t")), True, "RENAME")
    check(client.restore(key("l"), 0, restorable(client, key("t"))), "OK", "RESTORE")
    check(client.lrange(key("l"), 0, -1), ["a", "b"], "LRANGE")
    pipe = client.pipeline(transaction=False)
    for number in range(200):
        pipe.set(key(f"p{number}"), number)
    pipe.get(key("p199"))
    check(pipe.execute()[-1], "199", "a pipeline")


def restorable(client, key):
    """Returns the DUMP payload through a client that does not decode replies."""
    if isinstance(client, RedisCluster):
        node = client.get_node_from_key(key)
        port = node.port
    else:
        port = client.connection_pool.connection_kwargs["port"]
    return redis.Redis(port=port).dump(key)


def transactions(client, prefix):
    pipe = client.pipeline(transaction=True)
    pipe.set(prefix, 1).incr(prefix).get(prefix)
    check(pipe.execute(), [True, 2, "2"], "a transaction")
    with client.pipeline() as pipe:
        pipe.watch(prefix)
        plain(PORTS[0], 2).set(prefix, "other")
        pipe.multi()
        pipe.set(prefix, "mine")
        try:
            pipe.execute()
            sys.exit("FAILED: WATCH noticed nothing")
        except redis.WatchError:
            pass


def publishing(protocol):
    """A message published at one node is received at another."""
    listener = plain(PORTS[1], protocol).pubsub()
    listener.subscribe("news")
    listener.psubscribe("n*")
    check(listener.get_message(timeout=5)["type"], "subscribe", "SUBSCRIBE")
    check(listener.get_message(timeout=5)["type"], "psubscribe", "PSUBSCRIBE")
    plain(PORTS[0], protocol).publish("news", "hello")
    heard = [listener.get_message(timeout=5) for _ in range(2)]
    check([one and one["data"] for one in heard], ["hello", "hello"], "a message")
    check(sorted(one["type"] for one in heard), ["message", "pmessage"], "the message type")
    listener.close()


def waiting(protocol):
    """Clients blocked at two nodes each get one of the elements pushed at the third."""
    taken = []

    def take(port):
        taken.append(plain(port, protocol).blpop("jobs", timeout=10))

    threads = [threading.Thread(target=take, args=(port,)) for port in PORTS[:2]]
    for thread in threads:
        thread.start()
    giver = plain(PORTS[2], protocol)
    blocked = lambda port: plain(port, 2).info("clients")["blocked_clients"]
    eventually("both wait", lambda: [blocked(port) for port in PORTS[:2]] == [1, 1])
    for job in ("one", "two"):
        giver.rpush("jobs", job)
        wanted = 1 if job == "one" else 2
        eventually(f"{job} is taken", lambda: len(taken) == wanted)
    for thread in threads:
        thread.join()
    check(sorted(taken), sorted([("jobs", "one"), ("jobs", "two")])
          if isinstance(taken[0], tuple) else [["jobs", "one"], ["jobs", "two"]], "BLPOP")
    eventually("nobody waits", lambda: [blocked(port) for port in PORTS[:2]] == [0, 0])


def documents(client, prefix):
    json, key = client.json(), "{%s}:user" % prefix
    user = {"name": "Zo\u00eb", "visits": 1, "tags": ["a"], "orders": [{"sum": 5}, {"sum": 50.5}]}
    check(json.set(key, "$", user), True, "JSON.SET")
    check(json.set(key, "$.name", "Ann", nx=True), None, "JSON.SET NX")
    check(json.get(key), user, "JSON.GET")
    check(json.get(key, "$.orders[?(@.sum > 10)].sum"), [50.5], "a filter")
    check(json.get(key, "name", "visits"), {"name": "Zo\u00eb", "visits": 1}, "two legacy paths")
    check(json.numincrby(key, "$..sum", 2), [7, 52.5], "JSON.NUMINCRBY")
    check(json.arrappend(key, "$.tags", "b", "c"), [3], "JSON.ARRAPPEND")
    check(json.arrindex(key, "$.tags", "c"), [2], "JSON.ARRINDEX")
    check(json.arrpop(key, "tags", 0), "a", "JSON.ARRPOP")
    check(json.merge(key, "$", {"orders": None, "active": False}), True, "JSON.MERGE")
    check(json.toggle(key, "active"), True, "JSON.TOGGLE")
    check(json.objkeys(key), ["name", "visits", "tags", "active"], "JSON.OBJKEYS")
    check(json.mget([key, key + "2"], "$.tags"), [[["b", "c"]], None], "JSON.MGET")
    check(json.pipeline().clear(key, "$.tags").get(key, "tags").execute(), [1, []], "a pipeline")
    check(json.delete(key), 1, "JSON.DEL")


def a_dead_client_waits_no_more():
    client = plain(PORTS[0], 2)
    connection = client.connection_pool.get_connection()
    connection.send_command("BLPOP", "nothing", 0)
    blocked = lambda: plain(PORTS[0], 2).info("clients")["blocked_clients"]
    eventually("it waits", lambda: blocked() == 1)
    connection.disconnect()
    eventually("the waiter is removed", lambda: blocked() == 0)
    check(plain(PORTS[0], 2).rpush("nothing", "kept"), 1, "RPUSH")
    time.sleep(0.2)
    check(plain(PORTS[0], 2).lpop("nothing"), "kept", "nothing was popped for it")


def losing_a_node():
    """A cluster client keeps working while a node is down, and no write is lost."""
    client = clustered(3)
    written = 0

    def write():
        nonlocal written
        client.set(f"lost:{written}", written)
        written += 1
        return True

    for _ in range(50):
        write()
    subprocess.run([STARLING, "up", "kill", "2", "--data", DATA], check=True)
    for _ in range(50):
        eventually("a write while a node is down", write)
    subprocess.run([STARLING, "up", "start", "2", "--data", DATA], check=True)
    eventually("the node answers", lambda: plain(PORTS[1], 2).ping())
    for number in range(written):
        there = lambda: plain(PORTS[1], 2).get(f"lost:{number}") == str(number)
        eventually(f"write {number} is at the node that came back", there)


for version in (2, 3):
    for at in PORTS:
        everything(plain(at, version), f"plain{version}")
        transactions(plain(at, version), f"plain{version}")
        documents(plain(at, version), f"plain{version}")
    everything(clustered(version), f"cluster{version}")
    documents(clustered(version), f"cluster{version}")
    publishing(version)
    waiting(version)
a_dead_client_waits_no_more()
losing_a_node()
