#!/usr/bin/env node
// A y-websocket server that keeps each Yjs document in a set: `relay.mjs PORT STARLING_PORT`.
//
// Updates commute, so the union of two datacenters' sets is the merged document. Anyone who reaches
// the port may open any document: an application checks that first.

import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import Redis from "ioredis";
import * as decoding from "lib0/decoding";
import * as encoding from "lib0/encoding";
import { WebSocketServer } from "ws";
import * as sync from "y-protocols/sync";
import * as Y from "yjs";

const [SYNC, AWARENESS] = [0, 1];
const SAVE_MS = 100;
// Publications may be lost, as during a cut.
const READ_MS = 1000;
const MEMBER_COUNT_MAX = 20;
// Members are unique, so that two relays that compact at once do not remove each other's result.
const NONCE_SIZE = 8;

const [port, starlingPort] = process.argv.slice(2).map(Number);
const database = new Redis(starlingPort);
// The check of ioredis fails on a connection that subscribes while it is being opened.
const subscriber = new Redis(starlingPort, { enableReadyCheck: false });
const rooms = new Map();
const complain = (error) => console.error(error.message);

function message(write) {
  const encoder = encoding.createEncoder();
  encoding.writeVarUint(encoder, SYNC);
  write(encoder);
  return encoding.toUint8Array(encoder);
}

class Room {
  doc = new Y.Doc();
  clients = new Set();
  unsaved = [];
  readAt = 0;

  constructor(key) {
    this.key = key;
    this.doc.on("update", (update, origin) => {
      this.broadcast(message((encoder) => sync.writeUpdate(encoder, update)));
      if (origin !== database) {
        this.unsaved.push(update);
      }
    });
    subscriber.subscribe(key).catch(complain);
  }

  join(client) {
    this.clients.add(client);
    client.on("close", () => this.clients.delete(client));
    client.on("error", complain);
    client.on("message", (bytes) => {
      try {
        this.receive(client, bytes);
      } catch (error) {
        complain(error);
        client.close();
      }
    });
    // The client answers with what this relay lacks, such as what a crashed one had not saved.
    client.send(message((encoder) => sync.writeSyncStep1(encoder, this.doc)));
  }

  receive(client, bytes) {
    const decoder = decoding.createDecoder(bytes);
    const kind = decoding.readVarUint(decoder);
    if (kind === SYNC) {
      const reply = message((encoder) => sync.readSyncMessage(decoder, encoder, this.doc, client));
      if (reply.length > 1) {
        client.send(reply);
      }
    } else if (kind === AWARENESS) {
      database.publish(this.key, bytes).catch(complain);
    }
  }

  /// A publication is a cursor, or empty to say that the set has changed.
  notify(bytes) {
    if (bytes.length > 0) {
      this.broadcast(bytes);
    } else {
      this.readAt = 0;
    }
  }

  broadcast(bytes) {
    this.clients.forEach((client) => client.send(bytes));
  }

  async run() {
    do {
      await this.save().catch(complain);
      await this.read().catch(complain);
      await sleep(SAVE_MS);
    } while (this.clients.size > 0 || this.unsaved.length > 0);
    rooms.delete(this.key);
    subscriber.unsubscribe(this.key).catch(complain);
  }

  add(update) {
    return database.sadd(this.key, Buffer.concat([randomBytes(NONCE_SIZE), update]));
  }

  async save() {
    const count = this.unsaved.length;
    if (count > 0) {
      // If this fails it is repeated: an update that is stored twice is applied once.
      await this.add(Y.mergeUpdates(this.unsaved));
      this.unsaved.splice(0, count);
      await database.publish(this.key, "");
    }
  }

  async read() {
    if (Date.now() < this.readAt) {
      return;
    }
    this.readAt = Date.now() + READ_MS;
    const members = await database.smembersBuffer(this.key);
    members.forEach((member) => Y.applyUpdate(this.doc, member.subarray(NONCE_SIZE), database));
    if (members.length > MEMBER_COUNT_MAX) {
      // Only what was read is removed, and only after the whole document is stored.
      await this.add(Y.encodeStateAsUpdate(this.doc));
      await database.srem(this.key, members);
    }
  }
}

subscriber.on("messageBuffer", (key, bytes) => rooms.get(key.toString())?.notify(bytes));
const server = new WebSocketServer({ host: "127.0.0.1", port });
server.on("listening", () => console.log(`ws://127.0.0.1:${server.address().port}`));
server.on("connection", (client, request) => {
  const key = `doc:${request.url.slice(1).split("?")[0]}`;
  if (!rooms.has(key)) {
    rooms.set(key, new Room(key));
    rooms.get(key).run();
  }
  rooms.get(key).join(client);
});
