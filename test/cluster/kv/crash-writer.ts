/**
 * The process that level-store.process.test.ts kills. It writes numbered durable batches in several
 * concurrent streams and prints "stream number" as each is acknowledged.
 */
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import { STREAMS, writesOf } from "./crash-batches.ts";

const MAX_BATCHES = 20_000;

const [directory = "", from = "0"] = process.argv.slice(2);
/** A small buffer forces frequent log switches, flushes and compactions. */
const store = await openLevelStore({ create: true, directory, writeBufferBytes: 64 << 10 });
await Promise.all(Array.from({ length: STREAMS }, (_, stream) => write(stream, Number(from))));
await store.close();

async function write(stream: number, first: number): Promise<void> {
  for (let number = first; number < first + MAX_BATCHES; number++) {
    await store.batch(writesOf(stream, number), { durable: true });
    process.stdout.write(`${stream} ${number}\n`);
  }
}
