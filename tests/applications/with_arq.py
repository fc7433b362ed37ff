"""arq, whose workers claim jobs with WATCH."""

import asyncio

import redis
from arq import create_pool
from arq.connections import RedisSettings

import journal


async def double(_context, number):
    return journal.double(number)


class WorkerSettings:
    functions = [double]
    redis_settings = RedisSettings.from_dsn(journal.URL)
    poll_delay = 0.05
    # A job whose worker has exited is free again ten seconds after this.
    job_timeout = 1


def enqueue(number):
    # arq does not raise when the connection ends under its WATCH.
    if loop.run_until_complete(pool.enqueue_job("double", number)) is None:
        raise redis.ConnectionError("not queued")


if __name__ == "__main__":
    loop = asyncio.new_event_loop()
    pool = loop.run_until_complete(create_pool(WorkerSettings.redis_settings))
    journal.serve(enqueue)
