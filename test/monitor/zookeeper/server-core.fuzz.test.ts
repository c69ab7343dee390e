/**
 * Fuzzing with mutated packets: the server must not throw, affect other clients or leak state.
 * KELP_LONG raises the count to a million packets.
 */
import { expect, test } from "vitest";
import { createPrng, type Prng, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { OPERATIONS, type OperationName } from "../../../cluster/zookeeper/client/operations.ts";
import { connectRequest } from "../../../cluster/zookeeper/protocol/records.ts";
import { OPEN_ACL, rawPacket, ServerFixture, type TestClient } from "./server-fixture.ts";

const { KELP_LONG } = process.env;
const PACKETS = KELP_LONG ? 1_000_000 : 120_000;
const BURST = 40;

const data = new Uint8Array([1, 2, 3]);
const path = "/a";
const create = { path: "/a/b", data, acl: OPEN_ACL, flags: 3 };

function templates(): Uint8Array[] {
  const of = <N extends OperationName>(name: N, request: unknown): Uint8Array =>
    rawPacket(
      1,
      OPERATIONS[name].code,
      encode(OPERATIONS[name].request as never, request as never),
    );
  return [
    of("create", create),
    of("create2", create),
    of("createContainer", { ...create, flags: 4 }),
    of("createTTL", { ...create, flags: 5, ttl: 100 }),
    of("delete", { path, version: -1 }),
    of("setData", { path, data, version: 0 }),
    of("setACL", { path, acl: OPEN_ACL, version: 0 }),
    of("getData", { path, watch: true }),
    of("exists", { path, watch: true }),
    of("getChildren2", { path: "/", watch: true }),
    of("getACL", { path }),
    of("getEphemerals", { prefixPath: "/" }),
    of("getAllChildrenNumber", { path: "/" }),
    of("multi", [
      { type: "create", ...create },
      { type: "check", path, version: 0 },
      { type: "delete", path, version: 7 },
    ]),
    of("multiRead", [{ type: "getData", path, watch: false }]),
    of("setWatches2", {
      relativeZxid: 1,
      dataWatches: [path, "/x"],
      existWatches: [path],
      childWatches: ["/"],
      persistentWatches: [path],
      persistentRecursiveWatches: ["/"],
    }),
    of("addWatch", { path, mode: 1 }),
    of("removeWatches", { path, type: 3 }),
    of("checkWatches", { path, type: 2 }),
    of("sync", { path }),
    of("auth", { type: 0, scheme: "digest", auth: data }),
    of("sasl", { token: data }),
    of("whoAmI", {}),
    of("reconfig", { joiningServers: "a", leavingServers: "", newMembers: "", curConfigId: 1 }),
    of("ping", {}),
  ];
}

/** Sent rarely, because it closes the connection even when unmodified. */
const CLOSE_SESSION = rawPacket(1, OPERATIONS.closeSession.code, new Uint8Array(0));

const CONNECT = encode(connectRequest, {
  protocolVersion: 0,
  lastZxidSeen: 0,
  timeOut: 5_000,
  sessionId: 0n,
  passwd: new Uint8Array(16),
  readOnly: false,
});

/** Changes, truncates or appends a few bytes. */
function mutate(prng: Prng, packet: Uint8Array): Uint8Array {
  const bytes = Uint8Array.from(packet);
  for (let count = randomInt(prng, 4); count > 0 && bytes.length > 0; count--) {
    const at = randomInt(prng, bytes.length);
    const values = [0, 1, 0x7f, 0x80, 0xff, randomInt(prng, 256)];
    bytes[at] = randomPick(prng, values);
  }
  const kind = randomInt(prng, 8);
  if (kind === 0) return bytes.subarray(0, randomInt(prng, bytes.length + 1));
  if (kind === 1) return Uint8Array.from([...bytes, ...new Uint8Array(randomInt(prng, 9))]);
  return bytes;
}

/** Checks that a well-behaved client can still write, read and receive watch events. */
function checkOther(fixture: ServerFixture, other: TestClient): void {
  other.request("getData", { path: "/other", watch: true });
  other.request("setData", { path: "/other", data, version: -1 });
  other.request("getData", { path: "/other", watch: false });
  fixture.commit();
  const received = other.take().map((one) => one.replace(/^\d+:/, ":"));
  expect(received).toEqual([":0", "/other nodeDataChanged", ":0", ":0"]);
}

test("mutated packets never throw or affect other clients", () => {
  const prng = createPrng(20_260_521);
  const fixture = new ServerFixture();
  const other = fixture.session();
  other.request("create", { path: "/other", data, acl: OPEN_ACL, flags: 0 });
  fixture.commit();
  other.take();
  const all = templates();
  let client: TestClient | undefined;
  for (let sent = 0; sent < PACKETS; sent += BURST) {
    if (client === undefined || client.state !== "open" || client.connected?.timeOut === 0) {
      client?.close();
      client = fixture.open();
      client.send(randomInt(prng, 4) === 0 ? mutate(prng, CONNECT) : CONNECT);
      fixture.commit();
    }
    const packets = Array.from({ length: BURST }, () => mutate(prng, randomPick(prng, all)));
    if (randomInt(prng, 50) === 0) packets.push(CLOSE_SESSION, CLOSE_SESSION, CONNECT);
    client.send(...packets);
    fixture.commit();
    fixture.finishSyncs();
    fixture.commit();
    client.received.length = 0;
    for (const each of [client, other]) {
      fixture.step({ type: "clientDrained", client: each.id, queuedBytes: 0 });
    }
    if (sent % (PACKETS / 20) === 0) checkOther(fixture, other);
  }
  client?.close();
  checkOther(fixture, other);
  const { clients, outstanding, backlogged: waiting, watches, syncs, unsentBytes } = fixture.server;
  expect([...clients.keys()]).toEqual([other.id]);
  expect([outstanding, waiting.size, syncs.length, watches.size]).toEqual([0, 0, 0, 0]);
  expect(unsentBytes).toBeGreaterThanOrEqual(0);
}, 180_000);

test("a request with an oversized response disconnects only its client", () => {
  const fixture = new ServerFixture({ limits: { maxOutputBytes: 1 << 20 } });
  const other = fixture.session();
  other.request("create", { path: "/other", data, acl: OPEN_ACL, flags: 0 });
  fixture.commit();
  other.take();
  const client = fixture.session();
  const dataWatches = new Array(100_000).fill("");
  const existWatches = new Array(100_000).fill("");
  client.request("setWatches", { relativeZxid: -1, dataWatches, existWatches, childWatches: [] });
  expect(client.state).toBe("destroyed");
  checkOther(fixture, other);
});
