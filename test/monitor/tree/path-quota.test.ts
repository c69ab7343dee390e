import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { ERRORS } from "../../../cluster/zookeeper/protocol/errors.ts";
import type { MultiOp } from "../../../cluster/zookeeper/protocol/multi-records.ts";
import { batch } from "../../../monitor/tree/batch.ts";
import { MAX_COUNTED_PER_BATCH, MAX_QUOTA_DEPTH } from "../../../monitor/tree/path-quota.ts";
import { DEFAULT_SETTINGS } from "../../../monitor/tree/settings.ts";
import { metaRecord, takeDirtyRecords } from "../../../monitor/tree/snapshot.ts";
import type { Tree } from "../../../monitor/tree/state.ts";
import { applyBatch, computeDigest, createTree } from "../../../monitor/tree/tree.ts";
import { QUOTA_WARNING_INTERVAL_MS } from "../../../monitor/zookeeper/applied.ts";
import { withClient } from "../zookeeper/server-fixture.ts";
import { contentOf, createFields, SnapshotStore, withSession } from "./tree-fixture.ts";

const STATS = "/zookeeper/quota/a/zookeeper_stats";
const CLUSTER = { scheme: "digest", id: "kelp:hash" };

function createOp(path: string, text = "", flags = 0) {
  return { type: "create", path, ...createFields({ data: utf8(text), flags }) } as const;
}

function deleteOp(path: string) {
  return { type: "delete", path, version: -1 } as const;
}

/** The operations of zkCli's setquota, if the parent directory exists. */
function quotaOps(path: string, limits: string): MultiOp[] {
  const directory = `/zookeeper/quota${path}`;
  return [
    createOp(directory),
    createOp(`${directory}/zookeeper_limits`, limits),
    createOp(`${directory}/zookeeper_stats`, "count=0,bytes=0"),
  ];
}

/** A tree with a quota on /a, which holds two bytes. */
function setUp(limits = "count=-1,bytes=-1", isEnforced = true) {
  const quota = { maxBytes: 2 ** 30, clusterDigest: CLUSTER.id };
  const settings = { pathQuotas: { isEnforced }, quota, extendedTypes: true };
  const { fixture, client } = withSession({ settings });
  fixture.write(client, "multi", [createOp("/a", "xx"), ...quotaOps("/a", limits)]);
  return { fixture, client };
}

function usageOf({ znodes }: Tree, stats = STATS) {
  return znodes.data(znodes.find(stats) ?? -1);
}

describe("quota accounting", () => {
  test("matches the subtree after any multis, also in a snapshot", async () => {
    const path = fc.constantFrom("/a", "/a/b", "/a/c", "/a/b/d", "/ab");
    const text = fc.string({ maxLength: 5 });
    const op = fc.oneof(
      fc.tuple(path, text, fc.nat(1)).map((fields): MultiOp => createOp(...fields)),
      fc.record({
        type: fc.constant("setData" as const),
        path,
        data: text.map(utf8),
        version: fc.constant(-1),
      }),
      path.map(deleteOp),
    );
    const multis = fc.array(fc.array(op, { maxLength: 3 }), { maxLength: 30, size: "max" });
    const property = fc.property(multis, (requests) => {
      const { fixture, client } = setUp("countHardLimit=3;byteHardLimit=9");
      const store = new SnapshotStore();
      for (const ops of [[], ...requests]) {
        fixture.write(client, "multi", ops);
        store.write(takeDirtyRecords(fixture.tree, 1));
      }
      const { tree } = store.load();
      const sizes = Object.keys(contentOf(tree).nodes)
        .filter((name) => `${name}/`.startsWith("/a/"))
        .map((name) => fixture.stat(client, name).dataLength);
      const bytes = sizes.reduce((sum, size) => sum + size, 0);
      expect(usageOf(tree)).toBe(`count=${sizes.length},bytes=${bytes}`);
      expect(sizes.length <= 3 && bytes <= 9).toBe(true);
    });
    await fc.assert(property, { numRuns: 40 });
  });

  test("subtracts ephemeral, container and TTL znodes that the server deletes", () => {
    const { fixture, client } = setUp();
    fixture.write(client, "multi", [
      createOp("/a/container", "123", 4),
      createOp("/a/container/ephemeral", "1234", 1),
      { ...createOp("/a/ttl", "12345", 5), type: "createTTL", ttl: 1 },
    ]);
    expect(usageOf(fixture.tree)).toBe("count=4,bytes=14");
    fixture.entry({ type: "expireSession", session: client.session });
    expect(usageOf(fixture.tree)).toBe("count=3,bytes=10");
    fixture.entry({ type: "reap", path: "/a/container", kind: "container" });
    fixture.entry({ type: "reap", path: "/a/ttl", kind: "ttl" });
    expect(usageOf(fixture.tree)).toBe("count=1,bytes=2");
  });

  test("fires no watch on the stats znode and keeps its Stat", () => {
    const { fixture, client } = setUp();
    const before = fixture.stat(client, STATS);
    const { triggers } = fixture.set(client, "/a", "xyz").outcome;
    expect(triggers.map(({ path }) => path)).toEqual(["/a"]);
    expect(fixture.stat(client, STATS)).toEqual(before);
  });

  test("charges only the innermost quota", () => {
    const { fixture, client } = setUp("countHardLimit=1");
    fixture.write(client, "multi", quotaOps("/a/b", ""));
    expect(fixture.create(client, "/a/b").error).toBe("OK");
    expect(usageOf(fixture.tree, "/zookeeper/quota/a/b/zookeeper_stats")).toBe("count=1,bytes=0");
    expect(usageOf(fixture.tree)).toBe("count=1,bytes=2");
  });

  test("limits the counting in one batch", () => {
    const { fixture, client } = setUp();
    const children = Array.from({ length: 999 }, () => createOp("/a/n", "", 2));
    fixture.write(client, "multi", children);
    const recount = [deleteOp(STATS), createOp(STATS)];
    const ops = Array.from({ length: MAX_COUNTED_PER_BATCH / 1_000 + 1 }, () => recount).flat();
    const last = fixture.write(client, "multi", ops).response?.at(-1);
    expect(last).toEqual({ type: "error", err: ERRORS.THROTTLEDOP });
    expect(fixture.write(client, "multi", recount).response?.at(-1)?.type).toBe("create");
    expect(usageOf(fixture.tree)).toBe("count=1000,bytes=2");
  });

  test.each([
    ["the root", "", "BADARGUMENTS"],
    ["/zookeeper", "/zookeeper", "BADARGUMENTS"],
    ["a path that is too deep", "/b".repeat(MAX_QUOTA_DEPTH + 1), "BADARGUMENTS"],
    ["the deepest path", "/b".repeat(MAX_QUOTA_DEPTH), "OK"],
  ])("a quota on %s", (_, path, error) => {
    const { fixture, client } = setUp();
    let directory = "/zookeeper/quota";
    for (const name of path.split("/").slice(1)) {
      directory += `/${name}`;
      fixture.create(client, directory);
    }
    expect(fixture.create(client, `${directory}/zookeeper_limits`).error).toBe(error);
  });

  test("starts with a recount after a log without it has replayed to its original digest", () => {
    // The log creates a quota on /a, then /a itself, and then fails to use a sasl ACL.
    const batches = [
      "BAEAAAAAAAAAAAAAAAAAAABKQg8AAAAAAAEAAAAGAAAAAAAAAQAAAAABQEIPAAAAAAAAAAAAAAAA",
      "BAEAAAAAAAAAAQAAAAAAAABUQg8AAAAAAAEAAAACBwAAAAAAAAABAAAAECcAABAAAAABAQEBAQEBAQEBAQEBAQEB",
      "BAEAAAAAAAAAAgAAAAAAAABeQg8AAAAAAAEAAAABAQAAAAEAAAAHAAAAAAAAAAEAAAABAAAAAAAAAAAAAAAOAAAAOwEAAAAAAAEA/////wAAABIvem9va2VlcGVyL3F1b3RhL2EAAAAAAAAAAQAAAB8AAAAFd29ybGQAAAAGYW55b25lAAAAAAAAAAEA/////wAAACMvem9va2VlcGVyL3F1b3RhL2Evem9va2VlcGVyX2xpbWl0cwAAAAdjb3VudD0xAAAAAQAAAB8AAAAFd29ybGQAAAAGYW55b25lAAAAAAAAAAEA/////wAAACIvem9va2VlcGVyL3F1b3RhL2Evem9va2VlcGVyX3N0YXRzAAAAD2NvdW50PTAsYnl0ZXM9MAAAAAEAAAAfAAAABXdvcmxkAAAABmFueW9uZQAAAAAAAAABAP////8AAAACL2EAAAADeHl6AAAAAQAAAB8AAAAFd29ybGQAAAAGYW55b25lAAAAAP////8B/////w==",
      "BAEAAAAAAAAAAwAAAAAAAABoQg8AAAAAAAEAAAABAQAAAAEAAAAHAAAAAAAAAAEAAAACAAAAAAAAAAAAAAABAAAAIwAAAAAAAAIvc/////8AAAABAAAAHwAAAARzYXNsAAAAAWEAAAAA",
    ];
    const meta =
      "BAQAAAAAAAAAAQAAAAEAAAAAAAAABAAAAAAAAAADAAAAAAAAAAAAAAAAAAEAAAAAAUBCDwAAAAAAAAAAAAAAAAS4wcjkr2em";
    const tree = createTree();
    for (const text of batches) applyBatch(tree, decode(batch, Buffer.from(text, "base64")));
    expect(computeDigest(tree)).toBe(decode(metaRecord, Buffer.from(meta, "base64")).digest);
    expect(usageOf(tree)).toBe("count=0,bytes=0");
    const settings = { ...DEFAULT_SETTINGS, pathQuotas: { isEnforced: false } };
    applyBatch(tree, { epoch: 2, index: 0, wallMs: 0, entries: [{ type: "settings", settings }] });
    expect(usageOf(tree)).toBe("count=1,bytes=3");
  });
});

describe("a write over a limit", () => {
  test.each([
    ["count=9,bytes=-1=;byteHardLimit=-1;countHardLimit=1", true, "QUOTAEXCEEDED", undefined],
    ["byteHardLimit=4", true, "QUOTAEXCEEDED", undefined],
    ["count=1,bytes=1=;byteHardLimit=5;countHardLimit=2", true, "OK", undefined],
    ["count=1,bytes=-1", true, "OK", "quota exceeded on /a: count=2, soft limit 1"],
    ["byteHardLimit=4", false, "OK", "quota exceeded on /a: bytes=5, unenforced hard limit 4"],
    ["=;,countHardLimit,byteHardLimit=0x0", true, "OK", undefined],
    [`countHardLimit=0${";".repeat(256)}`, true, "OK", undefined],
  ])("with limits %s and enforceQuota=%s gets %s", (limits, isEnforced, error, warning) => {
    const { fixture, client } = setUp(limits, isEnforced);
    const result = fixture.create(client, "/a/b", { data: utf8("123") });
    expect([result.error, result.outcome.quotaWarning]).toEqual([error, warning]);
  });

  test("fails in a multi whose earlier operations used up the quota", () => {
    const { fixture, client } = setUp("countHardLimit=2");
    const { response } = fixture.write(client, "multi", [createOp("/a/b"), createOp("/a/c")]);
    expect(response?.at(-1)).toEqual({ type: "error", err: ERRORS.QUOTAEXCEEDED });
    expect(usageOf(fixture.tree)).toBe("count=1,bytes=2");
  });

  test("succeeds for a daemon's credential, but not for a client's", () => {
    const { fixture, client } = setUp("byteHardLimit=2");
    client.identities.push({ scheme: "kelp", id: "client" });
    expect(fixture.set(client, "/a", "123").error).toBe("QUOTAEXCEEDED");
    client.identities.push({ scheme: "kelp", id: "osd" });
    expect(fixture.set(client, "/a", "123").error).toBe("OK");
  });

  test("succeeds for the cluster's daemons", () => {
    const { fixture, client } = setUp("byteHardLimit=2");
    expect(fixture.set(client, "/a", "123").error).toBe("QUOTAEXCEEDED");
    client.identities.push(CLUSTER);
    expect(fixture.set(client, "/a", "123").error).toBe("OK");
  });

  test("is logged at a limited rate", () => {
    const { fixture, client } = withClient();
    const settings = { ...DEFAULT_SETTINGS, pathQuotas: { isEnforced: false } };
    fixture.apply([{ type: "settings", settings }]);
    client.request("multi", [createOp("/a"), ...quotaOps("/a", "count=1")]);
    for (const elapsedMs of [0, 1, QUOTA_WARNING_INTERVAL_MS]) {
      fixture.nowMs += elapsedMs;
      client.request("create", createOp("/a/n", "", 2));
      fixture.commit();
    }
    expect(fixture.logs).toEqual([
      "quota exceeded on /a: count=2, soft limit 1",
      "quota exceeded on /a: count=4, soft limit 1",
    ]);
  });
});
