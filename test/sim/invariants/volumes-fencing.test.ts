/** Directed tests of the volume invariants B1, B2 and B16, on a full simulated cluster. */
import { describe, expect, test } from "vitest";
import { locate } from "../../../client/routing.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import type { Command } from "../../../cluster/message/command.ts";
import type { Operate } from "../../../cluster/message/osd-op.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import type { OsdMessage } from "../../../osd/pg/message/peer-messages.ts";
import { CONTROLLER, type OsdNodeOptions, SINGLE_MONITOR } from "../cluster/daemons.ts";
import { connectZooKeeper, osdName, sendCommand } from "../controller/daemons.ts";
import { HOT_RANGES, OBJECT_SIZE } from "../volumes/actor.ts";
import { FullCluster } from "../volumes/backend.ts";
import { runScript, type Stage } from "../volumes/script.ts";

const MONITOR = monitorName(1);
const HOUR_MS = 3_600_000;
/** How long a process is kept from the new map. It is too short to have an OSD marked down. */
const STALE_CLIENT_MS = 400;
const STALE_OSD_MS = 900;

interface HeldRequest {
  readonly client: PeerName;
  /** Passes the request to its OSD. */
  deliver(): Promise<OsdMessage>;
}

/** Holds one request just before its OSD, as a slow network would. */
class Interceptor {
  #next: { matches(request: Operate): boolean; resolve(held: HeldRequest): void } | undefined;

  hold(matches: (request: Operate) => boolean): Promise<HeldRequest> {
    return new Promise((resolve) => {
      this.#next = { matches, resolve };
    });
  }

  readonly wrapHandler: NonNullable<OsdNodeOptions["wrapHandler"]> = (_, handler) => ({
    receive: (received) => handler.receive(received),
    connectionChanged: (...parameters) => handler.connectionChanged?.(...parameters),
    handleRequest: (received, context) => {
      const next = this.#next;
      const { from, message } = received;
      if (message.type !== "operate" || !next?.matches(message))
        return handler.handleRequest(received, context);
      this.#next = undefined;
      const released = new Latch();
      const response = released.released.then(() =>
        handler.handleRequest(received, { ...context, signal: new AbortController().signal }),
      );
      const deliver = async () => {
        released.release();
        return (await response).message;
      };
      next.resolve({ client: from, deliver });
      return response;
    },
  });
}

type Script = (scene: Awaited<ReturnType<typeof setUp>>) => Promise<void>;

function runOnCluster(script: Script): Promise<void> {
  const interceptor = new Interceptor();
  return runScript(
    (simulation, streams) => new FullCluster(simulation, streams, interceptor),
    async (stage) => await script(await setUp(stage, interceptor)),
  );
}

async function setUp(stage: Stage<FullCluster>, interceptor: Interceptor) {
  const { simulation, backend } = stage;
  const holder = await stage.start("client.holder");
  const successor = await stage.start("client.successor");
  const { id } = await holder.actor.create("a");
  const { client, pool } = successor.actor.connection;
  const zookeeper = connectZooKeeper(successor.actor.env, SINGLE_MONITOR);
  const command = (sent: Command) => sendCommand(successor.actor.env, zookeeper, sent);
  // Let the placement settle: a request from an earlier interval is refused in any case.
  await stage.sleep(6_000);
  const [anyOsd] = backend.osds.keys();
  const { map } = assertDefined(anyOsd?.running, "a running OSD").osd;
  const actingOf = (object: string) =>
    membersOf(assertDefined(locate(map, pool, object), "a location").acting);
  const candidates = HOT_RANGES.map(({ offset }) => {
    const object = `data.${id}.${offset / OBJECT_SIZE}.1`;
    return { object, range: { offset, length: OBJECT_SIZE } };
  });
  // The object's primary must be able to keep a stale map while the catalog has the new one.
  const { object, range } = assertDefined(
    candidates.find((each) => !actingOf("catalog").includes(actingOf(each.object)[0] as never)),
    "an object whose primary does not store the catalog",
  );
  const primary = osdName(assertDefined(actingOf(object)[0], "the primary"));
  const disk = await holder.actor.attach("a");
  await disk.write(range);

  /** Pauses the holder while a write of it is in flight. */
  const pauseInWrite = async () => {
    const held = interceptor.hold((request) => request.object === object);
    const outcome = disk.write(range).catch((error: unknown) => error);
    const late = await held;
    holder.node.stop();
    return { late, outcome };
  };
  /** Delays delivery of the map with the holder's blocklist entry to a client and the primary. */
  const delayMap = (staleClient: PeerName): void => {
    backend.beforeBlocklist = async () => {
      // A request makes the primary renew its read lease.
      await client.operate({ pool, object }, [{ type: "stat" }]);
      const { nowMs } = simulation.scheduler;
      backend.streams.clog(MONITOR, staleClient, nowMs + STALE_CLIENT_MS);
      const osds = [...backend.osds.values()].map(({ name }) => name);
      for (const from of [MONITOR, CONTROLLER, ...osds])
        backend.streams.clog(from, primary, nowMs + STALE_OSD_MS);
    };
  };
  return {
    stage,
    primary,
    interceptor,
    holder,
    successor,
    disk,
    range,
    command,
    pauseInWrite,
    delayMap,
  };
}

describe("B1: a write is acknowledged only when its map entry is durable", {
  timeout: 120_000,
}, () => {
  test("the write survives a power failure at its acknowledgement", () =>
    runOnCluster(async ({ stage, interceptor, holder, disk }) => {
      const isCommit = ({ steps }: Operate) => steps.some(({ type }) => type === "removeOmapKeys");
      const held = interceptor.hold(isCommit);
      const writing = disk.write({ offset: OBJECT_SIZE, length: 512 }).then(() => "acknowledged");
      const commit = await held;
      expect(await Promise.race([writing, stage.sleep(1_000)])).toBeUndefined();
      void commit.deliver();
      await writing;
      const nodes = [holder.node, ...stage.backend.osds.values()];
      for (const node of nodes) node.crash("silence");
      for (const node of nodes) node.start();
    }));
});

describe("B2: one writer, fenced", () => {
  const BLOCKED = { type: "failed", code: "BLOCKED" };
  const DETACHED = { code: "DETACHED" };

  test("a late write to an OSD with a stale map fails after the successor's read", () =>
    runOnCluster(async ({ holder, successor, range, pauseInWrite, delayMap }) => {
      const { late, outcome } = await pauseInWrite();
      delayMap(successor.node.name);
      await (await successor.actor.attach("a")).read(range);
      expect(await late.deliver()).toMatchObject(BLOCKED);
      holder.node.resume();
      expect(await outcome).toMatchObject(DETACHED);
    }));

  test("a late write fails after the read of a snapshot by a client with a stale map", () =>
    runOnCluster(async ({ stage, holder, successor, range, pauseInWrite, delayMap }) => {
      const reader = await stage.start("client.reader");
      const { late, outcome } = await pauseInWrite();
      delayMap(reader.node.name);
      const snapshot = await successor.actor.snapshot("a");
      await (await reader.actor.attach("a", snapshot)).read(range);
      expect(await late.deliver()).toMatchObject(BLOCKED);
      holder.node.resume();
      expect(await outcome).toMatchObject(DETACHED);
    }));

  test.each(["removed", "pruned"])("a holder stays fenced after its entry is %s", (how) =>
    runOnCluster(async ({ stage, holder, successor, disk, range, command, pauseInWrite }) => {
      const { late, outcome } = await pauseInWrite();
      await (await successor.actor.attach("a")).write(range);
      // Adding an entry prunes the expired ones.
      if (how === "pruned") stage.backend.controller.jumpWallClock(2 * HOUR_MS);
      await stage.sleep(2_000);
      await command(
        how === "pruned"
          ? { type: "blocklistAdd", address: "client.unrelated" }
          : { type: "blocklistRemove", address: late.client },
      );
      await stage.sleep(500);
      expect(await late.deliver()).toMatchObject({ type: "retarget" });
      holder.node.resume();
      expect(await outcome).toMatchObject(DETACHED);
      await expect(disk.write(range)).rejects.toMatchObject(DETACHED);
    }),
  );
});

describe("B16: the active server is cut off from one OSD", { timeout: 120_000 }, () => {
  test.each([true, false])("a standby takes over only if it reaches that OSD: %s", (reaches) =>
    runOnCluster(async ({ stage, primary, holder, successor, disk, range }) => {
      const { volume } = disk.attachment;
      await disk.close();
      const active = await holder.actor.openPath(volume);
      await active.disk.write(range);
      const standby = await successor.actor.openPath(volume);
      const untilMs = stage.simulation.scheduler.nowMs + 36_000;
      for (const { node } of reaches ? [holder] : [holder, successor]) {
        stage.backend.streams.clog(node.name, primary, untilMs);
        stage.backend.streams.clog(primary, node.name, untilMs);
      }
      const stuck = active.disk.write(range).catch((error: unknown) => error);
      await stage.sleep(25_000);
      expect(standby.path.isActive).toBe(reaches);
      if (reaches) {
        await standby.disk.write(range);
        expect(await stuck).toMatchObject({ code: "DETACHED" });
        expect(stage.simulation.scheduler.nowMs).toBeLessThan(untilMs);
      }
      await stuck;
      for (const { path } of [standby, active]) await path.close();
    }),
  );
});
