"""The Lock of redis-py around a counter that is read with GET and written with SET."""

from redis import Redis

import journal

client = Redis.from_url(journal.URL)


def count(_number):
    # A lock may remain if the reply to its acquire or release is lost; its timeout frees it.
    with client.lock("lock", timeout=5, sleep=0.005):
        journal.note("entered")
        try:
            value = int(client.get("counter") or 0)
            journal.note("read", value)
            client.set("counter", value + 1)
            journal.note("wrote", value + 1)
        finally:
            journal.note("left")


journal.serve(count)
