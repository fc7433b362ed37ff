// Bull; every third job is delayed. With the argument `worker` it works, otherwise it enqueues.
const assert = require('node:assert');
const Queue = require('bull');
const { address, survive, serve, double, drain } = require('./journal.cjs');

// A job that was taken without an answer is found stalled: here after seconds, not after a minute.
const settings = { lockDuration: 5000, stalledInterval: 1000, retryProcessDelay: 100 };
const queue = new Queue('jobs', { redis: address, settings });
queue.on('error', (error) => {
  // Bull tries to fail a job whose completion was not answered; if it was done, the lock is gone.
  if (/^Missing lock for job \d+ failed/.test(error.message)) console.error(error.message);
  else survive(error);
});

async function enqueue() {
  const jobs = [];
  await serve(async (number) => {
    jobs.push(await queue.add({ number }, { delay: number % 3 ? 0 : 200 }));
  });
  await drain(queue);
  for (const { id, data } of jobs) {
    const job = await queue.getJob(id);
    assert.deepEqual(job.data, data, `the data of id ${id}`);
    // Bull calls a job failed when it ran and its completion was answered with an error.
    if (job.failedReason) survive(new Error(job.failedReason));
    else assert.equal(job.returnvalue, 2 * data.number, `the result of id ${id}`);
  }
  await queue.close();
}

if (process.argv[2] === 'worker') queue.process(double);
else enqueue();
