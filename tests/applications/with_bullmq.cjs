// BullMQ; every third job is delayed. Runs a worker with the argument `worker`, else a producer
// that receives the results through QueueEvents, which reads a stream. With `patient`, the worker
// only logs its errors, as BullMQ's guide has it.
const assert = require('node:assert');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, QueueEvents, Worker } = require('bullmq');
const { address: connection, survive, serve, double, drain } = require('./journal.cjs');

function work(onError) {
  // A job whose fetch got no reply stalls; detect that in seconds instead of a minute.
  const options = { connection, lockDuration: 5000, stalledInterval: 1000, runRetryDelay: 100 };
  new Worker('jobs', double, options).on('error', onError);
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
    const { returnvalue } = heard.get(id);
    assert.equal(returnvalue, 2 * data.number, `the result of id ${id}`);
  }
  await Promise.all([events.close(), queue.close()]);
}

if (process.argv[2] === 'worker') work(survive);
else if (process.argv[2] === 'patient') work((error) => console.error(error.message));
else enqueue();
