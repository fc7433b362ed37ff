"""Writes for ever, and notes the port of the node that took each write.

With the argument `multidb`, redis-py chooses the datacenter; with `haproxy`, it knows one address.
"""

import os
import sys
import time

import redis
from redis.multidb.client import MultiDBClient
from redis.multidb.config import DatabaseConfig, MultiDbConfig

import journal

PORT = int(os.environ["PORT"])


def with_two_datacenters():
    # By default it leaves a datacenter alone for one minute, and looks for a better one after two.
    databases = [
        DatabaseConfig(from_url=f"redis://127.0.0.1:{port}", weight=weight, grace_period=2)
        for port, weight in ((PORT, 1.0), (PORT + 3, 0.5))
    ]
    return MultiDBClient(MultiDbConfig(databases_config=databases, auto_fallback_interval=2))


client = with_two_datacenters() if sys.argv[1] == "multidb" else redis.Redis("127.0.0.1", PORT + 6)
while True:
    try:
        # One pipeline, so that both commands go to the same node.
        with client.pipeline() as pipeline:
            pipeline.incr("writes")
            pipeline.info("server")
            _, server = pipeline.execute()
        journal.note("wrote", server["tcp_port"])
    except redis.RedisError as error:
        print(repr(error))
    time.sleep(0.1)
