"""RQ, which keeps results in streams."""

import time

from redis import Redis
from rq import Queue

import journal

queue = Queue(connection=Redis.from_url(journal.URL))
jobs = []
journal.serve(lambda number: jobs.append((number, queue.enqueue(journal.double, number))))
for number, job in jobs:
    assert job.latest_result(timeout=20).return_value == 2 * number, f"the result of job {number}"
    assert len(job.results()) == 1, f"job {number} has several results"
while queue.count or queue.started_job_registry.count:
    time.sleep(0.1)
