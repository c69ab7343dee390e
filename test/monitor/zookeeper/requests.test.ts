import { describe, expect, test } from "vitest";
import { encode } from "../../../cluster/wire/codec.ts";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { ERRORS } from "../../../cluster/zookeeper/protocol/errors.ts";
import { createRequest, OPCODES } from "../../../cluster/zookeeper/protocol/records.ts";
import { rawPacket, SERVER, ServerFixture, withClient } from "./server-fixture.ts";

const body = encode(createRequest, {
  path: "/a",
  data: new Uint8Array([1]),
  acl: OPEN_ACL,
  flags: 0,
});

test("a write is forwarded verbatim with the client's identities", () => {
  const { fixture, client } = withClient();
  client.send(rawPacket(9, OPCODES.create2, body), rawPacket(10, OPCODES.create, body));
  const common = {
    type: "request",
    session: Number(client.session),
    serverId: SERVER,
    connection: client.id,
    identities: [{ scheme: "ip", id: "10.0.0.1" }],
  };
  expect(fixture.forwarded).toMatchObject([
    { ...common, sequence: 1, op: OPCODES.create2 },
    { ...common, sequence: 2, op: OPCODES.create },
  ]);
  for (const entry of fixture.forwarded) {
    expect(entry.type === "request" && Buffer.compare(entry.body, body)).toBe(0);
  }
  fixture.commit();
  expect(client.take()).toEqual(["xid=9 error=0", `xid=10 error=${ERRORS.NODEEXISTS}`]);
});

test("a ping is answered with xid -2, whatever its own xid", () => {
  const { fixture, client } = withClient();
  const ping = (xid: number) => client.packet("ping", {}, xid);
  client.send(ping(7), rawPacket(8, OPCODES.create, body), ping(9));
  fixture.commit();
  expect(client.take()).toEqual(["xid=-2 error=0", "xid=8 error=0", "xid=-2 error=0"]);
});

test("a check outside a multi is unimplemented, as in ZooKeeper 3.9", () => {
  const { fixture, client } = withClient();
  client.send(rawPacket(1, OPCODES.check, new Uint8Array(1)));
  fixture.commit();
  expect(client.take()).toEqual([`xid=1 error=${ERRORS.UNIMPLEMENTED}`]);
});

test("malformed writes fail through the log, as in ZooKeeper", () => {
  const { fixture, client } = withClient();
  const before = fixture.zxid;
  const writes = [1, 2, 5, 7, 14, 15, 19, 21];
  client.send(...writes.map((op) => rawPacket(op, op, new Uint8Array(1))));
  fixture.commit();
  expect(client.take()).toEqual(writes.map((op) => `xid=${op} error=${ERRORS.MARSHALLINGERROR}`));
  expect(fixture.zxid).toBe(before + writes.length);
});

describe("forbidden operations fail through the log, as in ZooKeeper", () => {
  test.each([
    ["deleteContainer", OPCODES.deleteContainer, ERRORS.BADARGUMENTS],
    ["createSession", OPCODES.createSession, ERRORS.MARSHALLINGERROR],
  ])("%s", (_, op, error) => {
    const { fixture, client } = withClient();
    const before = fixture.zxid;
    client.send(rawPacket(1, op, new Uint8Array(4)));
    fixture.commit();
    expect(client.lastReply()).toMatchObject({ xid: 1, zxid: before + 1, err: error });
  });

  const change = { joiningServers: undefined, leavingServers: "9", newMembers: undefined };

  test("reconfig when it is disabled", () => {
    const { fixture, client } = withClient();
    const before = fixture.zxid;
    client.request("reconfig", { ...change, curConfigId: -1 });
    expect(client.take()).toEqual([]);
    fixture.commit();
    expect(client.lastReply()).toMatchObject({ zxid: before + 1, err: ERRORS.RECONFIGDISABLED });
    expect(fixture.server.counts.writeLatency.count).toBe(1);
  });

  test("except a malformed reconfig, which consumes no zxid", () => {
    const { fixture, client } = withClient();
    const before = fixture.zxid;
    const truncated = new Uint8Array(2);
    client.send(rawPacket(1, OPCODES.create, body), rawPacket(2, OPCODES.reconfig, truncated));
    expect([client.take(), fixture.forwarded.length]).toEqual([[], 1]);
    fixture.commit();
    expect(client.lastReply()).toMatchObject({ zxid: before + 1, err: ERRORS.MARSHALLINGERROR });
    expect(client.take()).toEqual(["xid=1 error=0", `xid=2 error=${ERRORS.MARSHALLINGERROR}`]);
  });
});

describe("the connection is closed on", () => {
  test.each([
    ["a truncated header", new Uint8Array(7)],
    ["malformed credentials", rawPacket(-4, OPCODES.auth, new Uint8Array(2))],
    ["a malformed SASL token", rawPacket(1, OPCODES.sasl, new Uint8Array(2))],
    ["a null SASL token", rawPacket(1, OPCODES.sasl, new Uint8Array(4).fill(0xff))],
  ])("%s", (_, packet) => {
    const fixture = new ServerFixture();
    const [client, other] = [fixture.session(), fixture.session()];
    client.send(packet, client.packet("exists", { path: "/", watch: false }));
    expect([client.take(), client.state]).toEqual([[], "destroyed"]);
    other.request("exists", { path: "/", watch: false });
    expect(other.take()).toEqual(["xid=1 error=0"]);
  });
});

test("latency is measured from a request's arrival to its response", () => {
  const { fixture, client } = withClient();
  client.request("exists", { path: "/", watch: false });
  client.send(rawPacket(2, OPCODES.create, body));
  fixture.nowMs += 30;
  fixture.commit();
  const { latency, readLatency, writeLatency } = fixture.server.counts;
  expect(latency).toEqual({ count: 2, totalMs: 30, minMs: 0, maxMs: 30 });
  expect([readLatency.count, writeLatency.totalMs]).toEqual([1, 30]);
});
