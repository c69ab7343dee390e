/**
 * The performance baseline of this machine: three bare LevelDB stores in separate processes. A
 * write completes when all three have synced it; a read is served from one store's memory. The gap
 * between this baseline and a cluster is the cost of Kelp's protocol and recovery metadata.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { assertDefined } from "../../cluster/base/assert.ts";
import { compiledPath } from "../../test/harness/kelp-script.ts";

const STORE_COUNT = 3;
/** Size of the reused receive buffer. Values are discarded. */
const CHUNK_BYTES = 64 << 10;
const SCRIPT = compiledPath("bench/load/baseline-store.js");

export class PerformanceBaseline {
  readonly #directory: string;
  readonly #stores: readonly ChildProcess[];
  readonly #sockets: readonly Socket[];
  readonly #readers: readonly Reader[];
  readonly #pending = new Map<number, { missingAcks: number; readonly resolve: () => void }>();
  #count = 0;

  private constructor(
    directory: string,
    stores: readonly ChildProcess[],
    connections: StoreConnection[],
  ) {
    this.#directory = directory;
    this.#stores = stores;
    this.#sockets = connections.map(({ socket }) => socket);
    this.#readers = connections.map(({ reader }) => reader);
    for (const socket of this.#sockets) this.#listen(socket);
  }

  /** Starts the stores for values of a fixed size. */
  static async start(size: number): Promise<PerformanceBaseline> {
    const { KELP_BENCH_DIR: parent = tmpdir() } = process.env;
    const directory = await mkdtemp(join(parent, "kelp-baseline-"));
    const stores = Array.from({ length: STORE_COUNT }, (_, index) =>
      spawn(process.execPath, [SCRIPT, join(directory, `${index}`), `${size}`], {
        stdio: ["ignore", "pipe", "inherit"],
      }),
    );
    const connections = await Promise.all(stores.map((store) => connectToStore(store, size)));
    return new PerformanceBaseline(directory, stores, connections);
  }

  /** Resolves when all stores have synced the value. */
  write(value: Uint8Array): Promise<void> {
    this.#count += 1;
    const id = this.#count;
    const header = Buffer.alloc(4);
    header.writeUInt32BE(id);
    return new Promise((resolve) => {
      this.#pending.set(id, { missingAcks: STORE_COUNT, resolve });
      for (const socket of this.#sockets) {
        socket.cork();
        socket.write(header);
        socket.write(value);
        socket.uncork();
      }
    });
  }

  /** Reads one value, from the stores in rotation. */
  read(): Promise<void> {
    this.#count += 1;
    return assertDefined(this.#readers[this.#count % STORE_COUNT], "the store's reader").read();
  }

  async stop(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    for (const reader of this.#readers) reader.close();
    await Promise.all(
      this.#stores.map(
        (store) =>
          new Promise((resolve) => {
            store.once("exit", resolve);
            store.kill("SIGKILL");
          }),
      ),
    );
    await rm(this.#directory, { recursive: true });
  }

  #listen(socket: Socket): void {
    let rest = Buffer.alloc(0);
    socket.on("data", (chunk: Buffer) => {
      rest = Buffer.concat([rest, chunk]);
      const completeBytes = rest.byteLength - (rest.byteLength % 4);
      for (let from = 0; from < completeBytes; from += 4) this.#onReply(rest.readUInt32BE(from));
      rest = rest.subarray(completeBytes);
    });
  }

  #onReply(id: number): void {
    const pending = this.#pending.get(id);
    if (pending === undefined) return;
    pending.missingAcks -= 1;
    if (pending.missingAcks > 0) return;
    this.#pending.delete(id);
    pending.resolve();
  }
}

class Reader {
  readonly #size: number;
  readonly #socket: Socket;
  readonly #pending: (() => void)[] = [];
  #bytes = 0;

  constructor(port: number, size: number) {
    this.#size = size;
    const callback = (count: number): boolean => this.#onData(count);
    const onread = { buffer: Buffer.alloc(CHUNK_BYTES), callback };
    this.#socket = connect({ port, host: "127.0.0.1", noDelay: true, onread });
  }

  read(): Promise<void> {
    return new Promise((resolve) => {
      this.#pending.push(resolve);
      this.#socket.write("r");
    });
  }

  close(): void {
    this.#socket.destroy();
  }

  #onData(count: number): boolean {
    this.#bytes += count;
    for (; this.#bytes >= this.#size; this.#bytes -= this.#size) this.#pending.shift()?.();
    return true;
  }
}

interface StoreConnection {
  readonly socket: Socket;
  readonly reader: Reader;
}

async function connectToStore({ stdout }: ChildProcess, size: number): Promise<StoreConnection> {
  if (stdout === null) throw new Error("bare store has no stdout");
  const ports = await new Promise<string>((resolve, reject) => {
    const lines = createInterface(stdout);
    lines.once("line", resolve);
    lines.once("close", () => reject(new Error("bare store exited before it was ready")));
  });
  const [writePort = 0, readPort = 0] = ports.split(" ").map(Number);
  const socket = connect({ port: writePort, host: "127.0.0.1", noDelay: true });
  await once(socket, "connect");
  return { socket, reader: new Reader(readPort, size) };
}
