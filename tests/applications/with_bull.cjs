// Bull; every third job is delayed. Runs a worker with the argument `worker`, else a producer.
const assert = require('node:assert');
const Queue = require('bull');
const { address, survive, serve, double, drain } = require('./journal.cjs');

// A job whose fetch got no reply stalls; detect that in seconds instead of a minute.
const settings = { lockDuration: 5000, stalledInterval: 1000, retryProcessDelay: 100 };
const queue = new Queue('jobs', { redis: address, settings });
queue.on('error', survive);

async function enqueue() {
  const jobs = [];
  await serve(async (number) => {
    jobs.push(await queue.add({ number }, { delay: number % 3 ? 0 : 200 }));
  });
  await drain(queue);
  for (const { id, data } of jobs) {
    const job = await queue.getJob(id);
    assert.deepEqual(job.data, data, `the data of id ${id}`);
    assert.equal(job.returnvalue, 2 * data.number, `the result of id ${id}`);
  }
  await queue.close();
}

if (process.argv[2] === 'worker') queue.process(double);
else enqueue();
