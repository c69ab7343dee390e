import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { equalBytes } from "../../../cluster/base/bytes.ts";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { BATCH_WRITES, bytesOf, keyOf, STREAMS } from "./crash-batches.ts";

const WRITER = fileURLToPath(
  new URL("../../../build/test/cluster/kv/crash-writer.js", import.meta.url),
);

test("SIGKILL loses no acknowledged batch and leaves no partial one", async () => {
  const directory = temporaryDirectory();
  let from = 0;
  for (const acknowledgements of [1, 50, 400]) {
    const last = await killAfter(acknowledgements, directory, from);
    const store = await openLevelStore({ directory });
    try {
      from = await checkStreams(store, last, from);
    } finally {
      await store.close();
    }
  }
});

/**
 * Kills the writer after `count` acknowledgements. Returns each stream's last acknowledged number,
 * or -1.
 */
async function killAfter(count: number, directory: string, from: number): Promise<number[]> {
  const writer = spawn(process.execPath, [WRITER, directory, String(from)], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const closed = once(writer, "close");
  const last = Array<number>(STREAMS).fill(-1);
  let lineCount = 0;
  for await (const line of createInterface({ input: writer.stdout })) {
    const match = /^(\d+) (\d{1,8})$/.exec(line);
    if (match !== null) last[Number(match[1])] = Number(match[2]);
    lineCount += 1;
    if (lineCount === count) writer.kill("SIGKILL");
  }
  expect(await closed).toEqual([null, "SIGKILL"]);
  return last;
}

/**
 * Verifies every stream and returns a number that none has reached. A stream has at most one
 * unacknowledged batch in flight.
 */
async function checkStreams(
  store: KvStore,
  last: readonly number[],
  from: number,
): Promise<number> {
  for (const [stream, acknowledged] of last.entries()) {
    for (let number = from; number <= acknowledged; number++) {
      expect(await countIntactWrites(store, stream, number), `${stream} ${number}`).toBe(
        BATCH_WRITES,
      );
    }
    const inFlight = Math.max(acknowledged + 1, from);
    expect([0, BATCH_WRITES]).toContain(await countIntactWrites(store, stream, inFlight));
    expect(await countIntactWrites(store, stream, inFlight + 1)).toBe(0);
  }
  return Math.max(from, ...last) + 2;
}

async function countIntactWrites(store: KvStore, stream: number, number: number): Promise<number> {
  const writes = Array.from({ length: BATCH_WRITES }, (_, write) => write);
  const found = await store.getMany(writes.map((write) => keyOf(stream, number, write)));
  for (const [write, value] of found.entries()) {
    if (value === undefined) continue;
    expect(equalBytes(value, bytesOf(stream, number, write)), `${stream} ${number}`).toBe(true);
  }
  return found.filter((value) => value !== undefined).length;
}
