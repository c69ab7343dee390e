/**
 * An OSD of the floor. A write is verified, replicated and made durable in a group commit. Its
 * object record and log record reach LevelDB later, in batches.
 */
import { once } from "node:events";
import { constants, readSync } from "node:fs";
import { open } from "node:fs/promises";
import { createServer } from "node:net";
import { Level } from "level";
import {
  EMPTY_MESSAGE,
  Link,
  MESSAGE_TYPES,
  type Message,
  sizeOf,
  verifyChecksum,
} from "./link.ts";

/** The size of a typical object record. Only the position, size and checksum are filled in. */
const RECORD_BYTES = 200;
const RECORD_OFFSETS = { position: 0, size: 8, checksum: 12 } as const;
const RECORDS_PER_BATCH = 256;

interface StoredRecord {
  readonly type: "put";
  readonly key: string;
  readonly value: Buffer;
}

interface Write {
  readonly position: number;
  readonly parts: readonly Buffer[];
  readonly record: Buffer;
}

interface DataStore {
  /** Durably stores writes with consecutive positions. */
  append(writes: readonly Write[]): Promise<unknown>;
  read(position: number, size: number): Buffer[];
}

/** Resolves when the OSD is listening on `port`. */
export async function runOsd(
  path: string,
  port: number,
  peerPorts: readonly number[],
): Promise<void> {
  const data = await openFileStore(`${path}.data`);
  const objects = new ObjectStore(await openLevel(`${path}.records`), data);
  let replicas: Link[] | undefined;
  const handle = async (type: number, request: Message): Promise<Message> => {
    if (type === MESSAGE_TYPES.get) return objects.read(request.key);
    verifyChecksum(request);
    if (type === MESSAGE_TYPES.replicate) {
      await objects.write(request);
      return EMPTY_MESSAGE;
    }
    // A primary must look up the version that it replaces.
    objects.findRecord(request.key);
    replicas ??= peerPorts.map(Link.connect);
    const copies = replicas.map((replica) => replica.request(MESSAGE_TYPES.replicate, request));
    await Promise.all([...copies, objects.write(request)]);
    return EMPTY_MESSAGE;
  };
  const server = createServer((socket) => new Link(socket, handle));
  await once(server.listen(port, "127.0.0.1"), "listening");
}

class ObjectStore {
  readonly #database: Level<string, Buffer>;
  readonly #data: DataStore;
  /** Object records that LevelDB does not have yet. */
  readonly #unapplied = new Map<string, Buffer>();
  #records: StoredRecord[] = [];
  #queue: (Write & { readonly resolve: () => void })[] = [];
  #isCommitting = false;
  #end = 0;

  constructor(database: Level<string, Buffer>, data: DataStore) {
    this.#database = database;
    this.#data = data;
  }

  findRecord(key: string): Buffer | undefined {
    return this.#unapplied.get(key) ?? this.#database.getSync(key);
  }

  read(key: string): Message {
    const record = this.findRecord(key);
    if (record === undefined) throw new Error(`object "${key}" does not exist`);
    const size = record.readUInt32LE(RECORD_OFFSETS.size);
    const parts = this.#data.read(record.readDoubleLE(RECORD_OFFSETS.position), size);
    const response = { key: "", checksum: record.readBigUInt64LE(RECORD_OFFSETS.checksum), parts };
    verifyChecksum(response);
    return response;
  }

  write({ key, checksum, parts }: Message): Promise<void> {
    const position = this.#end;
    const size = sizeOf(parts);
    this.#end += size + RECORD_BYTES;
    const record = Buffer.allocUnsafe(RECORD_BYTES);
    record.writeDoubleLE(position, RECORD_OFFSETS.position);
    record.writeUInt32LE(size, RECORD_OFFSETS.size);
    record.writeBigUInt64LE(checksum, RECORD_OFFSETS.checksum);
    this.#unapplied.set(key, record);
    this.#records.push(
      { type: "put", key, value: record },
      { type: "put", key: `log${positionKey(position)}`, value: record },
    );
    if (!this.#isCommitting) setImmediate(() => void this.#commit());
    this.#isCommitting = true;
    return new Promise((resolve) => this.#queue.push({ position, parts, record, resolve }));
  }

  async #commit(): Promise<void> {
    while (this.#queue.length > 0) {
      const group = this.#queue;
      this.#queue = [];
      await this.#data.append(group);
      for (const { resolve } of group) resolve();
      if (this.#records.length >= RECORDS_PER_BATCH) void this.#applyRecords();
    }
    this.#isCommitting = false;
  }

  async #applyRecords(): Promise<void> {
    const records = this.#records;
    this.#records = [];
    await this.#database.batch(records, { sync: true });
    for (const { key } of records) this.#unapplied.delete(key);
  }
}

/** Object data is appended to a file that is also the journal. */
async function openFileStore(path: string): Promise<DataStore> {
  const file = await open(path, constants.O_CREAT | constants.O_RDWR | constants.O_DSYNC);
  return {
    append(writes) {
      const buffers: Buffer[] = [];
      for (const { parts, record } of writes) buffers.push(...parts, record);
      return file.writev(buffers, writes[0]?.position);
    },
    read(position, size) {
      const bytes = Buffer.allocUnsafe(size);
      readSync(file.fd, bytes, 0, size, position);
      return [bytes];
    },
  };
}

async function openLevel(path: string): Promise<Level<string, Buffer>> {
  const database = new Level<string, Buffer>(path, { valueEncoding: "buffer", compression: false });
  await database.open();
  return database;
}

function positionKey(position: number): string {
  return String(position).padStart(16, "0");
}
