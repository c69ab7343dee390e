/**
 * node build/bench/load/baseline-store.js DIRECTORY SIZE: one of the three bare LevelDB stores of the
 * performance baseline (baseline.ts). Prints its two port numbers.
 *
 * - The write port receives a 4-byte id and a value of SIZE bytes, syncs the value and a log entry
 *   to LevelDB, and responds with the id. Large values go to a separate database, like extents.
 * - The read port responds to each received byte with a value from memory.
 */
import { once } from "node:events";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { Level } from "level";

const [directory = "", sizeText = ""] = process.argv.slice(2);
const size = Number(sizeText);
const EXTENT_BYTES = 256 << 10;
const isLarge = size > EXTENT_BYTES;

type Database = Level<Uint8Array, Uint8Array>;

interface PendingWrite {
  readonly id: number;
  readonly value: Uint8Array;
  readonly socket: Socket;
}

async function open(name: string): Promise<Database> {
  const options = { keyEncoding: "view", valueEncoding: "view" } as const;
  const tuned = { compression: false, writeBufferSize: 64 << 20 };
  const database: Database = new Level(join(directory, name), { ...options, ...tuned });
  await database.open();
  return database;
}

function encodeKey(tag: number, sequence: number, length = 9): Uint8Array {
  const key = Buffer.alloc(length);
  key[0] = tag;
  key.writeBigUInt64BE(BigInt(sequence), 1);
  return key;
}

const meta = await open("meta");
const extents = isLarge ? await open("extent") : meta;
const SYNCED = { sync: true } as object;
let count = 0;
let queue: PendingWrite[] = [];
let isRunning = false;

async function commit(group: readonly PendingWrite[]): Promise<void> {
  const logEntries = [];
  const values = [];
  for (const { value } of group) {
    for (let from = 0; from < value.byteLength; from += EXTENT_BYTES) {
      const part = value.subarray(from, from + EXTENT_BYTES);
      values.push({ type: "put", key: encodeKey(2, count), value: part } as const);
      count += 1;
    }
    logEntries.push({
      type: "put",
      key: encodeKey(1, count, 17),
      value: encodeKey(0, count),
    } as const);
  }
  if (!isLarge) await meta.batch([...values, ...logEntries], SYNCED);
  else {
    await extents.batch(values, SYNCED);
    await meta.batch(logEntries, SYNCED);
  }
}

async function commitQueued(): Promise<void> {
  if (isRunning) return;
  isRunning = true;
  while (queue.length > 0) {
    const group = queue;
    queue = [];
    await commit(group);
    for (const { id, socket } of group) {
      const response = Buffer.alloc(4);
      response.writeUInt32BE(id);
      socket.write(response);
    }
  }
  isRunning = false;
}

const writeServer = createServer((socket) => {
  socket.setNoDelay();
  let rest: Buffer = Buffer.alloc(0);
  let chunks: Buffer[] = [];
  let bytes = 0;
  socket.on("data", (chunk: Buffer) => {
    chunks.push(chunk);
    bytes += chunk.byteLength;
    if (bytes < 4 + size) return;
    rest = Buffer.concat(chunks);
    let from = 0;
    for (; from + 4 + size <= rest.byteLength; from += 4 + size) {
      const value = rest.subarray(from + 4, from + 4 + size);
      queue.push({ id: rest.readUInt32BE(from), value, socket });
    }
    rest = rest.subarray(from);
    chunks = [rest];
    bytes = rest.byteLength;
    setImmediate(() => void commitQueued());
  });
});

const value = Buffer.alloc(size, 1);
const readServer = createServer((socket) => {
  socket.setNoDelay();
  socket.on("data", ({ byteLength: count }) => {
    socket.cork();
    for (let index = 0; index < count; index++) socket.write(value);
    socket.uncork();
  });
});

async function listen(server: Server): Promise<number> {
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  return (server.address() as AddressInfo).port;
}

process.stdout.write(`${await listen(writeServer)} ${await listen(readServer)}\n`);
