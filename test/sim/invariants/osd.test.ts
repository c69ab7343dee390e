/**
 * Directed tests of the replication invariants (O2 to O7). Each test stages the sequence of events
 * that goes wrong without the invariant; test/campaigns/mutants/ checks that it then fails. O1 is covered by
 * a property test in test/osd/store/position.test.ts.
 */
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import {
  PgCluster,
  READ,
  type RequestOptions,
  type ThreeOsds,
  type TwoOsds,
} from "../../osd/pg/pg-cluster.ts";
import { afterLateRemoval } from "./osd-late-removal.ts";

const APPEND = [{ type: "append", length: 1 }] as const;
const REMOVE = [{ type: "remove" }] as const;
const CREATE = [{ type: "create", isExclusive: true }] as const;

describe("a write is acknowledged only when it is durable on every member", () => {
  test("the write survives a power failure and the loss of the primary", async () => {
    // All OSDs lose power as the write is acknowledged, and the primary never returns.
    const cluster = await PgCluster.start({ osds: 3 });
    const [first, second, third] = cluster.acting as ThreeOsds;
    await cluster.put("a", "acknowledged");
    cluster.stopAtOnce([first, second, third]);
    await cluster.restart(second);
    await cluster.restart(third);
    expect(await cluster.get("a")).toBe("acknowledged");
  });
});

describe("O2: a primary serves reads only under a lease", () => {
  const MEMBERS = [
    ["that remember their grants", false],
    ["that have restarted", true],
  ] as const;

  test.each(MEMBERS)("replicas %s wait for the old lease to expire", async (_, isRestarted) => {
    // A client reads from an isolated primary after its successor has accepted a write.
    const cluster = await PgCluster.start({ osds: 3 });
    await cluster.put("a", "old");
    const [oldPrimary, ...others] = cluster.acting as ThreeOsds;
    await cluster.advance(200);
    cluster.isolate(oldPrimary);
    for (const osd of isRestarted ? others : []) cluster.kill(osd);
    for (const osd of isRestarted ? others : []) await cluster.restart(osd);
    cluster.markDown(oldPrimary);
    await cluster.put("a", "new");
    const response = await cluster.waitFor(cluster.sendOnce(oldPrimary, "a", READ));
    expect(response?.text).toBeUndefined();
  });
});

describe("O3: no response depends on an uncommitted write", () => {
  const SET_ATTRIBUTE: ObjectStep = {
    type: "setAttributes",
    attributes: new Map([["color", utf8("x")]]),
  };
  const REQUIRE_NO_ATTRIBUTE: ObjectStep = {
    type: "compareAttribute",
    name: "color",
    value: undefined,
  };
  const FIRST_REQUEST = { client: "client.a", sequence: 7 };
  const OTHER_CLIENT = { client: "client.b" };
  const CASES: readonly (readonly [string, readonly ObjectStep[], RequestOptions])[] = [
    ["a failed exclusive create", CREATE, OTHER_CLIENT],
    ["a failed comparison", [REQUIRE_NO_ATTRIBUTE, SET_ATTRIBUTE], OTHER_CLIENT],
    ["a stat", [{ type: "stat" }], OTHER_CLIENT],
    ["the response to a retry", [SET_ATTRIBUTE], FIRST_REQUEST],
  ];

  test.each(CASES)("%s", async (_, steps, options) => {
    // The primary creates an object without replicating it, receives another request, and fails.
    const cluster = await PgCluster.start({ osds: 3 });
    const [first] = cluster.acting as ThreeOsds;
    await cluster.advance(200);
    cluster.shouldDrop = ({ type }) => type === "replicate";
    void cluster.sendOnce(first, "a", [SET_ATTRIBUTE], FIRST_REQUEST);
    await cluster.advance(5);
    const pending = cluster.sendOnce(first, "a", steps, options);
    await cluster.advance(100);
    cluster.stop(first);
    cluster.shouldDrop = () => false;
    const found = await cluster.get("a");
    const response = await cluster.waitFor(pending);
    expect(response).toBeUndefined();
    expect(found).toBe("NOT_FOUND");
  });
});

describe("O4: a retried request does not execute twice", () => {
  const REQUEST = { data: "x", client: "client.a", sequence: 1 };
  type Interruption = (cluster: PgCluster) => Promise<void>;

  const failOver: Interruption = async (cluster) => cluster.stop((cluster.acting as ThreeOsds)[0]);
  /** The next primary falls behind the log and is backfilled before it takes over. */
  const failOverToBackfilled: Interruption = async (cluster) => {
    const [first, second] = cluster.acting as ThreeOsds;
    cluster.stop(second);
    await cluster.overflowLog();
    await cluster.restart(second);
    await cluster.untilClean();
    cluster.stop(first);
  };
  const CASES: readonly (readonly [string, Interruption])[] = [
    ["immediately", async () => {}],
    ["after its log entry is trimmed", (cluster) => cluster.overflowLog()],
    ["on the next primary", failOver],
    ["on a next primary that was backfilled", failOverToBackfilled],
  ];

  test.each(CASES)("%s", async (_, interrupt) => {
    // A client appends, misses the response, and retries.
    const cluster = await PgCluster.start({ osds: 3, logEntries: 50 });
    await cluster.waitFor(cluster.operate("a", APPEND, REQUEST));
    await interrupt(cluster);
    await cluster.waitFor(cluster.operate("a", APPEND, REQUEST));
    expect(await cluster.get("a")).toBe("x");
  });
});

describe("O5: messages from an old interval are ignored", () => {
  test("a delayed removal is dropped and the later write survives", async () => {
    // Before the removal arrives, the primary is isolated and the replica goes active without it.
    const value = await afterLateRemoval({
      interrupt: async (cluster, primary) => {
        cluster.isolate(primary);
        cluster.markDown(primary);
        await cluster.until("a new primary", () => cluster.primary?.phase === "active");
        cluster.reconnect(primary);
        cluster.markUp(primary);
      },
    });
    expect(value).toBe("new");
  });
});

describe("O6: a PG is trusted only up to lastBackfill", () => {
  test("an object removed during backfill does not reappear", async () => {
    // The first member falls behind the log, and an object is removed while it waits for backfill.
    const cluster = await PgCluster.start({ osds: 3, logEntries: 50 });
    const [first] = cluster.acting as ThreeOsds;
    await cluster.put("a", "old");
    cluster.stop(first);
    await cluster.overflowLog();
    cluster.publish((map) => ({ ...map, flags: new Set(["nobackfill"]) }));
    await cluster.restart(first);
    await cluster.until(
      "a backfill target",
      () => cluster.primary?.peers.some(({ isComplete }) => !isComplete) === true,
    );
    await cluster.waitFor(cluster.operate("a", REMOVE));
    cluster.publish((map) => ({ ...map, flags: new Set() }));
    await cluster.untilClean();
    expect(cluster.acting[0]).toBe(first);
    expect(await cluster.get("a")).toBe("NOT_FOUND");
  });

  const NAMES = Array.from({ length: 100 }, (_, index) => `o${index}`);

  test("a half-removed PG is backfilled from scratch", async () => {
    // A stray is killed while it removes the PG, which is then mapped to it again.
    const cluster = await PgCluster.start({ osds: 3, size: 2 });
    const [first] = cluster.acting as TwoOsds;
    await cluster.waitFor(Promise.all(NAMES.map((name) => cluster.operate(name, CREATE))));
    const countObjects = async (): Promise<number> => {
      const { store } = assertDefined(cluster.osds.get(first), "a running OSD");
      return (await cluster.waitFor(store.list({ pool: cluster.pg.pool, limit: 1_000 }))).length;
    };
    let isRemoving = false;
    cluster.shouldDrop = (message) => {
      isRemoving ||= message.type === "notifyAck" && message.shouldRemove;
      return false;
    };
    cluster.setWeight(first, 0);
    await cluster.until("the stray's removal to start", () => isRemoving);
    while ((await countObjects()) === NAMES.length) await cluster.advance(1);
    cluster.stop(first);
    cluster.setWeight(first, WEIGHT_ONE);
    await cluster.restart(first);
    await cluster.untilClean();
    expect(cluster.acting[0]).toBe(first);
    expect(await countObjects()).toBe(NAMES.length);
  });
});

describe("O7: recovery copies only the omap entries that changed", () => {
  const RECORDS = Array.from({ length: 500 }, (_, index) => utf8(`${index}`.padStart(4, "0")));

  const ROLES = [
    ["primary", 0],
    ["replica", 2],
  ] as const;

  test.each(ROLES)("to a %s", async (_, position) => {
    // A member misses a write to one omap entry.
    const cluster = await PgCluster.start({ osds: 3 });
    const set = (keys: readonly Uint8Array[], value: string) => {
      const entries = keys.map((key) => ({ key, value: utf8(value) }));
      return cluster.waitFor(cluster.operate("index", [{ type: "setOmapValues", entries }]));
    };
    await set(RECORDS, "old");
    const osd = (cluster.acting as ThreeOsds)[position];
    cluster.stop(osd);
    await set(RECORDS.slice(7, 8), "new");
    let count = 0;
    cluster.shouldDrop = (message) => {
      const chunk =
        message.type === "push" || message.type === "pulled" ? message.chunk : undefined;
      count += chunk?.change.omapEntries.length ?? 0;
      return false;
    };
    await cluster.restart(osd);
    await cluster.untilClean();
    expect(count).toBe(1);
  });
});
