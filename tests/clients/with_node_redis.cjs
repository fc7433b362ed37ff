// The JSON interface of node-redis, at every node and in both protocols.
//
// Usage: with_node_redis.cjs PORT, where the nodes listen on PORT and the two ports after it.

const assert = require('node:assert/strict')
const { createClient } = require('redis')

async function documents(client) {
  const { json } = client
  const key = 'node-redis:user'
  const user = { name: 'Ann', visits: 1, tags: ['a'], orders: [{ sum: 5 }, { sum: 50.5 }] }
  assert.equal(await json.set(key, '$', user), 'OK')
  assert.deepEqual(await json.get(key), user)
  assert.deepEqual(await json.get(key, { path: '$.orders[?(@.sum > 10)]' }), [{ sum: 50.5 }])
  assert.deepEqual(await json.type(key, { path: '$.tags' }), ['array'])
  assert.deepEqual(await json.numIncrBy(key, '$..sum', 2), [7, 52.5])
  assert.deepEqual(await json.strAppend(key, 'a', { path: '$.name' }), [4])
  assert.deepEqual(await json.arrInsert(key, '$.tags', 0, 'b', { c: null }), [3])
  assert.deepEqual(await json.arrPop(key, { path: '$.tags', index: 1 }), [{ c: null }])
  assert.deepEqual(await json.arrTrim(key, '$.tags', 1, 1), [1])
  assert.equal(await json.merge(key, '$', { orders: null }), 'OK')
  assert.equal(await json.mSet([{ key, path: '$.visits', value: 2 }]), 'OK')
  assert.deepEqual(await json.mGet([key, 'node-redis:nobody'], '$.visits'), [[2], null])
  await assert.rejects(json.set('node-redis:nobody', '$.name', 'Bob'), /at the root/)
  const replies = await client.multi().json.get(key).json.del(key).exec()
  assert.deepEqual(replies, [{ name: 'Anna', visits: 2, tags: ['a'] }, 1])
}

async function main(first) {
  for (const RESP of [2, 3]) {
    for (const port of [first, first + 1, first + 2]) {
      const client = await createClient({ RESP, socket: { host: '127.0.0.1', port } }).connect()
      await documents(client)
      await client.close()
    }
  }
}

main(Number(process.argv[2]))
