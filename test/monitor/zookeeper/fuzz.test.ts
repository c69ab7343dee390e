/**
 * Fuzzing with mutated packets: the server must not throw, affect other clients or leak state.
 * KELP_LONG raises the count to a million packets.
 */

import { expect, test } from "vitest";
import { createPrng, type Prng, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { OPERATIONS, type OperationName } from "../../../cluster/zookeeper/client/operations.ts";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { connectPacket, rawPacket, ServerFixture, type TestClient } from "./server-fixture.ts";

const { KELP_LONG } = process.env;
const PACKETS = KELP_LONG ? 1_000_000 : 120_000;
const BURST = 40;

const data = new Uint8Array([1, 2, 3]);
const path = "/a";
const create = { path: "/a/b", data, acl: OPEN_ACL, flags: 3 };

function templates(): Uint8Array[] {
  const packet = <N extends OperationName>(name: N, request: unknown): Uint8Array =>
    rawPacket(
      1,
      OPERATIONS[name].code,
      encode(OPERATIONS[name].request as never, request as never),
    );
  return [
    packet("create", create),
    packet("create2", create),
    packet("createContainer", { ...create, flags: 4 }),
    packet("createTTL", { ...create, flags: 5, ttl: 100 }),
    packet("delete", { path, version: -1 }),
    packet("setData", { path, data, version: 0 }),
    packet("setACL", { path, acl: OPEN_ACL, version: 0 }),
    packet("getData", { path, watch: true }),
    packet("exists", { path, watch: true }),
    packet("getChildren2", { path: "/", watch: true }),
    packet("getACL", { path }),
    packet("getEphemerals", { prefixPath: "/" }),
    packet("getAllChildrenNumber", { path: "/" }),
    packet("multi", [
      { type: "create", ...create },
      { type: "check", path, version: 0 },
      { type: "delete", path, version: 7 },
    ]),
    packet("multiRead", [{ type: "getData", path, watch: false }]),
    packet("setWatches2", {
      relativeZxid: 1,
      dataWatches: [path, "/x"],
      existWatches: [path],
      childWatches: ["/"],
      persistentWatches: [path],
      persistentRecursiveWatches: ["/"],
    }),
    packet("addWatch", { path, mode: 1 }),
    packet("removeWatches", { path, type: 3 }),
    packet("checkWatches", { path, type: 2 }),
    packet("sync", { path }),
    packet("auth", { type: 0, scheme: "digest", auth: data }),
    packet("sasl", { token: data }),
    packet("whoAmI", {}),
    packet("reconfig", { joiningServers: "a", leavingServers: "", newMembers: "", curConfigId: 1 }),
    packet("ping", {}),
  ];
}

/** Sent rarely, because it closes the connection even when unmodified. */
const CLOSE_SESSION = rawPacket(1, OPERATIONS.closeSession.code, new Uint8Array(0));

const CONNECT = connectPacket({ timeOut: 5_000 });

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
  const received = other.take().map((one) => one.replace(/^xid=\d+ /, ""));
  expect(received).toEqual(["error=0", "/other nodeDataChanged", "error=0", "error=0"]);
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
  for (let sentCount = 0; sentCount < PACKETS; sentCount += BURST) {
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
    for (const each of [client, other]) each.drain();
    if (sentCount % (PACKETS / 20) === 0) checkOther(fixture, other);
  }
  client?.close();
  checkOther(fixture, other);
  const { clients, outstanding, backloggedClients, watches, syncs, unsentBytes } = fixture.server;
  expect([...clients.keys()]).toEqual([other.id]);
  expect([outstanding, backloggedClients.size, syncs.length, watches.size]).toEqual([0, 0, 0, 0]);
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
