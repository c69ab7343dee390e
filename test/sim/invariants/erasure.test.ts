/** Directed tests of erasure-coded PGs (invariants E1 to E5). */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { type OsdId, osdId, peerName } from "../../../cluster/base/ids.ts";
import type { Principal } from "../../../cluster/base/principal.ts";
import { encodeObject, type Fragment } from "../../../cluster/erasure/fragment.ts";
import { SNAPSHOT_OBJECT_PREFIX } from "../../../cluster/map/pool-info.ts";
import { VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { MAX_CHUNK_OBJECTS } from "../../../osd/pg/backend/chunk.ts";
import { removalChange } from "../../../osd/pg/backend/pg-writer.ts";
import { fragmentChange, HEADER_XATTR } from "../../../osd/pg/backend/stored-fragment.ts";
import { type OsdMessage, osdRegistry } from "../../../osd/pg/message/peer-messages.ts";
import { Backfill } from "../../../osd/pg/recovery/backfill.ts";
import { PgCluster, pgStatus } from "../../osd/pg/pg-cluster.ts";
import { findWrongFragment } from "../erasure/fragments.ts";

const [A, B, C, D, E, F] = [osdId(0), osdId(1), osdId(2), osdId(3), osdId(4), osdId(5)];
const TWO_PLUS_TWO = { k: 2, m: 2 };
const DATA = "some object";
const WRITE = [{ type: "writeFull", length: DATA.length }] as const;
const REMOVE = [{ type: "remove" }] as const;
const RETRIED = { client: "client.retrying", sequence: 1, data: DATA };

/** Starts a PG on the first k + m of six OSDs, with A as its primary and the object "old". */
async function start(erasure = TWO_PLUS_TWO): Promise<PgCluster> {
  const members = [A, B, C, D, E, F].slice(0, erasure.k + erasure.m);
  const cluster = await PgCluster.start({
    erasure,
    osds: 6,
    upmap: members,
    logEntries: 3,
    settings: { recoveriesMax: 1 },
  });
  await cluster.put("old", DATA);
  return cluster;
}

function setUnfoundMax(cluster: PgCluster, unfoundMax: number): void {
  Object.assign(cluster.osd(A).settings, { unfoundMax });
}

async function expectHealed(cluster: PgCluster): Promise<void> {
  await cluster.untilClean();
  const storeOf = (osd: OsdId) => cluster.osd(osd).store;
  expect(await cluster.waitFor(findWrongFragment(cluster.map, storeOf))).toBeUndefined();
}

/** Hands a request to A, so that an error reaches the caller. */
function dispatch(cluster: PgCluster, message: OsdMessage, principal?: Principal) {
  const request = {
    from: peerName("client.b"),
    message,
    payload: EMPTY_BYTES,
    ...(principal && { principal }),
  };
  const context = { signal: new AbortController().signal, deadlineMs: Number.POSITIVE_INFINITY };
  return cluster.waitFor(cluster.osd(A).handleRequest(request, context));
}

async function replaceDisks(cluster: PgCluster, osds: readonly OsdId[]): Promise<void> {
  cluster.stopAtOnce(osds);
  for (const osd of osds) cluster.markLost(osd);
  for (const osd of osds) await cluster.restart(osd, { isEmpty: true });
}

/** Replaces or hides a fragment in a way that the store cannot detect. */
async function falsify(cluster: PgCluster, osd: OsdId, name: string, fragment?: Fragment) {
  cluster.hasInjectedDamage = true;
  const { store } = cluster.osd(osd);
  const object = await cluster.waitFor(store.open(cluster.keyOf(name)));
  const version = object.head?.version ?? VERSION_ZERO;
  const change = fragment
    ? { ...fragmentChange(fragment, new Map()), version }
    : removalChange(version);
  const changes = [{ object, change, payload: fragment?.data ?? EMPTY_BYTES }];
  await cluster.waitFor(store.commit({ sequencer: "test", changes }));
  object.close();
}

function fragmentOf(position: number, data = DATA): Fragment {
  return encodeObject(TWO_PLUS_TWO, "old", utf8(data))[position] as Fragment;
}

/** Returns a fragment with wrong data that matches its own checksum. */
function miscomputed(position: number): Fragment {
  const { header, data } = fragmentOf(position, DATA.toUpperCase());
  return { header: { ...fragmentOf(position).header, checksum: header.checksum }, data };
}

/** Returns a list that receives the object of each push. */
function recordPushes(cluster: PgCluster): string[] {
  const pushed: string[] = [];
  cluster.shouldDrop = (message) => {
    if (message.type === "push") pushed.push(message.chunk.object);
    return false;
  };
  return pushed;
}

/** Cuts the power to all members once a write has reached A and `reached`, and restarts some. */
async function interrupt(
  cluster: PgCluster,
  {
    object = "new",
    steps = WRITE as readonly ObjectStep[],
    reached = [] as OsdId[],
    restarted = cluster.acting,
  },
): Promise<void> {
  cluster.shouldDrop = ({ type }, _, to) => type === "replicate" && !reached.includes(to);
  void cluster.sendOnce(A, object, steps, { ...RETRIED, data: steps === WRITE ? DATA : "" });
  await cluster.advance(50);
  cluster.stopAtOnce(cluster.acting);
  cluster.shouldDrop = () => false;
  for (const osd of restarted) await cluster.restart(osd);
  await cluster.until("an active PG", () => cluster.primary?.phase === "active");
  await cluster.advance(50);
}

async function trimLog(cluster: PgCluster): Promise<void> {
  for (let pair = 0; pair < 35; pair++) {
    await cluster.put("filler", "");
    await cluster.execute("filler", REMOVE);
  }
}

async function deepScrub(cluster: PgCluster): Promise<void> {
  await cluster.runCommand("deep-scrub");
  await cluster.until("a scrub", () => cluster.primary?.scrubScheduler?.isRequested === false);
}

describe("E1: objects are immutable and acknowledged with more than k fragments", () => {
  test("refuses every modification", async () => {
    const cluster = await start();
    const attributes = new Map([[HEADER_XATTR, utf8("x")]]);
    const refused: [string, readonly ObjectStep[], string, string][] = [
      ["old", WRITE, DATA.toUpperCase(), "EXISTS"],
      ["old", [...REMOVE, ...WRITE], DATA, "INVALID"],
      ["old", [{ type: "truncate", size: 1 }], "", "INVALID"],
      ["old", [{ type: "setAttributes", attributes }], "", "INVALID"],
      ["new", [{ type: "write", offset: 5, length: 1 }], "x", "INVALID"],
      ["new", [...WRITE, { type: "setOmapValues", entries: [] }], DATA, "INVALID"],
      ["new", [...WRITE, { type: "setAttributes", attributes }], DATA, "INVALID"],
    ];
    for (const [object, steps, data, code] of refused)
      expect(await cluster.execute(object, steps, { data })).toMatchObject({ code });
    expect([await cluster.get("old"), await cluster.get("new")]).toEqual([DATA, "NOT_FOUND"]);
  });

  test("with exactly k members, a PG reads and recovers but refuses writes", async () => {
    const cluster = await start();
    cluster.stopAtOnce([B, C]);
    expect(await cluster.get("old")).toBe(DATA);
    expect(pgStatus(cluster).states).toContain("read_only");
    const header = { pg: cluster.pg, epoch: cluster.map.epoch, sequence: 1, oldestInFlight: 1 };
    const removal = dispatch(cluster, { type: "operate", ...header, object: "old", steps: REMOVE });
    await expect(removal).rejects.toMatchObject({ code: "PG_READ_ONLY" });
    cluster.remap([A, E, F, D]);
    await cluster.put("new", DATA);
    await expectHealed(cluster);
    expect(await cluster.get("old")).toBe(DATA);
  });

  test("later peering does not overlook a read-only interval", async () => {
    const cluster = await start();
    await interrupt(cluster, { reached: [B], restarted: [A, B] });
    expect(await cluster.get("new")).toBe(DATA);
    cluster.stopAtOnce([A, B]);
    for (const osd of [C, D]) await cluster.restart(osd);
    await cluster.advance(100);
    expect(cluster.primary?.blocker).toEqual({ type: "down", blockedBy: new Set([A, B]) });
  });

  test("below k, a PG is down until a member returns", async () => {
    const cluster = await start();
    cluster.stopAtOnce([B, C, D]);
    cluster.remap([A, E, F, D]);
    await cluster.advance(100);
    expect(cluster.primary?.blocker).toEqual({ type: "down", blockedBy: new Set([B, C, D]) });
    await cluster.restart(B);
    expect(await cluster.get("old")).toBe(DATA);
  });

  test("below k with lost members, an outdated copy saves the objects that it has", async () => {
    const cluster = await start();
    cluster.stop(D);
    await cluster.put("new", DATA);
    await trimLog(cluster);
    cluster.stopAtOnce([B, C]);
    await cluster.restart(D);
    await replaceDisks(cluster, [B, C]);
    expect([await cluster.get("old"), await cluster.get("new")]).toEqual([DATA, "UNFOUND"]);
    await cluster.put("later", DATA);
    await cluster.advance(100);
    await cluster.runCommand("revert-unfound");
    await expectHealed(cluster);
    expect(await cluster.get("new")).toBe("NOT_FOUND");
  });

  test("a PG that has lost every object is backfilled in one pass, and then stops searching", async () => {
    const cluster = await start({ k: 2, m: 1 });
    const names = Array.from({ length: 3 * MAX_CHUNK_OBJECTS }, (_, index) => `object${index}`);
    await cluster.putAll(names, DATA);
    const backfill = vi.spyOn(Backfill.prototype, "run");
    onTestFinished(() => backfill.mockRestore());
    await replaceDisks(cluster, [B, C]);
    await cluster.until(
      "a writable PG",
      () => cluster.acting.length === 3 && cluster.primary?.unfoundCount === names.length + 1,
    );
    expect(backfill.mock.settledResults.filter(({ value }) => value === false)).toEqual([]);

    await cluster.advance(2_000);
    const admit = vi.spyOn(cluster, "admit");
    cluster.stop(F);
    await cluster.advance(2_000);
    expect(admit).not.toHaveBeenCalled();
    await cluster.runCommand("delete-unfound");
    await expectHealed(cluster);
  });

  test("backfill pauses at unfound-max without skipping an object, and can resume", async () => {
    const cluster = await start({ k: 2, m: 1 });
    const names = Array.from({ length: 3 * MAX_CHUNK_OBJECTS }, (_, index) => `object${index}`);
    await cluster.putAll(names, DATA);
    setUnfoundMax(cluster, 10);
    await replaceDisks(cluster, [B, C]);
    await cluster.advance(5_000);
    expect(cluster.primary?.unfoundCount).toBeGreaterThanOrEqual(10);
    expect(cluster.pgOn(A)?.local.missing.size).toBeLessThan(10 + MAX_CHUNK_OBJECTS);
    expect(cluster.primary?.peers.map(({ isComplete }) => isComplete)).toEqual([false, false]);
    setUnfoundMax(cluster, 1_000);
    await cluster.until("a writable PG", () => cluster.acting.length === 3);
    for (const name of names) expect(await cluster.get(name)).toBe("UNFOUND");
  });

  test("at unfound-max, reads of lost objects fail without being recorded", async () => {
    const cluster = await start({ k: 2, m: 1 });
    const names = ["a", "b", "c"];
    await cluster.putAll(names, DATA);
    setUnfoundMax(cluster, 1);
    for (const name of names) {
      for (const osd of [B, C]) await falsify(cluster, osd, name);
      expect(await cluster.get(name)).toBe("UNFOUND");
    }
    expect([cluster.pgOn(A)?.local.missing.size, await cluster.get("old")]).toEqual([1, DATA]);
  });

  test("an object that an interrupted delete left unfound can be deleted again", async () => {
    const cluster = await start({ k: 3, m: 2 });
    cluster.stop(E);
    await cluster.put("new", DATA);
    await interrupt(cluster, { steps: REMOVE, reached: [B], restarted: [C, D, E] });
    for (const osd of [A, B]) await cluster.restart(osd);
    expect(await cluster.get("new")).toBe("UNFOUND");
    expect((await cluster.execute("new", REMOVE)).type).toBe("operationResult");
    await expectHealed(cluster);
    expect(pgStatus(cluster)).toMatchObject({ objects: 1, bytes: 12 });
  });

  test("the objects with the fewest fragments are recovered first", async () => {
    const cluster = await start({ k: 2, m: 3 });
    cluster.stop(D);
    await cluster.put("degraded", DATA);
    cluster.stop(E);
    await cluster.put("endangered", DATA);
    cluster.stop(A);
    await cluster.restartWithoutRecovery([D, E]);
    const pushed = recordPushes(cluster);
    await cluster.restart(A);
    await expectHealed(cluster);
    expect(pushed).toEqual(["endangered", "endangered", "degraded"]);
  });
});

describe("E2: fragments describe themselves", () => {
  test("recovery does not spread a wrong fragment", async () => {
    const cluster = await start();
    await falsify(cluster, C, "old", miscomputed(2));
    await replaceDisks(cluster, [B]);
    await expectHealed(cluster);
    expect(await cluster.get("old")).toBe(DATA);
  });

  test("fragments of an earlier object with the same name are not used", async () => {
    const cluster = await start({ k: 2, m: 3 });
    cluster.stopAtOnce([D, E]);
    await cluster.execute("old", REMOVE);
    await cluster.put("old", "another object");
    await trimLog(cluster);
    await replaceDisks(cluster, [B, C]);
    for (const osd of [D, E]) await cluster.restart(osd);
    expect(await cluster.get("old")).toBe("UNFOUND");
  });

  test("a stray from before the PG was last clean supplies its fragments", async () => {
    const cluster = await start({ k: 2, m: 1 });
    cluster.stop(C);
    cluster.remap([A, B, D]);
    await cluster.untilClean();
    await replaceDisks(cluster, [B, D]);
    await cluster.put("new", DATA);
    await cluster.untilUnfound(1);
    await cluster.restart(C);
    await expectHealed(cluster);
    expect(await cluster.get("old")).toBe(DATA);
  });

  test("a direct read needs the same permissions as any other", async () => {
    const cluster = await start();
    const { pg, map } = cluster;
    const read = {
      type: "readFragment",
      pg,
      epoch: map.epoch,
      object: "old",
      offset: 1,
      length: 99,
    } as const;
    const stranger = {
      role: "client",
      name: "b",
      pools: [],
      keyId: "",
      isSelfIssued: false,
    } as const;
    const owner = { ...stranger, pools: [pg.pool] };
    expect(`${(await dispatch(cluster, read, owner)).payload}`).toBe("ome o");
    for (const principal of [stranger, { ...stranger, role: "gateway" } as const])
      await expect(dispatch(cluster, read, principal)).rejects.toMatchObject({ code: "FORBIDDEN" });
    expect(osdRegistry.permits(owner, { ...read, object: `${SNAPSHOT_OBJECT_PREFIX}1` })).toBe(
      false,
    );
    cluster.publish((old) => ({ ...old, blocklist: new Map([["client.b", 1e15]]) }));
    const blocked = await dispatch(cluster, { ...read, epoch: cluster.map.epoch }, owner);
    expect(blocked.message).toMatchObject({ code: "BLOCKED" });
  });

  test("a direct read that finds a corrupt fragment has it repaired", async () => {
    const cluster = await start();
    await cluster.put("large", DATA.repeat(4_000));
    await cluster.corruptExtents(A);
    cluster.stop(A);
    await cluster.restart(A);
    await cluster.untilClean();
    const target = { pg: cluster.pg, epoch: cluster.map.epoch, object: "large" };
    const { message } = await dispatch(cluster, {
      type: "readFragment",
      ...target,
      offset: 0,
      length: 1,
    });
    expect(message).toMatchObject({ isCorrupt: true });
    await cluster.advance(2_500);
    await expectHealed(cluster);
  });
});

describe("E3: members have different positions", () => {
  test("permuting the up set moves no data", async () => {
    const cluster = await start();
    const pushed = recordPushes(cluster);
    cluster.remap([D, A, B, C]);
    await cluster.put("new", DATA);
    await expectHealed(cluster);
    expect(pushed).toEqual([]);
  });

  /** Moves B's position to E while B is down, so that both have it. */
  async function startWithDuplicate(): Promise<PgCluster> {
    const cluster = await start();
    cluster.stop(B);
    cluster.remap([A, E, C, D]);
    await cluster.untilClean();
    return cluster;
  }

  test("one of two holders of a position is backfilled into another", async () => {
    const cluster = await startWithDuplicate();
    cluster.stop(C);
    cluster.remap([A, E, B, D]);
    await cluster.restart(B);
    await expectHealed(cluster);
  });

  test("two holders of a position do not count as k members", async () => {
    const cluster = await startWithDuplicate();
    cluster.stopAtOnce([A, C, D]);
    cluster.remap([A, E, B, D]);
    await cluster.restart(B);
    await cluster.advance(100);
    expect(cluster.primary?.blocker?.type).toBe("down");
  });

  test("a copy that changes its position keeps its log until the interval has started", async () => {
    const cluster = await startWithDuplicate();
    cluster.shouldDrop = ({ type }, _, to) => type === "activate" && to === D;
    cluster.stop(C);
    cluster.remap([A, E, B, D]);
    await cluster.restart(B);
    await cluster.advance(100);
    expect(cluster.primary?.phase).toBe("activating");
    expect(cluster.pgOn(B)?.local.info.lastBackfill).toBeUndefined();
  });
});

describe("E4: an interrupted create", () => {
  test("is completed if it has k fragments", async () => {
    const cluster = await start();
    await interrupt(cluster, { reached: [D] });
    await expectHealed(cluster);
    expect(await cluster.get("new")).toBe(DATA);
  });

  test("is completed by its retry", async () => {
    const cluster = await start();
    await interrupt(cluster, { restarted: [A, B, C] });
    const version = cluster.pgOn(A)?.local.log.head;
    expect(await cluster.execute("new", WRITE, RETRIED)).toMatchObject({ version });
    cluster.stop(A);
    expect(await cluster.get("new")).toBe(DATA);
  });

  test.each([false, true])(
    "is rolled back, and its retry runs once (trimmed: %s)",
    async (isTrimmed) => {
      const cluster = await start();
      await interrupt(cluster, {});
      await expectHealed(cluster);
      expect(await cluster.get("new")).toBe("NOT_FOUND");
      if (isTrimmed) await trimLog(cluster);
      cluster.stop(A);
      const response = await cluster.execute("new", WRITE, RETRIED);
      expect(await cluster.get("new")).toBe(DATA);
      if (isTrimmed) await trimLog(cluster);
      await cluster.restart(A);
      await expectHealed(cluster);
      expect(await cluster.execute("new", WRITE, RETRIED)).toEqual(response);
    },
  );

  test("is retained until a member that is down is marked lost", async () => {
    const cluster = await start();
    await interrupt(cluster, { restarted: [A, B, C] });
    await trimLog(cluster);
    expect(await cluster.execute("new", WRITE, { data: DATA })).toMatchObject({ code: "UNFOUND" });
    expect(pgStatus(cluster).unfound).toBe(0);
    expect(pgStatus(cluster).holders).toContain(D);
    cluster.markLost(D);
    await cluster.advance(1_100);
    expect(await cluster.copiesOf("new")).toEqual([undefined, undefined, undefined]);
    expect(pgStatus(cluster)).toMatchObject({ objects: 1, bytes: 12 });
  });

  test("is not rolled back once it has been read", async () => {
    const cluster = await start();
    cluster.publish((map) => ({ ...map, flags: new Set(["norecover"]) }));
    await interrupt(cluster, { reached: [B] });
    expect(await cluster.get("new")).toBe(DATA);
    await replaceDisks(cluster, [B]);
    expect(await cluster.get("new")).toBe(DATA);
  });
});

describe("E4: an acknowledged create", () => {
  test("survives a truncated journal while a member is down", async () => {
    const cluster = await start();
    cluster.stop(D);
    await cluster.put("earlier", DATA);
    const { journal } = cluster.diskOf(B);
    const before = new Map<string, Uint8Array>();
    for await (const [key, value] of journal.iterate({})) before.set(key.join(), value);
    await cluster.put("new", DATA);
    cluster.stopAtOnce([B, C]);
    for await (const [key] of journal.iterate({})) {
      const value = before.get(key.join());
      await journal.damage(value ? { type: "put", key, value } : { type: "delete", key });
    }
    await cluster.restart(B);
    expect(await cluster.get("new")).toBe("UNFOUND");
    await cluster.restart(C);
    expect(await cluster.get("new")).toBe(DATA);
  });

  test.each(["wiped", "hidden", "hidden from a backfill target"])(
    "stays unfound if fragments are %s",
    async (damage) => {
      const cluster = await start();
      cluster.stop(D);
      await cluster.put("new", DATA);
      if (damage === "wiped") await replaceDisks(cluster, [B, C]);
      else for (const osd of [A, B]) await falsify(cluster, osd, "new");
      await cluster.restart(D);
      if (damage === "hidden from a backfill target") {
        await cluster.untilUnfound(1);
        await deepScrub(cluster);
        cluster.stop(B);
        await trimLog(cluster);
        await cluster.restart(B);
      }
      await cluster.advance(3_000);
      expect(await cluster.get("new")).toBe("UNFOUND");
      expect(pgStatus(cluster).unfound).toBe(1);
      expect((await cluster.copiesOf("new")).filter(Boolean)).toHaveLength(1);
    },
  );
});

describe("E5: a deep scrub repairs", () => {
  test.each([
    ["wrong parity", D, miscomputed(3)],
    ["wrong data with a matching checksum", B, miscomputed(1)],
    ["a wrong position", C, { ...fragmentOf(2), header: { ...fragmentOf(2).header, position: 3 } }],
    ["another member's fragment", A, fragmentOf(1)],
    ["a bad checksum", B, { ...fragmentOf(1), header: miscomputed(1).header }],
  ])("%s", async (_, osd, fragment) => {
    const cluster = await start();
    await falsify(cluster, osd, "old", fragment);
    await deepScrub(cluster);
    await expectHealed(cluster);
    expect(await cluster.get("old")).toBe(DATA);
  });

  test.each([false, true])(
    "an object that only a minority of k members has (after a vote: %s)",
    async (hasVote) => {
      const cluster = await start({ k: 2, m: 3 });
      await trimLog(cluster);
      for (const osd of [A, B, C]) await falsify(cluster, osd, "old");
      if (hasVote) {
        cluster.remap([D, E, A, B, C]);
        expect(await cluster.execute("old", WRITE, { data: DATA })).toMatchObject({
          code: "EXISTS",
        });
      }
      await deepScrub(cluster);
      await expectHealed(cluster);
      expect(await cluster.get("old")).toBe(DATA);
    },
  );
});
