"""Celery, with the cluster as broker and as result backend."""

from celery import Celery

import journal

app = Celery("with_celery", broker=journal.URL, backend=journal.URL)
# "Reserve one task at a time" of Celery's guide: a worker that is busy pops nothing.
app.conf.update(task_acks_late=True, worker_prefetch_multiplier=1)
# Retrying a push that got no reply could duplicate the job, as it could with Redis.
app.conf.update(task_publish_retry=False)
double = app.task(journal.double, name="double")

if __name__ == "__main__":
    results = []
    journal.serve(lambda number: results.append((number, double.delay(number))))
    for number, result in results:
        assert result.get() == 2 * number, f"the result of job {number}"
