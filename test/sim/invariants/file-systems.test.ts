/** Directed tests for invariants F1 to F4. The models and the audit check every script. */
import { describe, expect, test } from "vitest";
import { OBJECT_SIZE, ROOT_INO } from "../../../fs/store/schema.ts";
import { expectConsistent } from "../fs/audit.ts";
import { at, DIRECTORY, FILE, OTHER_FILE, runScript, SETTLE_MS, type Stage } from "../fs/script.ts";
import { ROOT } from "../fs/transport.ts";
import { MANY_EXTENTS, writeManyExtents } from "../fs/workload.ts";
import type { Request } from "../volumes/memory-backend.ts";

const writesTo =
  (kind: string) =>
  ({ isMutation, object }: Request) =>
    isMutation && object.includes(kind);

/** Crashes the server, and restarts it once the standby has taken over. */
async function failOver({ world, server: { node } }: Stage): Promise<void> {
  node.crash("silence");
  await world.sleep(SETTLE_MS);
  node.start();
}

describe("F1", () => {
  test.each([
    ["cached", undefined],
    ["reloaded", 0],
  ])("no reply reveals a %s change before it is durable", (_, cacheBytes) =>
    runScript(async ({ world, mount, hold }) => {
      // The check reads a shard only once a checkpoint has listed it.
      await world.sleep(SETTLE_MS);
      const release = hold(writesTo("journal"));
      const calls = [mount.remove(at("c"))];
      await world.sleep(100);
      calls.push(mount.lookup(at("c")), mount.getAttributes(OTHER_FILE));
      expect(await Promise.race([...calls, world.sleep(SETTLE_MS)])).toBeUndefined();
      // Neither the checkpoint nor garbage collection may run ahead of the journal.
      await world.runCommand((environment) => expectConsistent(mount, environment));
      release();
      expect(await Promise.all(calls)).toEqual([0, 0, "STALE"]);
    }, cacheBytes),
  );

  test("the journal keeps its records until the shards have them", () =>
    runScript(async (stage) => {
      stage.hold(writesTo("shard"));
      await stage.world.sleep(SETTLE_MS);
      await failOver(stage);
    }));

  test("a page that was read before a checkpoint is not cached after it", () =>
    runScript(async ({ world, backend, mount }) => {
      const { route } = backend;
      backend.route = (request) => {
        if (!request.object.includes("shard")) return route(request);
        backend.route = route;
        request.deliver(SETTLE_MS);
      };
      expect(await mount.lookup(at("c"))).toBe(OTHER_FILE);
      expect(world.simulation.scheduler.nowMs).toBeGreaterThan(SETTLE_MS);
    }, 0));
});

describe("F2", () => {
  test("a replaced server does not answer from its cache", () =>
    runScript(async ({ world, backend, mount, server, hold }) => {
      const release = hold(() => true);
      const successor = world.servers[1];
      backend.leader = { name: `${successor?.node.name}`, seenAtMs: Number.POSITIVE_INFINITY };
      while (successor?.findOpen("test") === undefined) await world.sleep(10);
      mount.transport.server = successor;
      await mount.remove(at("c"));
      mount.transport.server = server;
      expect(await mount.lookup(at("c"))).toBe(0);
      release();
    }));

  test("a late write of a replaced server is refused", () =>
    runScript(async (stage) => {
      const { world, mount, hold } = stage;
      const release = hold(writesTo("data"));
      const write = mount.write(FILE, 0, 100);
      await world.sleep(100);
      await failOver(stage);
      await write;
      await mount.write(FILE, 0, 100);
      release();
      await world.sleep(100);
    }));
});

describe("F3", () => {
  test("a call that commits just before a crash, and before its reply, executes once", () =>
    runScript(async (stage) => {
      const release = stage.hold(writesTo("journal"));
      const renamed = stage.mount.rename(at("c"), at("d"));
      await stage.world.sleep(100);
      release();
      await failOver(stage);
      expect(await renamed).toBe(0);
    }));

  test.each([
    ["the journal", 0],
    ["a checkpoint", SETTLE_MS],
  ])("a successor repeats successes and failures from %s", (_, delayMs) =>
    runScript(async (stage) => {
      const { world, mount } = stage;
      expect(await mount.remove(at("d"))).toBe("NOENT");
      await mount.rename(at("c"), at("d"));
      await world.sleep(delayMs);
      await failOver(stage);
    }),
  );

  test("a listing continues on a successor, after its last entry was removed", () =>
    runScript(async (stage) => {
      const { mount } = stage;
      const [first = "", second] = (await mount.list(ROOT_INO, 10)).keys();
      const entries = await mount.list(ROOT_INO, 3, async () => {
        await mount.remove(at("b", DIRECTORY));
        expect(await mount.remove(at(first), first === "a")).toBe(0);
        await failOver(stage);
      });
      expect([...entries.keys()]).toEqual([first, second]);
    }));
});

describe("F4", () => {
  test("the data of uncommitted writes neither appears nor leaks", () =>
    runScript(async (stage) => {
      const { world, mount, server, hold } = stage;
      // Reserves further objects, so that the next new extent does not wait for the journal.
      await mount.write(OTHER_FILE, OBJECT_SIZE, 10);
      hold(writesTo("journal"));
      // The client of these writes does not retransmit them.
      for (const offset of [300, OBJECT_SIZE])
        void server.findOpen("test")?.write(ROOT, FILE, offset, Uint8Array.of(1, 2, 3));
      await world.sleep(100);
      await failOver(stage);
      await mount.setAttributes(FILE, { size: 1_000 });
      await mount.read(FILE, 0, 1_000);
      await mount.write(FILE, 400, 10);
      await mount.read(FILE, 0, 1_000);
    }));

  test("writes in flight leave no data behind a removed file", () =>
    runScript(async ({ world, mount, hold }) => {
      let count = 0;
      const release = hold((request) => writesTo("data")(request) && count++ < 2);
      const writes = [0, OBJECT_SIZE].map((offset) => mount.write(OTHER_FILE, offset, 10));
      await world.sleep(100);
      await mount.remove(at("c"));
      await world.sleep(SETTLE_MS);
      release();
      expect(await Promise.all(writes)).toEqual(["STALE", "STALE"]);
    }));

  test("a file that grows during a long truncation has no old data", () =>
    runScript(async ({ mount }) => {
      mount.isOrdered = true;
      await writeManyExtents(mount, FILE);
      await mount.setAttributes(FILE, { size: 0 });
      await mount.write(FILE, OBJECT_SIZE + 4, 2);
      await mount.setAttributes(FILE, { size: MANY_EXTENTS * OBJECT_SIZE });
    }));
});

test("a truncating create makes a new file if the old one is removed meanwhile", () =>
  runScript(async ({ world, mount, hold }) => {
    const release = hold(({ object }) => object.includes("data"));
    const read = mount.read(OTHER_FILE, 0, 10);
    await world.sleep(50);
    const created = mount.createOrTruncate(at("c"));
    await world.sleep(50);
    await mount.remove(at("c"));
    release();
    await read;
    expect(await created).toBe(OTHER_FILE + 1);
  }));
