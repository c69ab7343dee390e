import * as fc from "fast-check";
import { expect, test } from "vitest";
import { OPERATIONS } from "../../../cluster/zookeeper/client/operations.ts";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { ERRORS } from "../../../cluster/zookeeper/protocol/errors.ts";
import { OPCODES } from "../../../cluster/zookeeper/protocol/records.ts";
import {
  isWrite,
  type PendingRequest,
  REQUEST_OVERHEAD,
  type RequestKind,
  RequestQueue,
  routeOf,
} from "../../../monitor/zookeeper/request-queue.ts";
import { type TestClient, withClient } from "./server-fixture.ts";

const request = (kind: RequestKind, sequence: number, size = 0): PendingRequest => ({
  kind,
  xid: sequence,
  op: 1,
  body: new Uint8Array(size),
  identities: [],
  receivedAtMs: 0,
  sequence,
  zxid: undefined,
  error: ERRORS.OK,
  response: undefined,
  isForwarded: false,
  isLast: false,
});

test("the queue accounts for its bytes", () => {
  const queue = new RequestQueue();
  queue.push(request("write", 1, 100));
  queue.push(request("local", 0, 10));
  expect(queue.bytes).toBe(110 + 2 * REQUEST_OVERHEAD);
  queue.shift();
  expect(queue.bytes).toBe(10 + REQUEST_OVERHEAD);
  queue.shift();
  queue.shift();
  expect([queue.bytes, queue.length, queue.first()]).toEqual([0, 0, undefined]);
});

test("writes are found by sequence number", () => {
  const queue = new RequestQueue();
  for (let sequence = 1; sequence <= 5; sequence++) {
    queue.push(request("local", 0));
    queue.push(request("write", sequence));
  }
  expect([1, 3, 5, 6, 0].map((sequence) => queue.findWrite(sequence)?.sequence)).toEqual([
    1,
    3,
    5,
    undefined,
    undefined,
  ]);
  for (let count = 0; count < 4; count++) queue.shift();
  expect([queue.findWrite(2), queue.findWrite(3)?.sequence]).toEqual([undefined, 3]);
});

test("writes behind a sync are not eligible for forwarding", () => {
  const queue = new RequestQueue();
  const all = (["write", "local", "write", "sync", "write"] as const).map((kind, index) =>
    request(kind, index + 1),
  );
  for (const pending of all) queue.push(pending);
  expect(queue.heldWrites().map(({ sequence }) => sequence)).toEqual([1, 3]);
  for (const pending of queue.heldWrites()) queue.markForwarded(pending);
  expect([queue.heldWrites(), queue.forwardedCount]).toEqual([[], 2]);
  expect(queue.forwardedWrites().map(({ sequence }) => sequence)).toEqual([1, 3]);
  queue.shift();
  expect(queue.forwardedCount).toBe(1);
  const sync = all[3];
  if (sync !== undefined) sync.kind = "local";
  expect(queue.heldWrites().map(({ sequence }) => sequence)).toEqual([5]);
});

test("the queue behaves like an array", async () => {
  await fc.assert(
    fc.property(fc.array(fc.integer({ min: 0, max: 5 }), { maxLength: 600 }), (calls) => {
      const queue = new RequestQueue();
      let model: PendingRequest[] = [];
      let pushCount = 0;
      for (const call of calls) {
        if (call >= 3) {
          pushCount += 1;
          const pending = request(call === 3 ? "write" : "local", pushCount);
          queue.push(pending);
          model.push(pending);
        } else if (call >= 1) {
          queue.shift();
          model.shift();
        } else if (pushCount % 97 === 0) {
          queue.clear();
          model = [];
        }
        expect(queue.length).toBe(model.length);
        expect(queue.first()).toBe(model[0]);
      }
      expect([...queue]).toEqual(model);
      expect(queue.heldWrites()).toEqual(model.filter(({ kind }) => kind === "write"));
    }),
  );
});

const EPHEMERAL = 1;
const NODES = 10;
const LIMITS = { limits: { visitsPerTick: 2 * NODES } };

function create(client: TestClient, path: string, flags = 0): Uint8Array {
  return client.packet("create", { path, data: undefined, acl: OPEN_ACL, flags });
}

function exists(client: TestClient, path: string): Uint8Array {
  return client.packet("exists", { path, watch: false });
}

const countAll = (client: TestClient) => client.packet("getAllChildrenNumber", { path: "/a" });

const EXPENSIVE_READS: readonly (readonly [string, (client: TestClient) => Uint8Array])[] = [
  ["getEphemerals", (client) => client.packet("getEphemerals", { prefixPath: "/none" })],
  ["getAllChildrenNumber", countAll],
  [
    "multiRead",
    (client) => {
      const parts = Array.from({ length: NODES }, () => ({
        type: "getData" as const,
        path: "/none",
        watch: false,
      }));
      return client.packet("multiRead", parts);
    },
  ],
];

/** A client with ephemeral znodes under /a. Its next xid is 12. */
function populated() {
  const { fixture, client } = withClient(LIMITS);
  client.send(create(client, "/a"));
  for (let at = 0; at < NODES; at++) client.send(create(client, `/a/${at}`, EPHEMERAL));
  fixture.commit();
  client.take();
  return { fixture, client };
}

test.each(EXPENSIVE_READS)("%s is limited by the visit budget per tick", (_, expensiveRead) => {
  const { fixture, client } = populated();
  const other = fixture.session();
  client.send(...[1, 2, 3, 4, 5].map(() => expensiveRead(client)), exists(client, "/a"));
  expect(client.take()).toEqual(["xid=12 error=0", "xid=13 error=0"]);
  other.send(exists(other, "/a"));
  expect(other.take()).toEqual(["xid=1 error=0"]);
  fixture.tick(50);
  expect(client.take()).toEqual(["xid=14 error=0", "xid=15 error=0"]);
  fixture.tick(50);
  expect(client.take()).toEqual(["xid=16 error=0", "xid=17 error=0"]);
});

test("throttled clients are served round-robin", () => {
  const { fixture, client } = populated();
  const other = fixture.session();
  client.send(
    countAll(client),
    countAll(client),
    countAll(client),
    countAll(client),
    countAll(client),
  );
  other.send(countAll(other));
  fixture.tick(50);
  fixture.tick(50);
  expect(client.take()).toHaveLength(5);
  expect(other.take()).toEqual(["xid=1 error=0"]);
});

test("a write behind a throttled read is held until the read has run", () => {
  const { fixture, client } = populated();
  client.send(create(client, "/b"), countAll(client), countAll(client), countAll(client));
  client.send(exists(client, "/c"), create(client, "/c"), exists(client, "/c"));
  expect(fixture.forwarded).toHaveLength(1);
  fixture.commit();
  expect(client.take()).toEqual(["xid=12 error=0", "xid=13 error=0", "xid=14 error=0"]);
  expect(fixture.forwarded).toHaveLength(0);
  fixture.tick(50);
  expect(client.take()).toEqual(["xid=15 error=0", `xid=16 error=${ERRORS.NONODE}`]);
  fixture.commit();
  expect(client.take()).toEqual(["xid=17 error=0", "xid=18 error=0"]);
});

test("a closed client is removed from the throttled readers", () => {
  const { fixture, client } = populated();
  client.send(countAll(client), countAll(client), countAll(client));
  client.close();
  fixture.tick(50);
  expect([fixture.server.throttledReaders.size, fixture.server.outstanding]).toEqual([0, 0]);
});

test("every operation has a route, except check, which the client sends only in a multi", () => {
  const unrouted = Object.entries(OPERATIONS).filter(([, { code }]) => routeOf(code) === undefined);
  expect(unrouted.map(([name]) => name)).toEqual(["check"]);
});

test.each([
  ["create", true],
  ["multi", true],
  ["closeSession", true],
  ["reconfig", true],
  ["sync", false],
  ["auth", false],
  ["getData", false],
  ["multiRead", false],
] as const)("isWrite(%s) is %s", (name, expected) => {
  expect(isWrite(OPCODES[name])).toBe(expected);
});

test("an unknown opcode has no route", () => {
  expect([routeOf(999), isWrite(999)]).toEqual([undefined, false]);
});
