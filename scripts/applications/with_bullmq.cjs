// BullMQ; every third job is delayed. With the argument `worker` it works, otherwise it enqueues
// and receives the results through QueueEvents, which reads a stream.
const assert = require('node:assert');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, QueueEvents, Worker } = require('bullmq');
const { address: connection, survive, serve, double, drain } = require('./journal.cjs');

function work() {
  // A job that was taken without an answer is found stalled: here after seconds, not a minute.
  const options = { connection, lockDuration: 5000, stalledInterval: 1000, runRetryDelay: 100 };
  new Worker('jobs', double, options).on('error', (error) => {
    // BullMQ tries to fail a job whose completion was not answered; if it was done, it has no lock.
    if (/^Missing lock for job \d+\. moveToFinished/.test(error.message)) console.error(error);
    else survive(error);
  });
}

async function enqueue() {
  const queue = new Queue('jobs', { connection }).on('error', survive);
  const events = new QueueEvents('jobs', { connection, lastEventId: '0' }).on('error', survive);
  const heard = new Map();
  for (const end of ['completed', 'failed']) events.on(end, (told) => heard.set(told.jobId, told));
  const jobs = [];
  await serve(async (number) => {
    jobs.push(await queue.add('double', { number }, { delay: number % 3 ? 0 : 200 }));
  });
  await drain(queue);
  for (const { id, data } of jobs) {
    while (!heard.has(id)) await sleep(10);
    const { failedReason, returnvalue } = heard.get(id);
    // BullMQ calls a job failed when it ran and its completion was answered with an error.
    if (failedReason) survive(new Error(failedReason));
    else assert.equal(returnvalue, 2 * data.number, `the result of id ${id}`);
  }
  await Promise.all([events.close(), queue.close()]);
}

if (process.argv[2] === 'worker') work();
else enqueue();
