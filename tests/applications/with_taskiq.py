"""Taskiq with its broker on a stream, whose workers are one consumer group."""

import asyncio

from taskiq_redis import RedisStreamBroker

import journal

# What a lost reply has delivered is claimed after `idle_timeout`, when the next job arrives.
broker = RedisStreamBroker(journal.URL, idle_timeout=2000)


@broker.task(task_name="double")
async def double(number):
    return journal.double(number)


if __name__ == "__main__":
    loop = asyncio.new_event_loop()
    loop.run_until_complete(broker.startup())
    journal.serve(lambda number: loop.run_until_complete(double.kiq(number)))
