/** Invariant B35 over NBD. At one byte per second, requests wait until the test lifts the limit. */
import { expect, test, vi } from "vitest";
import { COMMAND } from "../../../block/nbd/protocol.ts";
import { MAX_DELAYED_REQUESTS } from "../../../block/nbd/transmission.ts";
import { CLOSED } from "./nbd-client.ts";
import { DISK_SIZE, startServer, until } from "./server-fixture.ts";

const { read, write, flush, trim, writeZeroes, disconnect } = COMMAND;
const [OLD, NEW] = [Buffer.alloc(4_096, "old"), Buffer.alloc(4_096, "new")];

async function setUp() {
  const latencies: number[] = [];
  const fixture = await startServer({ observe: () => (_, latencyMs) => latencies.push(latencyMs) });
  const setLimit = (bytesPerSecond: number) =>
    fixture.volumes.setRateLimit("disk", { bytesPerSecond });
  await setLimit(1);
  const untilObserved = (count: number) => until(() => expect(latencies).toHaveLength(count));
  return { ...fixture, client: await fixture.open(), latencies, setLimit, untilObserved };
}

test("delayed requests hold no memory, and do not count as latency", async () => {
  const { server, clock, client, latencies, setLimit, untilObserved } = await setUp();
  client.send({ command: write, data: NEW }, { command: read, length: NEW.length });
  await untilObserved(1);
  for (const command of [trim, writeZeroes]) {
    const reply = await client.request({ command, offset: DISK_SIZE / 2, length: DISK_SIZE / 2 });
    expect([reply.cookie > 1, reply.error]).toEqual([true, 0]);
  }
  expect(await client.request({ command: flush })).toMatchObject({ cookie: 4, error: 0 });
  await until(() => expect([server.budget.used, server.budget.parked]).toEqual([0, 0]));
  clock.advance(10_000);
  await setLimit(0);
  expect(await client.nextReply()).toMatchObject({ cookie: 0, error: 0 });
  expect(await client.nextReply()).toMatchObject({ cookie: 1, error: 0, data: NEW });
  expect(latencies).toEqual([0, 0, 0, 0, 0]);
});

test("an abandoned connection's delayed write does not overwrite a newer one", async () => {
  const { client, open, setLimit, untilObserved } = await setUp();
  client.send({ command: write, data: OLD });
  await untilObserved(1);
  client.close();
  const successor = await open();
  const written = successor.write(0, NEW);
  await untilObserved(2);
  await setLimit(0);
  await written;
  expect((await successor.read(0, NEW.length)).data).toEqual(NEW);
});

test("a disconnect answers the delayed requests", async () => {
  const { client, untilObserved } = await setUp();
  client.send({ command: write, data: NEW }, { command: read, length: NEW.length });
  await untilObserved(1);
  client.send({ command: disconnect });
  expect([await client.nextReply(), await client.nextReply()]).toMatchObject([
    { error: 0 },
    { error: 0, data: NEW },
  ]);
  await expect(client.receive(1)).rejects.toThrow(CLOSED);
});

test("stops reading a connection that has too many delayed requests", async () => {
  const { server, client, open, setLimit } = await setUp();
  const leave = new AbortController();
  const channel = { signal: leave.signal, close() {} };
  const { attachment } = await server.exports.open("disk", undefined, channel);
  const wait = vi.spyOn(attachment.throttle, "wait");
  leave.abort();
  const other = await open();
  const count = 2 * MAX_DELAYED_REQUESTS;
  client.send(...Array.from({ length: count }, () => ({ command: read, length: 512 })));
  await until(() => expect(wait).toHaveBeenCalled());
  await other.request({ command: flush });
  expect(wait).toHaveBeenCalledTimes(MAX_DELAYED_REQUESTS);
  await setLimit(0);
  for (let index = 0; index < count; index++) expect((await client.nextReply()).error).toBe(0);
});
