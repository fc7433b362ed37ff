// Three Socket.IO servers and three BullMQ workers, with one address that leads to any node. Each
// request checks that they all see each other.
const assert = require('node:assert');
const { once } = require('node:events');
const { createServer } = require('node:http');
const { setTimeout: sleep } = require('node:timers/promises');
const { createAdapter } = require('@socket.io/redis-adapter');
const { Queue, QueueEvents, Worker } = require('bullmq');
const Redis = require('ioredis');
const { Server } = require('socket.io');
const { io: connect } = require('socket.io-client');
const { address: connection, note, survive, serve, double } = require('./journal.cjs');

const connections = [];

// One after the other, so that the subscribers are at different nodes.
async function redis() {
  const client = new Redis(connection).on('error', survive);
  connections.push(client);
  note('node', (await client.info('server')).match(/tcp_port:(\d+)/)[1]);
  return client;
}

async function server() {
  const http = createServer().listen(0, '127.0.0.1');
  const io = new Server(http, { adapter: createAdapter(await redis(), await redis()) });
  const browser = () => connect(`http://127.0.0.1:${http.address().port}`, { forceNew: true });
  const browsers = [browser(), browser()];
  for (const one of browsers) one.on('double', (number, answer) => answer(2 * number));
  await Promise.all(browsers.map((one) => once(one, 'connect')));
  return io;
}

async function main() {
  const servers = [await server(), await server(), await server()];
  const queue = new Queue('jobs', { connection }).on('error', survive);
  const events = new QueueEvents('jobs', { connection, lastEventId: '0' }).on('error', survive);
  for (const _ of servers) {
    await new Worker('jobs', double, { connection }).on('error', survive).waitUntilReady();
  }
  await serve(async (number) => {
    // After a kill, clients must first connect again. check.py enforces the timeout.
    await Promise.all(connections.map((one) => one.ping()));
    while ((await queue.getWorkersCount()) !== servers.length) await sleep(50);
    const job = await queue.add('double', { number });
    assert.equal(await job.waitUntilFinished(events), 2 * number);
    for (const io of servers) {
      assert.equal((await io.fetchSockets()).length, 6);
      const answers = await io.timeout(20_000).emitWithAck('double', number);
      assert.deepEqual(answers, Array(6).fill(2 * number));
    }
  });
}

main();
