import { randomBytes } from "node:crypto";
import { describe, expect, test, vi } from "vitest";
import { MAX_PAYLOAD_SIZE } from "../../../block/nbd/exports.ts";
import { CHUNK, COMMAND, COMMAND_FLAG, ERRNO } from "../../../block/nbd/protocol.ts";
import { MAX_STATUS_OBJECTS } from "../../../block/serving/requests.ts";
import { MAX_STALL_MS, REQUEST_MEMORY } from "../../../cluster/net/budget.ts";
import { CLOSED, encodeRequest, type NbdClient, type NbdRequest } from "./nbd-client.ts";
import { DISK_SIZE, OBJECT_SIZE, startServer, until } from "./server-fixture.ts";

const { read, write, flush, trim, writeZeroes, blockStatus, disconnect } = COMMAND;
const { fua, noHole, fastZero, one, dontFragment } = COMMAND_FLAG;
const HOLE = 3;
const data = Buffer.from("data");

async function mapOf(client: NbdClient, offset: number, length: number, flags = 0) {
  return (await client.request({ command: blockStatus, offset, length, flags })).extents;
}

describe("commands", () => {
  test.each([true, false])("reads data and holes (structured: %s)", async (isStructured) => {
    const client = await (await startServer()).open("disk", isStructured);
    const bytes = randomBytes(300_001);
    const offset = OBJECT_SIZE + 7;
    expect((await client.request({ command: write, offset, data: bytes, flags: fua })).error).toBe(
      0,
    );
    const expected = Buffer.alloc(5 << 20);
    expected.set(bytes, offset);
    const reply = await client.read(0, expected.length);
    expect(reply.data.equals(expected)).toBe(true);
    expect(reply.chunkTypes.slice(0, 2)).toEqual(isStructured ? [CHUNK.hole, CHUNK.data] : []);
    if (!isStructured) return;
    const whole = await client.read(0, expected.length, dontFragment);
    expect([whole.chunkTypes, whole.data.equals(expected)]).toEqual([[CHUNK.data], true]);
  });

  test("addresses offsets beyond 4 GiB, and bounds a block status reply", async () => {
    const { volumes, open } = await startServer();
    await volumes.create("big", { size: 2 ** 40, objectSize: OBJECT_SIZE });
    const client = await open("big");
    await client.write(2 ** 40 - 4, data);
    expect((await client.read(2 ** 40 - 4, 4)).data).toEqual(data);
    expect(await mapOf(client, 0, 2 ** 32 - 1)).toEqual([[MAX_STATUS_OBJECTS * OBJECT_SIZE, HOLE]]);
  });

  test("trims and zeroes, and reports the allocation", async () => {
    const client = await (await startServer()).open();
    const size = OBJECT_SIZE;
    await client.write(0, Buffer.alloc(4 * size, 1));
    await client.request({ command: trim, offset: size, length: size });
    await client.request({
      command: writeZeroes,
      offset: 2 * size,
      length: size + 1,
      flags: fastZero,
    });
    await client.request({ command: writeZeroes, offset: 4 * size, length: size, flags: noHole });
    expect([...(await client.read(3 * size - 1, 3)).data]).toEqual([0, 0, 1]);
    expect(await mapOf(client, 1, 6 * size)).toEqual([
      [size - 1, 0],
      [2 * size, HOLE],
      [2 * size, 0],
      [size + 1, HOLE],
    ]);
    expect(await mapOf(client, size, 6 * size, one)).toEqual([[2 * size, HOLE]]);
    expect(await mapOf(client, 5, 10, one)).toEqual([[10, 0]]);
  });

  test("parses requests that arrive a byte at a time", async () => {
    const client = await (await startServer()).open();
    // Registers cookie 0 with the client, so that the write can use it again.
    await client.request({ command: flush });
    for (const byte of encodeRequest({ command: write, offset: 9, data })) {
      client.socket.write(Buffer.from([byte]));
      await new Promise(setImmediate);
    }
    expect((await client.nextReply()).error).toBe(0);
    expect((await client.read(9, 4)).data).toEqual(data);
  });
});

describe("errors", () => {
  test.each([true, false])("refuses invalid requests (structured: %s)", async (isStructured) => {
    const { cluster, open } = await startServer();
    const client = await open("disk", isStructured);
    const end = DISK_SIZE - 3;
    const cases: [NbdRequest, keyof typeof ERRNO][] = [
      [{ command: read, offset: end, length: 4 }, "EINVAL"],
      [{ command: read, offset: 2n ** 64n - 1n, length: 4 }, "EINVAL"],
      [{ command: read, length: MAX_PAYLOAD_SIZE + 1 }, "EINVAL"],
      [{ command: read, length: 0 }, "EINVAL"],
      [{ command: read, length: 1, flags: isStructured ? one : dontFragment }, "EINVAL"],
      [{ command: write, offset: end, data }, "ENOSPC"],
      [{ command: write, data, flags: 1 << 9 }, "EINVAL"],
      [{ command: write, length: 0 }, "EINVAL"],
      [{ command: trim, offset: end, length: 4 }, "EINVAL"],
      [{ command: writeZeroes, offset: end, length: 4 }, "ENOSPC"],
      [{ command: writeZeroes, length: 4, flags: noHole | fastZero }, "ENOTSUP"],
      [{ command: blockStatus, offset: isStructured ? end : 0, length: 4 }, "EINVAL"],
      [{ command: flush, length: 1 }, "EINVAL"],
      [{ command: 99, length: 4 }, "EINVAL"],
    ];
    for (const [request, error] of cases) {
      const reply = await client.request(request);
      expect([request, reply.error]).toEqual([request, ERRNO[error]]);
      if (isStructured && request.command === read) expect(reply.chunkTypes).toEqual([CHUNK.error]);
    }
    expect((await client.read(0, 4)).error).toBe(0);
    expect(cluster.listObjects()).toEqual([]);
  });

  test("discards the payload of an oversized write", async () => {
    const { volumes, open } = await startServer();
    await volumes.create("fine", { size: DISK_SIZE, objectSize: 4_096 });
    const client = await open("fine");
    expect((await client.write(0, Buffer.alloc((4 << 20) + 1, 1))).error).toBe(ERRNO.EINVAL);
    expect([...(await client.read(0, 1)).data]).toEqual([0]);
  });

  test("serves a snapshot read-only", async () => {
    const { volumes, open } = await startServer();
    const disk = await open();
    await disk.write(0, data);
    await volumes.snapshot("disk", "old");
    await disk.write(0, Buffer.from("next"));
    const snapshot = await open("disk@old");
    expect((await snapshot.write(0, data)).error).toBe(ERRNO.EPERM);
    expect((await snapshot.read(0, 4)).data).toEqual(data);
  });

  test("reports a full cluster as ENOSPC", async () => {
    const { cluster, open } = await startServer();
    const client = await open();
    cluster.objects.isFull = true;
    expect((await client.write(0, data)).error).toBe(ERRNO.ENOSPC);
    cluster.objects.isFull = false;
    expect((await client.write(0, data)).error).toBe(0);
  });

  test("closes the connection on an invalid magic number", async () => {
    const client = await (await startServer()).open();
    client.socket.write(Buffer.alloc(28));
    await expect(client.receive(1)).rejects.toThrow(CLOSED);
  });

  test("closes every connection of a fenced attachment without replying", async () => {
    const { cluster, server, open, record } = await startServer();
    const [first, second] = [await open(), await open()];
    await first.write(0, data);
    cluster.blocklist.add(String((await record()).lock?.holder.client));
    await expect(first.write(0, Buffer.from("late"))).rejects.toThrow(CLOSED);
    await expect(second.receive(1)).rejects.toThrow(CLOSED);
    expect(server.exports.detachCount).toBe(1);
  });
});

describe("disconnection", () => {
  test.each([
    ["finishes requests after DISC", [{ command: disconnect }], "data"],
    ["cancels requests that have not started when the client vanishes", [], "\0\0\0\0"],
  ])("%s", async (_, last, expected) => {
    const { server, objects, open } = await startServer();
    const [client, other] = [await open(), await open()];
    const acquiringLock = objects.pauseAfter(0);
    client.send({ command: write, data }, ...last);
    client.socket.end();
    await acquiringLock;
    // The round trip lets the server see the end of the first connection's input.
    await other.request({ command: flush });
    if (last.length === 0) await until(() => expect(server.connectionCount).toBe(1));
    objects.resume();
    if (last.length > 0) expect((await client.nextReply()).error).toBe(0);
    await expect(client.receive(1)).rejects.toThrow(CLOSED);
    await until(() => expect(server.budget.used).toBe(0));
    expect((await other.read(0, 4)).data.toString()).toBe(expected);
  });

  test("shutdown answers running requests and releases the lock", async () => {
    const { server, objects, open, record } = await startServer();
    const client = await open();
    await client.read(0, 1);
    const writing = objects.pauseAfter(0);
    client.send({ command: write, data });
    await writing;
    const closed = server.close();
    objects.resume();
    expect((await client.nextReply()).error).toBe(0);
    await closed;
    const { attachments, lock } = await record();
    expect([attachments, lock]).toEqual([[], undefined]);
  });
});

describe("memory", () => {
  test("stops reading at a connection's limit, and continues as requests finish", async () => {
    const { server, objects, open } = await startServer();
    const client = await open();
    await client.read(0, 1);
    void objects.pauseAfter(0);
    const requests = Array<NbdRequest>(1_500).fill({ command: flush });
    const length = 16 << 20;
    client.send({ command: write, data }, { command: read, length }, { command: read, length });
    client.send(...requests);
    await until(() => expect(server.budget.used).toBeGreaterThan(0));
    expect(server.budget.used).toBeLessThanOrEqual(REQUEST_MEMORY.maxPerAccount);
    objects.resume();
    const cookies = new Set<number>();
    while (cookies.size < requests.length + 3) cookies.add((await client.nextReply()).cookie);
  });

  test("keeps a client that reads a large reply steadily while another waits", async () => {
    const { server, clock, open } = await startServer();
    const [steady, other] = [await open("disk", false), await open()];
    steady.send({ command: read, length: MAX_PAYLOAD_SIZE });
    await steady.receive(16);
    const waiting = vi.spyOn(server.budget, "wait");
    const reading = other.read(0, 1 << 20);
    await until(() => expect(waiting).toHaveBeenCalled());
    for (let half = 0; half < 2; half++) {
      clock.advance(MAX_STALL_MS - 1);
      await steady.receive(MAX_PAYLOAD_SIZE / 2);
    }
    expect([(await reading).error, server.connectionCount]).toEqual([0, 2]);
  });

  test.each([
    ["never reads its replies", read],
    ["sends half a payload", write],
  ])("closes a client that %s, once another needs its memory", async (_, command) => {
    const { server, clock, open } = await startServer();
    const [stalled, other] = [await open("disk", false), await open()];
    await other.read(0, 1);
    const payload = command === write ? data : Buffer.alloc(0);
    stalled.send({ command, length: MAX_PAYLOAD_SIZE, data: payload });
    await until(() => expect(server.budget.used).toBeGreaterThan(MAX_PAYLOAD_SIZE));
    clock.advance(10 * MAX_STALL_MS);
    expect((await other.read(0, 4_096)).error).toBe(0);
    expect(server.connectionCount).toBe(2);
    const reading = other.read(0, 1 << 20);
    await until(() => {
      clock.advance(MAX_STALL_MS);
      expect(server.connectionCount).toBe(1);
    });
    expect((await reading).error).toBe(0);
  });
});
