"""Data of every type and size class, writes that cannot be repeated, and a comparison that uses
nothing but ordinary commands."""

import time

DATABASES = (0, 1, 15)
# Around the limits of Redis's packed layouts, and of the parts in which an import sends a key.
COUNTS = (1, 5, 129, 513, 1001, 2500)
INTEGERS = [sign * (2**bits + off) for bits in (0, 4, 7, 12, 15, 23, 31, 62) for off in (-1, 0)
            for sign in (1, -1)]
LIBRARY = "#!lua name=moved\nredis.register_function('moved', function() return 7 end)"
HOUR_MS = 3_600_000


def word(rng, size_max):
    size = rng.randrange(size_max)
    return rng.choice([
        str(rng.choice(INTEGERS)).encode(), rng.randbytes(size), b"ab" * (size // 2), b"007", b"1.0"
    ])


def fill(server, version, rng, large_count=0):
    """Fills a single server. `version` says which commands it has."""
    for number in DATABASES:
        pipe = server.client(number).pipeline(transaction=False)
        for size in (1, 30, 70, 5_000, 20_000, 300_000):
            for index in range(5):
                ttl = HOUR_MS if index % 2 else None
                pipe.set(f"string:{size}:{index}", word(rng, size), px=ttl)
        pipe.set(b"binary \xff\x00\r\n", b"").set("fake", b"HYLL and more")
        pipe.setbit("bitmap", 100_003, 1)
        for size in (63, 64, 4095, 4096, 16_377, 16_379, 70_000):
            pipe.rpush("list:long", b"x" * size).xadd("stream:long", {"f": b"x" * size})
        for count in (*(COUNTS if number == 0 else COUNTS[:2]), large_count if number == 1 else 0):
            for size in (8, 200) if 0 < count < 10_000 else (8,) if count else ():
                words = [word(rng, size) for _ in range(count)]
                fill_collections(pipe, f"{count}:{size}", words, rng, version)
        pipe.xgroup_create("stream:empty", "g", "$", mkstream=True)
        pipe.execute()
    if version >= (7, 0):
        server.client().function_load(LIBRARY)


def fill_collections(pipe, name, words, rng, version):
    members = [b"%d%b" % pair for pair in enumerate(words)]
    scores = [0, 1, -2.5, 1e300, 0.1, float("inf"), float("-inf"), 2**53]
    pipe.rpush(f"list:{name}", *words).sadd(f"set:{name}", *members)
    width = rng.choice([4, 12, 28])
    integers = [rng.getrandbits(width) * 9 - 99 for _ in words]
    pipe.sadd(f"integers:{name}", *integers, *INTEGERS[:width])
    pipe.zadd(f"zset:{name}", {member: rng.choice([*scores, rng.random()]) for member in members})
    pipe.hset(f"hash:{name}", mapping=dict(zip(members, words))).pfadd(f"sketch:{name}", *members)
    if version >= (7, 4):
        pipe.hset(f"fields:{name}", mapping=dict(zip(members, words)))
        for hours in (1, 2):
            pipe.hpexpire(f"fields:{name}", hours * HOUR_MS, *members[hours - 1 :: 3] or members)
    stream = f"stream:{name}"
    for index, value in enumerate(words):
        fields = {"a": value, "b": index} if index % 7 else {value: "other"}
        pipe.xadd(stream, fields, id=f"{1 + index // 3 * 1000}-{index % 3 * 2**40}")
    pipe.xgroup_create(stream, "idle", "$").xgroup_create(stream, "busy", "0")
    pipe.xgroup_createconsumer(stream, "busy", "resting")
    for consumer in ("one", "two"):
        pipe.xreadgroup("busy", consumer, {stream: ">"}, count=3)
    # An entry that is deleted stays pending.
    pipe.xack(stream, "busy", "1-0").xdel(stream, "1001-0")
    for kind in rng.sample(["list", "set", "zset", "hash", "sketch", "stream"], 3):
        pipe.pexpire(f"{kind}:{name}", HOUR_MS)


def write_for(client, seconds, rng):
    """Writes whose effects show if they are applied twice, or not at all. Returns their number."""
    end, count = time.monotonic() + seconds, 0
    while time.monotonic() < end:
        tag = "{%d}" % rng.randrange(40)
        # A cluster has no transactions here.
        pipe = client.pipeline(transaction=rng.random() < 0.3 and not hasattr(client, "get_nodes"))
        pipe.incr(f"counter{tag}").rpush(f"queue{tag}", count, count).lpop(f"queue{tag}")
        pipe.hincrby(f"hash{tag}", count % 9).zincrby(f"zset{tag}", 0.1, count % 9)
        pipe.append(f"text{tag}", "x").sadd(f"set{tag}", count, -count).spop(f"set{tag}")
        pipe.pfadd(f"sketch{tag}", count).set(f"brief{tag}", count, px=rng.choice([20, HOUR_MS]))
        pipe.execute_command("SETEX", f"session{tag}", 3600, count)
        pipe.xadd(f"events{tag}", {"n": count}, maxlen=150).expire(f"hash{tag}", 3600)
        pipe.execute_command("XGROUP CREATE", f"events{tag}", "g", 0)
        pipe.xreadgroup("g", f"worker{count % 2}", {f"events{tag}": ">"}, count=2)
        pipe.execute(raise_on_error=False)
        client.eval("return redis.call('incrby', KEYS[1], math.random(9))", 1, f"scripted{tag}")
        count += 16
        time.sleep(0.002)
    return count


def read(client, key, has_field_expiry):
    kind = client.type(key)
    if key.startswith(b"sketch"):
        return client.pfcount(key)
    if kind == b"hash":
        fields = client.hgetall(key)
        names = sorted(fields)
        return fields, has_field_expiry and client.hpexpiretime(key, *names)
    if kind == b"stream":
        info, groups = client.xinfo_stream(key), []
        for group in client.xinfo_groups(key):
            pending = client.xpending_range(key, group["name"], "-", "+", 10**6)
            pending = [(it["message_id"], it["consumer"], it["times_delivered"]) for it in pending]
            groups.append((group["name"], group["last-delivered-id"], group["consumers"], pending))
        return client.xrange(key), info["last-generated-id"], groups
    return {
        b"string": client.get,
        b"list": lambda key: client.lrange(key, 0, -1),
        b"set": client.smembers,
        b"zset": lambda key: client.zrange(key, 0, -1, withscores=True),
    }[kind](key)


def compare(what, pairs, has_field_expiry):
    """Compares pairs of clients key by key; returns the number of keys."""
    count = 0
    for one, other in pairs:
        keys, others = set(one.scan_iter(count=1000)), set(other.scan_iter(count=1000))
        assert keys == others, f"{what}: only one side has {sorted(keys ^ others)[:5]}"
        for key in keys:
            left, right = (read(client, key, has_field_expiry) for client in (one, other))
            assert left == right, f"{what}: {key}: {left!s:.300} != {right!s:.300}"
            ttls = one.pttl(key), other.pttl(key)
            assert abs(ttls[0] - ttls[1]) < 5_000, f"{what}: {key} has {ttls} ms to live"
        count += len(keys)
    assert count > 0, f"{what}: there are no keys"
    return count
