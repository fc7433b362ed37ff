// Adds jobs to a BullMQ queue while a worker completes them: `node bullmq.cjs PORT COUNT`.
// Prints the jobs a second.
const { Queue, Worker } = require('bullmq');

const [port, count] = process.argv.slice(2).map(Number);
const connection = { host: '127.0.0.1', port };
const AT_ONCE = 50;

async function main() {
  const queue = new Queue('jobs', { connection, defaultJobOptions: { removeOnComplete: true } });
  const worker = new Worker('jobs', async () => 'done', { connection, concurrency: AT_ONCE });
  let completed = 0;
  const finished = new Promise((resolve, reject) => {
    worker.on('completed', () => ++completed === count && resolve()).on('error', reject);
  });
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  const begun = performance.now();
  let added = 0;
  const produce = async () => {
    while (added < count) await queue.add('job', { number: added++ });
  };
  await Promise.all([finished, ...Array.from({ length: AT_ONCE }, produce)]);
  console.log((1000 * count) / (performance.now() - begun));
  await Promise.all([worker.close(), queue.close()]);
}

main();
