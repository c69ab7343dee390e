import { describe, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { sleep } from "../../../../cluster/base/clock.ts";
import { ClusterError } from "../../../../cluster/base/error.ts";
import { createPrng, randomInt } from "../../../../cluster/base/prng.ts";
import type { ZooKeeperClient } from "../../../../cluster/zookeeper/client/client.ts";
import { ZooKeeperError } from "../../../../cluster/zookeeper/protocol/errors.ts";
import { ensurePath } from "../../../../cluster/zookeeper/recipe/ensure-path.ts";
import {
  createProtectedNode,
  deleteIfExists,
  deleteProtectedNode,
  sortBySequence,
  tryWithLock,
} from "../../../../cluster/zookeeper/recipe/protected-node.ts";
import {
  ignoreError,
  isTransient,
  withRetries,
} from "../../../../cluster/zookeeper/recipe/retry.ts";
import { ADDRESSES, ClientFixture, connectedClient } from "../client/client-fixture.ts";
import { acquireLock } from "./lock.ts";

const NODE = { directory: "/d", id: "x", data: utf8("me") };

async function start(): Promise<{ fixture: ClientFixture; client: ZooKeeperClient }> {
  const { fixture, client } = await connectedClient();
  fixture.server.change("/d", utf8(""));
  return { fixture, client };
}

describe("a protected node", () => {
  test("is named after its owner and created only once", async () => {
    const { fixture, client } = await start();
    const path = await fixture.until(createProtectedNode(client, NODE));
    expect(path).toBe("/d/n-x-0000000000");
    expect(await fixture.until(createProtectedNode(client, NODE))).toBe(path);
  });

  test("is not duplicated when the create response is lost", async () => {
    const { fixture, client } = await start();
    let losses = 3;
    fixture.server.losesReply = ({ op }) => op === "create2" && losses-- > 0;
    const path = await fixture.until(createProtectedNode(client, NODE));
    expect(fixture.server.children("/d").map((name) => `/d/${name}`)).toEqual([path]);
    expect(losses).toBe(2);
  });

  test("is not duplicated when the next server lags behind", async () => {
    const { fixture, client } = await start();
    fixture.server.isLagging = true;
    fixture.server.loseNext("losesReply", "create2");
    await fixture.until(createProtectedNode(client, NODE));
    expect(fixture.server.children("/d")).toHaveLength(1);
  });

  test("is created after the create request is lost", async () => {
    const { fixture, client } = await start();
    fixture.server.loseNext("losesRequest", "create2", 2);
    await fixture.until(createProtectedNode(client, NODE));
    expect(fixture.server.children("/d")).toHaveLength(1);
  });

  test("replaces the node of an earlier session", async () => {
    const { fixture, client } = await start();
    const earlier = fixture.client();
    await fixture.until(createProtectedNode(earlier, NODE));
    const path = await fixture.until(createProtectedNode(client, NODE));
    expect(path).toBe("/d/n-x-0000000001");
    expect(fixture.server.children("/d")).toEqual(["n-x-0000000001"]);
  });

  test("leaves alone a node whose ID merely shares a prefix", async () => {
    const { fixture, client } = await start();
    await fixture.until(createProtectedNode(fixture.client(), { ...NODE, id: "x-y" }));
    await fixture.until(createProtectedNode(client, NODE));
    expect(fixture.server.children("/d")).toHaveLength(2);
  });

  test("can be deleted whether or not it exists", async () => {
    const { fixture, client } = await start();
    const path = await fixture.until(createProtectedNode(client, NODE));
    fixture.server.loseNext("losesReply", "delete");
    await fixture.until(deleteIfExists(client, path));
    await fixture.until(deleteProtectedNode(client, NODE));
    await fixture.until(createProtectedNode(client, NODE));
    await fixture.until(deleteProtectedNode(client, NODE));
    expect(fixture.server.children("/d")).toEqual([]);
    await fixture.until(deleteProtectedNode(client, { directory: "/none", id: "x" }));
  });
});

test("tryWithLock returns without a quorum, and releases the lock once there is one", async () => {
  const { fixture, client } = await start();
  const loseQuorum = () => Promise.all(ADDRESSES.map((each) => fixture.kill(each))).then(() => 7);
  expect(await fixture.until(tryWithLock(client, NODE, loseQuorum))).toBe(7);
  await fixture.advanceClock(60_000);
  expect(fixture.server.children("/d")).toHaveLength(1);
  await fixture.start(...ADDRESSES);
  await fixture.untilTrue(() => fixture.server.children("/d").length === 0);
});

test("sortBySequence orders by sequence number, not by owner", () => {
  const names = ["n-b-0000000002", "n-a-0000000010", "other", "n-c-0000000001", "n-a--000000003"];
  expect(sortBySequence(names)).toEqual([
    "n-a--000000003",
    "n-c-0000000001",
    "n-b-0000000002",
    "n-a-0000000010",
  ]);
});

const CONNECTION_LOST = new ClusterError("CONNECTION_LOST", "x");
const OVERLOADED = new ClusterError("OVERLOADED", "x");
const NO_NODE = new ZooKeeperError("NONODE", { operation: "delete", path: "/a" });

describe("isTransient", () => {
  test.each<[Error, boolean]>([
    [CONNECTION_LOST, true],
    [OVERLOADED, true],
    [new ZooKeeperError("THROTTLEDOP", { operation: "sync" }), true],
    [new ZooKeeperError("SESSIONMOVED", { operation: "sync" }), true],
    [new ClusterError("UNREACHABLE", "x"), false],
    [new ZooKeeperError("SESSIONEXPIRED", { operation: "sync" }), false],
    [NO_NODE, false],
    [new TypeError("x"), false],
  ])("%s: %s", (error, expected) => {
    expect(isTransient(error)).toBe(expected);
  });
});

describe("withRetries", () => {
  test("retries until success, with a delay after overload", async () => {
    const fixture = new ClientFixture();
    const client = fixture.client();
    const failures = [CONNECTION_LOST, OVERLOADED, OVERLOADED];
    const startMs = fixture.scheduler.nowMs;
    const done = withRetries(client, async () => {
      const failure = failures.shift();
      if (failure !== undefined) throw failure;
      return "done";
    });
    expect(await fixture.until(done)).toBe("done");
    expect(fixture.scheduler.nowMs - startMs).toBeGreaterThanOrEqual(400);
  });

  test("rethrows a non-transient error", async () => {
    const client = new ClientFixture().client();
    await expect(withRetries(client, () => Promise.reject(NO_NODE))).rejects.toBe(NO_NODE);
  });
});

test("ignoreError ignores only the given code", async () => {
  expect(await ignoreError("NONODE", Promise.resolve(7))).toBe(7);
  expect(await ignoreError("NONODE", Promise.reject(NO_NODE))).toBeUndefined();
  await expect(ignoreError("NODEEXISTS", Promise.reject(NO_NODE))).rejects.toBe(NO_NODE);
});

test("ensurePath creates missing ancestors and is idempotent", async () => {
  const { fixture, client } = await connectedClient();
  await fixture.until(ensurePath(client, "/"));
  await fixture.until(Promise.all([ensurePath(client, "/a/b/c"), ensurePath(client, "/a/b/d")]));
  await fixture.until(ensurePath(client, "/a/b/c"));
  expect([...fixture.server.nodes.keys()].toSorted()).toEqual([
    "/",
    "/a",
    "/a/b",
    "/a/b/c",
    "/a/b/d",
  ]);
});

test.each([1, 2, 3, 4, 5])(
  "a lock built on protected nodes stays exclusive when requests and responses are lost (seed %i)",
  async (seed) => {
    const { fixture } = await start();
    const prng = createPrng(seed);
    const isLost = ({ op }: { op: string }): boolean =>
      op !== "setWatches" && randomInt(prng, 12) === 0;
    fixture.server.losesReply = isLost;
    fixture.server.losesRequest = isLost;
    let holders = 0;
    const use = async (index: number): Promise<void> => {
      const client = fixture.client();
      for (let round = 0; round < 4; round++) {
        const lock = await acquireLock({ client, path: "/l", id: `c${index}-${round}` });
        holders += 1;
        expect(holders).toBe(1);
        await sleep(fixture.clock, randomInt(prng, 50));
        holders -= 1;
        await lock.release();
      }
    };
    await fixture.until(Promise.all([0, 1, 2].map(use)), 600_000);
    expect(fixture.server.children("/l")).toEqual([]);
  },
);
