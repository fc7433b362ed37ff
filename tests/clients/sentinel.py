"""redis-py through Sentinel, with its defaults: sentinel.py PORT. Counts until its input ends, and
prints how far; any error ends it."""

import select
import sys

from redis.sentinel import Sentinel

PORT = int(sys.argv[1])
master = Sentinel([("127.0.0.1", PORT + at) for at in range(3)]).master_for("mymaster")
count = 0
while not select.select([sys.stdin], [], [], 0)[0]:
    count += 1
    assert master.incr("sentinel:python") == count, "an increment was lost or repeated"
print(count)
