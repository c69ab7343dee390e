import { randomBytes } from "node:crypto";
import { expect, test, vi } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { PgUnavailableError } from "../../../cluster/base/error.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import type { Reader } from "../../../cluster/wire/reader.ts";
import { encodeAttributes } from "../../../fs/nfs4/attributes.ts";
import {
  CALLBACK,
  DIRECTION,
  MAX_OPERATIONS,
  SEQUENCE_STATUS,
  SESSION,
} from "../../../fs/nfs4/protocol.ts";
import {
  MAX_SESSIONS_PER_CLIENT,
  MAX_SLOTS_PER_SESSION,
  NOTICE_LIMITS,
  SessionTable,
} from "../../../fs/nfs4/sessions.ts";
import { type CallHeader, encodeResult } from "../../../fs/rpc/message.ts";
import type { Client } from "../../../fs/state/client.ts";
import { credentialOf, RpcClient } from "../rpc/rpc-client.ts";
import { codeOf, startNfs4Server } from "./fixture.ts";
import { CHANNEL, type Nfs4Client, op, transportOf } from "./nfs4-client.ts";

/** Uses a slot that the client's own calls do not reach. */
const sequenceOf = ({ sessionId }: Nfs4Client, sequence = 1, cacheThis = false, slot = 9) =>
  op.sequence({ sessionId, sequence, slot, highestSlot: slot, cacheThis });
const mkdir = (name: string) =>
  op.create({ file: { type: "directory" }, name, attributes: encodeAttributes({}) });
const slots = (slotCount: number) => ({ session: { fore: { ...CHANNEL, slotCount } } });

function createOutage() {
  const end = new Latch();
  return { end, error: new PgUnavailableError("PG 1.0 is down", () => end.released) };
}

test("a retry gets the original reply, and any other reuse of the slot is refused", async () => {
  const { client, root } = await startNfs4Server();
  const { handle, stateid } = await client.create(root, "a");
  const request = [sequenceOf(client), op.putfh({ handle }), op.close({ stateid })];
  const reply = await client.send(request);
  expect(reply.status).toBe("OK");
  const refused = await Promise.all([
    client.send(request.slice(0, 2)),
    client.send(request, { credential: credentialOf({ uid: 5 }) }),
    client.send([sequenceOf(client, 0)]),
    client.send([sequenceOf(client, 3)]),
    client.send([sequenceOf(client, 1, false, MAX_SLOTS_PER_SESSION)]),
  ]);
  expect(refused.map(({ status }) => status)).toEqual([
    "SEQ_FALSE_RETRY",
    "SEQ_FALSE_RETRY",
    "SEQ_MISORDERED",
    "SEQ_MISORDERED",
    "BADSLOT",
  ]);
  expect(await client.send(request)).toEqual(reply);
});

test("a retry on a new connection waits for the running original, and completes it", async () => {
  const { client, root, home, mount } = await startNfs4Server();
  const { handle, stateid } = await client.create(root, "a");
  const other = await mount();
  const [entered, gate] = [new Latch(), new Latch()];
  vi.spyOn(home, "fileSystem").mockImplementationOnce(() => {
    entered.release();
    return gate.released.then(() => home.opened);
  });
  const request = [
    sequenceOf(client),
    op.putfh({ handle }),
    op.close({ stateid }),
    op.putfh({ handle: root }),
    mkdir("b"),
  ];
  void codeOf(client.send(request));
  await entered.released;
  client.close();
  const retry = other.send(request);
  await other.call();
  gate.release();
  expect((await retry).status).toBe("OK");
  expect(await other.list(root)).toHaveLength(2);
});

test("a change with an unknown outcome is not repeated after the reconnect", async () => {
  const { client, root, files } = await startNfs4Server({ reconnectMs: 1 });
  const create = files.create.bind(files);
  const spy = vi.spyOn(files, "create").mockImplementationOnce(async (...args) => {
    await create(...args);
    throw new Error("the journal timed out");
  });
  const { handle } = await client.create(root, "a");
  expect(spy).toHaveBeenCalledTimes(2);
  expect(await client.lookup(root, "a")).toEqual(handle);
});

test("a parked call continues at the interrupted operation", async () => {
  const { client, root, files, statusOf } = await startNfs4Server(slots(1));
  await client.create(root, "a");
  const { end, error } = createOutage();
  end.release();
  vi.spyOn(files, "create").mockRejectedValueOnce(error);
  const removal = [op.savefh(), op.lookup({ name: "a" }), op.restorefh(), op.remove({ name: "a" })];
  expect(await statusOf(root, ...removal, mkdir("b"), op.restorefh(), mkdir("c"))).toBe("OK");
  expect((await client.list(root)).map(({ name }) => name).sort()).toEqual(["b", "c"]);
});

test("an OPEN that is parked after creating its file opens it once", async () => {
  const { client, root, files } = await startNfs4Server(slots(1));
  const { end, error } = createOutage();
  end.release();
  vi.spyOn(files, "getAttributes").mockRejectedValueOnce(error);
  expect((await client.create(root, "a")).stateid.seqid).toBe(1);
});

test("parked calls leave half of the slots free", async () => {
  const { client, root, files } = await startNfs4Server(slots(4));
  const file = await client.create(root, "a");
  const { end, error } = createOutage();
  const spy = vi.spyOn(files, "read").mockRejectedValue(error);
  const reads = Array.from({ length: 5 }, () => codeOf(client.read(file, 0, 1)));
  await reads.at(-1);
  spy.mockRestore();
  end.release();
  expect(await Promise.all(reads)).toEqual(["OK", "OK", "DELAY", "DELAY", "DELAY"]);
});

test("a large reply is not cached, and its changes are not repeated", async () => {
  const { client, root } = await startNfs4Server();
  const { handle, stateid } = await client.create(root, "a");
  const data = [new Uint8Array(5_001).fill(7)];
  const write = op.write({ stateid, offset: 0, stability: "FILE_SYNC", data });
  const read = op.read({ stateid, offset: 0, count: 9_000 });
  const request = [sequenceOf(client), op.putfh({ handle }), write, read, op.getfh()];
  expect((await client.send(request)).results.map(({ status }) => status)).toEqual(
    Array(5).fill("OK"),
  );
  expect((await client.send(request)).status).toBe("RETRY_UNCACHED_REP");
  const cached = [sequenceOf(client, 2, true), op.putfh({ handle }), read, op.close({ stateid })];
  expect((await client.send(cached)).status).toBe("REP_TOO_BIG_TO_CACHE");
  await client.closeFile({ handle, stateid });
});

test("refuses malformed compounds with the codes of the RFC", async () => {
  const { client, root, mount, statusOf } = await startNfs4Server();
  expect(await codeOf(mount({ minorVersion: 0 }))).toBe("MINOR_VERS_MISMATCH");
  expect(await codeOf(client.callAlone(op.putrootfh()))).toBe("OP_NOT_IN_SESSION");
  expect(await codeOf(client.call(op.getfh()))).toBe("NOFILEHANDLE");
  expect(await statusOf(root, sequenceOf(client))).toBe("SEQUENCE_POS");
  expect(await statusOf(root, ...Array(MAX_OPERATIONS).fill(op.getfh()))).toBe("TOO_MANY_OPS");
  const allocate = { type: 59 };
  expect(await statusOf(root, allocate)).toBe("NOTSUPP");
  expect(await codeOf((await mount({ minorVersion: 1 })).call(allocate))).toBe("OP_ILLEGAL");
});

test("a session serves only its own host, and ends with its client or state table", async () => {
  const { client, mount, table } = await startNfs4Server();
  const stranger = await mount({ localAddress: "127.0.0.2" });
  const { sessionId, ownerId } = client;
  expect(await codeOf(stranger.callAlone(sequenceOf(client)))).toBe("BADSESSION");
  expect(await codeOf(stranger.call(op.destroySession({ sessionId })))).toBe("BADSESSION");
  await mount({ ownerId, verifier: 2n });
  expect(await codeOf(client.call())).toBe("BADSESSION");
  await table.closeState();
  expect(await codeOf(stranger.call())).toBe("BADSESSION");
});

test("a server that has lost its tenure does not renew a lease", async () => {
  const { client, table } = await startNfs4Server();
  table.records.waitForLease = () => Promise.reject(new Error("fenced"));
  await expect(client.call()).rejects.toThrow("closed");
});

test("bounds the sessions of a client and the slots of a host", async () => {
  const { client, mount } = await startNfs4Server();
  const first = sequenceOf(client);
  for (let count = 0; count < MAX_SESSIONS_PER_CLIENT; count++) await client.connect();
  expect(await codeOf(client.callAlone(first))).toBe("BADSESSION");
  await Promise.all(Array.from({ length: 32 }, () => mount()));
  const countSlots = async (each: Nfs4Client) =>
    (await each.callAlone(sequenceOf(each))).highestSlot + 1;
  expect(await countSlots(await mount())).toBeLessThan(MAX_SLOTS_PER_SESSION);
  expect(await countSlots(await mount({ localAddress: "127.0.0.2" }))).toBe(MAX_SLOTS_PER_SESSION);
});

test("notifies a client that waits for a lock, also after it has reconnected", async () => {
  const { client, root, mount, address } = await startNfs4Server();
  const notices: unknown[] = [];
  const onCall = ({ xid }: CallHeader, input: Reader) => {
    notices.push(CALLBACK.args.decode(input).operations);
    return encodeResult(xid, CALLBACK.result, { status: "OK", tag: utf8(""), resultCount: 2 });
  };
  const waiter = await mount({ onCall, session: { flags: SESSION.backChannel } });
  const { sessionId, clientId } = waiter;
  const handOver = async (name: string, sequence: number) => {
    const held = await client.lock(await client.create(root, name));
    const file = await waiter.open(root, name);
    expect(await codeOf(waiter.lock(file, { lockType: "blockingWrite", owner: name }))).toBe(
      "DENIED",
    );
    await client.unlock(held);
    return [
      { sessionId, sequence },
      { handle: file.handle, clientId, owner: name },
    ];
  };
  const first = await handOver("a", 1);
  await expect.poll(() => notices, { interval: 2 }).toMatchObject([first]);
  await waiter.call();
  waiter.close();
  waiter.transport = transportOf(new RpcClient(address, { onCall }));
  const second = await handOver("b", 2);
  expect((await waiter.callAlone(sequenceOf(waiter))).flags).toBe(SEQUENCE_STATUS.backChannelDown);
  await waiter.callAlone(
    op.bindConnToSession({ sessionId, direction: DIRECTION.both, usesRdma: false }),
  );
  await expect.poll(() => notices[1], { interval: 2 }).toMatchObject(second);
});

test("limits the unanswered notifications of a host, until their sessions end", () => {
  const table = new SessionTable(randomBytes);
  const callBack = vi.fn(() => new Promise<undefined>(() => {}));
  const notify = (host: string, count: number) => {
    const client = { identity: { host }, ended: new AbortController().signal } as Client;
    const session = table.create(client, CHANNEL, 1);
    const peer = { host, port: 1, isLoopback: true, connectedAtMs: 0 };
    session.backChannel.bind({ ...peer, signal: client.ended, callBack });
    const notice = { handle: utf8("handle"), clientId: 1n, owner: "owner" };
    callBack.mockClear();
    for (let index = 0; index < count; index++) table.notifyLock(client, notice);
    return { session, isSent: callBack.mock.calls.length > 0 };
  };
  const { session } = notify("a", 32);
  for (let queued = 32; queued < NOTICE_LIMITS.maxPerHost; queued += 32) notify("a", 32);
  expect([notify("a", 1).isSent, notify("b", 1).isSent]).toEqual([false, true]);
  table.destroy(session);
  expect(notify("a", 1).isSent).toBe(true);
});
