// Input and journal of a Node program; see journal.py.
const fs = require('node:fs');
const readline = require('node:readline');

const address = { host: '127.0.0.1', port: Number(process.env.PORT) };

const note = (event, value = '') => fs.appendFileSync('journal', `${event} ${value}\n`);

// Any error other than a lost connection is fatal.
function survive(error) {
  console.error(error.command?.name ?? '', error.stack);
  if (!['ECONNRESET', 'EPIPE'].includes(error.code)) process.exit(1);
}

async function serve(act) {
  note('ready');
  for await (const line of readline.createInterface({ input: process.stdin })) {
    try {
      await act(Number(line));
      note('acknowledged', line);
    } catch (error) {
      survive(error);
      note('unanswered', line);
    }
  }
}

async function double(job) {
  note('ran', job.data.number);
  return 2 * job.data.number;
}

// Waits until no job is waiting, active or delayed; check.py enforces the timeout.
async function drain(queue) {
  while (await queue.getJobCountByTypes('waiting', 'active', 'delayed')) {
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

module.exports = { address, note, survive, serve, double, drain };
