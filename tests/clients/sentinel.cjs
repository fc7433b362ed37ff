// ioredis through Sentinel, with its defaults; otherwise like sentinel.py.

const assert = require("node:assert");
const Redis = require("ioredis");

const sentinels = [0, 1, 2].map((at) => ({ host: "127.0.0.1", port: Number(process.argv[2]) + at }));
const master = new Redis({ sentinels, name: "mymaster" });
let hasEnded = false;
process.stdin.on("end", () => (hasEnded = true)).resume();

(async () => {
  let count = 0;
  while (!hasEnded) assert.strictEqual(await master.incr("sentinel:node"), ++count);
  console.log(count);
  master.disconnect();
})();
