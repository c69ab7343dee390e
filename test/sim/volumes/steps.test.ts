/** Interrupts each multi-step operation at every one of its mutations. */
import { describe, expect, test } from "vitest";
import type { VolumeRecord } from "../../../block/volume/record.ts";
import { waitForAll } from "../../../cluster/base/concurrency.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { type Actor, type Disk, MAX_SIZE, OBJECT_SIZE } from "./actor.ts";
import { readAllViews } from "./audit.ts";
import type { Request } from "./memory-backend.ts";
import { runInMemory } from "./script.ts";
import { ignoreExpected } from "./workload.ts";

const objects = (first: number, count = 1) => ({
  offset: first * OBJECT_SIZE,
  length: count * OBJECT_SIZE,
});

interface Fixture {
  readonly a: VolumeRecord;
  /** A clone of `a@cloned`, with a snapshot of its own. */
  readonly b: VolumeRecord;
  readonly cloned: string;
  readonly spare: string;
}

async function withDisk(actor: Actor, name: string, body: (disk: Disk) => Promise<unknown>) {
  const disk = await actor.attach(name);
  await body(disk).finally(() => disk.close());
}

async function setUp(actor: Actor): Promise<Fixture> {
  const write = (name: string, first: number, count: number) =>
    withDisk(actor, name, (disk) => disk.write(objects(first, count)));
  const a = await actor.create("a");
  await write("a", 0, 2);
  await write("a", 1_024, 1);
  const cloned = await actor.snapshot("a");
  await write("a", 1, 2);
  const spare = await actor.snapshot("a");
  await write("a", 2, 1);
  const b = await actor.clone(a, cloned, "b");
  await actor.snapshot("b");
  await write("b", 0, 1);
  return { a, b, cloned, spare };
}

const OPERATIONS: Record<string, (actor: Actor, fixture: Fixture) => Promise<unknown>> = {
  "a first write": (actor) => withDisk(actor, "a", (disk) => disk.write(objects(1_023))),
  "sequential first writes": (actor) =>
    withDisk(actor, "a", async (disk) => {
      for (const index of [1_018, 1_019, 1_020, 1_021]) await disk.write(objects(index));
    }),
  "joined first writes": (actor) =>
    withDisk(actor, "a", (disk) =>
      waitForAll([0, 0.25, 0.5].map((part) => disk.write(objects(1_018 + part, 0.25)))),
    ),
  "a copy-up and an overwrite": (actor) => withDisk(actor, "a", (disk) => disk.write(objects(1.5))),
  "a discard": (actor) => withDisk(actor, "a", (disk) => disk.discard(objects(1, 2))),
  "zeroing a clone": (actor) => withDisk(actor, "b", (disk) => disk.writeZeroes(objects(0, 1.5))),
  "a snapshot": (actor) => actor.snapshot("a"),
  "a clone": (actor, { a, spare }) => actor.clone(a, spare, "c"),
  "a snapshot removal": async (actor, { spare }) =>
    await actor.finish(await actor.removeSnapshot("a", spare)),
  "a rollback": async (actor, { a, cloned }) => await actor.finish(await actor.rollback(a, cloned)),
  "shrinking and growing": async (actor, { a }) => {
    await actor.finish(await actor.resize(a, OBJECT_SIZE + 512));
    await actor.resize(a, MAX_SIZE);
  },
  "flattening and removing the parent": async (actor) => {
    await actor.finish(await actor.flatten("b"));
    await actor.finish(await actor.remove("a"));
  },
  "a clone of a volume": (actor, { a }) => actor.clone(a, undefined, "c"),
  "removing a parent and then its clone": async (actor) => {
    await actor.finish(await actor.remove("a"));
    await actor.finish(await actor.remove("b"));
  },
  "flattening the clone of a removed snapshot": async (actor, { cloned }) => {
    await actor.removeSnapshot("a", cloned);
    await actor.finish(await actor.flatten("b"));
  },
  "removing a clone": async (actor) => await actor.finish(await actor.remove("b")),
};

/**
 * Returns false if the operation has fewer steps. After a crash, the request of that step executes
 * at once. In a pause, it is delayed until a successor has read and overwritten the volumes.
 */
async function interrupt(name: string, fault: "crash" | "pause", step: number): Promise<boolean> {
  const interrupted = new Latch();
  await runInMemory(async ({ simulation, backend, start, sleep }) => {
    const { actor: successor } = await start("client.successor");
    const { actor, node } = await start("client.victim");
    const fixture = await setUp(successor);
    const late: Request[] = [];
    let count = 0;
    backend.route = (request) => {
      const isStep = request.process === node.name && request.isMutation;
      if (!isStep || count++ !== step) return request.deliver();
      if (fault === "crash") request.deliver();
      else late.push(request);
      simulation.scheduler.after(0, () => {
        if (fault === "crash") node.crash("silence");
        else node.stop();
        interrupted.release();
      });
    };
    const operation = OPERATIONS[name]?.(actor, fixture);
    await Promise.race([operation, interrupted.released]);
    if (!interrupted.isReleased) return;
    const ended = operation?.catch(ignoreExpected);
    node.start();
    await sleep(100);
    await readAllViews(successor);
    if (fault === "crash") return;
    for (const { name: volume, isRemoving, size } of await successor.listVolumes()) {
      if (isRemoving || size < MAX_SIZE) continue;
      await withDisk(successor, volume, (disk) => disk.write(objects(1.75, 0.5)));
    }
    for (const request of late) request.deliver();
    node.resume();
    await ended;
  });
  return interrupted.isReleased;
}

describe.each(["crash", "pause"] as const)("a %s at every step of", (fault) => {
  test.each(Object.keys(OPERATIONS))("%s", async (name) => {
    let step = 0;
    while (await interrupt(name, fault, step)) step += 1;
    expect(step).toBeGreaterThan(0);
  });
});
