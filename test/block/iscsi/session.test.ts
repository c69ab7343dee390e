import { randomBytes } from "node:crypto";
import { describe, expect, test, vi } from "vitest";
import { COMMAND_WINDOW, NO_TAG, OPCODE } from "../../../block/iscsi/protocol.ts";
import { MAX_SILENT_TICKS, PING_AFTER_TICKS, TICK_MS } from "../../../block/iscsi/session.ts";
import { MAX_STALL_MS } from "../../../cluster/net/budget.ts";
import { PgOutage } from "../../harness/pg-outage.ts";
import { until } from "../nbd/server-fixture.ts";
import { BLOCK, type Pdu, TMF, unmapCommand } from "./iscsi-client.ts";
import { NEW, OTHER_HOST, startTarget, ZERO } from "./server-fixture.ts";

const LARGE = randomBytes(256 * BLOCK);
const dropDataOut = (pdu: Pdu) => (pdu.header[0] === OPCODE.dataOut ? undefined : pdu);

describe("framing", () => {
  test.each([
    ["header", 15],
    ["data", 100],
  ])("a wrong %s digest closes the connection before the write", async (_, position) => {
    const { open, account } = await startTarget();
    const client = await open(account, { HeaderDigest: "CRC32C", DataDigest: "CRC32C" });
    client.tamper = (pdu) =>
      void client.socket.write(client.encode(pdu).fill(1, position, position + 1));
    expect(await client.write(0, NEW)).toBe("closed");
    expect((await (await open()).read(0)).data).toEqual(ZERO);
  });

  test.each<[string, (pdu: Pdu) => Pdu]>([
    ["a wrong DataSN", ({ header, data }) => ({ header: header.fill(27, 39, 40), data })],
    ["a gap", ({ header, data }) => ({ header: header.fill(4, 43, 44), data: data.subarray(4) })],
    ["too little data", ({ header, data }) => ({ header, data: data.subarray(4) })],
    ["too much data", ({ header, data }) => ({ header, data: Buffer.concat([data, NEW]) })],
  ])("a Data-Out PDU with %s closes the connection", async (_, change) => {
    const client = await (await startTarget()).open();
    client.tamper = (pdu) => (pdu.header[0] === OPCODE.dataOut ? change(pdu) : pdu);
    expect(await client.write(0, LARGE)).toBe("closed");
  });

  test("ignores a repeated CmdSN, and rejects unsupported requests", async () => {
    const { open, account } = await startTarget();
    const client = await open();
    client.cmdSn -= 1;
    void client.write(0, NEW);
    expect((await client.request(client.createHeader(OPCODE.snack, 0x80))).header[0]).toBe(
      OPCODE.reject,
    );
    expect(await client.manage(TMF.coldReset)).toBe(5);
    expect(await client.manage(TMF.abortTask, 12_345)).toBe(1);
    expect(await client.sendTargets("")).toContain(`TargetName=${account.target}`);
    expect((await client.read(0)).data).toEqual(ZERO);
  });
});

describe("pings", () => {
  test("drops only the session that does not answer", async () => {
    const { open, grant, clock } = await startTarget();
    const [alive, dead] = [await open(), await open(await grant(OTHER_HOST))];
    alive.answersPings = false;
    dead.answersPings = false;
    for (let tick = 0; tick < PING_AFTER_TICKS; tick++) clock.advance(TICK_MS);
    await until(() => expect([alive.pings.length, dead.pings.length]).toEqual([1, 1]));
    alive.answerPing();
    await alive.ping();
    for (let tick = PING_AFTER_TICKS; tick < MAX_SILENT_TICKS; tick++) clock.advance(TICK_MS);
    await dead.closed.released;
    expect(await alive.testUnitReady()).toBe("good");
  });

  test("keeps sessions after a pause of the server", async () => {
    const { open, clock } = await startTarget();
    const client = await open();
    clock.advance(60_000);
    expect(await client.testUnitReady()).toBe("good");
  });

  test("bounds the echoes that an initiator does not read", async () => {
    const { open, budget } = await startTarget();
    const client = await open();
    const charge = budget.charge.bind(budget);
    let peakBytes = 0;
    budget.charge = (...args) => {
      charge(...args);
      peakBytes = Math.max(peakBytes, budget.used);
    };
    client.socket.pause();
    for (let count = 0; count < 500; count++)
      client.send(client.createHeader(OPCODE.nopOut, 0x80, NO_TAG), LARGE.subarray(0, 8_192));
    await until(() => expect(peakBytes).toBeGreaterThan(32 << 10));
    client.socket.resume();
    await client.ping();
    expect(peakBytes).toBeLessThan(128 << 10);
  });
});

describe("waiting commands", () => {
  test("answers pings and aborts while commands wait for memory", async () => {
    const { open, budget, exhaustMemory } = await startTarget();
    const client = await open();
    const free = exhaustMemory();
    const written = client.write(0, LARGE);
    void client.write(256, LARGE.subarray(0, 64 << 10));
    expect(await client.manage(TMF.abortTask, client.lastTag)).toBe(0);
    await client.ping();
    expect(await client.testUnitReady()).toBe("good");
    expect(budget.parked).toBeGreaterThan(0);
    vi.spyOn(budget, "canPark").mockReturnValue(false);
    expect(await client.write(256, LARGE)).toBe("busy");
    free();
    expect(await written).toBe("good");
    expect((await client.read(0, 257)).data.equals(Buffer.concat([LARGE, ZERO]))).toBe(true);
  });

  test("parks commands for an unavailable PG, up to the command window", async () => {
    const { open, objects, budget, volumes } = await startTarget();
    const client = await open();
    await client.write(0, NEW);
    const outage = new PgOutage(objects, (name) => /^data\.\w+\.0\./.test(name));
    const writes = Array.from({ length: COMMAND_WINDOW - 1 }, (_, lba) => client.write(lba, NEW));
    await until(() => expect(outage.waiters.count).toBe(writes.length));
    expect(budget.used).toBe(0);
    await volumes.snapshot("disk", "first");
    expect(await client.write(1_024, NEW)).toBe("good");
    writes.push(client.write(0, NEW));
    await client.ping();
    expect(client.window).toBe(0);
    expect(await client.write(1_024, NEW)).toBe("taskSetFull");
    outage.end();
    expect(new Set(await Promise.all(writes))).toEqual(new Set(["good"]));
    expect(client.window).toBe(COMMAND_WINDOW);
  });

  test("discards the data of a write that was aborted after its R2T", async () => {
    const client = await (await startTarget()).open();
    const late: Pdu[] = [];
    client.tamper = (pdu) => dropDataOut(pdu) ?? void late.push(pdu);
    void client.write(0, LARGE);
    expect(await client.manage(TMF.abortTask, client.lastTag)).toBe(0);
    expect(late).toHaveLength(1);
    for (const pdu of late) client.socket.write(client.encode(pdu));
    await client.ping();
    expect((await client.read(0)).data).toEqual(ZERO);
  });

  test("evicts an initiator that withholds its data while others need memory", async () => {
    const { open, grant, clock, exhaustMemory } = await startTarget();
    const [slow, other] = [await open(), await open(await grant(OTHER_HOST))];
    slow.tamper = dropDataOut;
    const withheld = slow.write(0, LARGE);
    await slow.ping();
    const free = exhaustMemory();
    const waiting = other.write(0, LARGE);
    await other.ping();
    clock.advance(MAX_STALL_MS);
    expect(await withheld).toBe("closed");
    free();
    expect(await waiting).toBe("good");
  });
});

describe("B35: a rate limit", () => {
  /** At one byte per second, commands wait until the test lifts the limit. */
  async function sendDelayed() {
    const fixture = await startTarget();
    const { volumes, budget } = fixture;
    await volumes.setRateLimit("disk", { bytesPerSecond: 1 });
    const client = await fixture.open();
    const done = vi.fn();
    const commands = Promise.all([
      client.write(0, LARGE).finally(done),
      client.read(0).finally(done),
    ]);
    const readTag = client.lastTag;
    await client.ping();
    await until(() => expect([budget.used, budget.parked]).toEqual([0, 0]));
    const lift = () => volumes.setRateLimit("disk", { bytesPerSecond: 0 });
    return { client, commands, done, readTag, lift };
  }

  test("delays reads and writes without memory, and answers everything else", async () => {
    const { client, commands, done, lift } = await sendDelayed();
    expect((await client.query("35 00 00000000 00 0000 00")).status).toBe("good");
    expect((await client.execute(unmapCommand([1_024, 65_536]))).status).toBe("good");
    expect(done).not.toHaveBeenCalled();
    await lift();
    expect(await commands).toMatchObject(["good", { data: LARGE.subarray(0, BLOCK) }]);
  });

  test("does not delay an abort, or answer an aborted command", async () => {
    const { client, done, readTag, lift } = await sendDelayed();
    for (const tag of [readTag - 1, readTag])
      expect(await client.manage(TMF.abortTask, tag)).toBe(0);
    await lift();
    expect((await client.read(0)).status).toBe("good");
    expect(done).not.toHaveBeenCalled();
    expect(client.window).toBe(COMMAND_WINDOW);
  });
});
