import { expect, test, vi } from "vitest";
import { REQUEST_MEMORY } from "../../../cluster/net/budget.ts";
import { PgOutage } from "../../harness/pg-outage.ts";
import { startNfsServer } from "./server-fixture.ts";

const DATA = Buffer.alloc(1 << 20, "x");

/** Creates two files, and makes the data of the first unavailable. */
async function setUp() {
  const fixture = await startNfsServer();
  const { client, root, home } = fixture;
  const [stuck, healthy] = [await client.create(root, "a"), await client.create(root, "b")];
  const operate = vi.spyOn(home.objects, "operate");
  await client.write(stuck, 0, DATA);
  const name = operate.mock.calls.find(([{ object }]) => object.includes(".data."))?.[0].object;
  operate.mockRestore();
  const outage = new PgOutage(home.objects, (object) => object === name);
  return { ...fixture, stuck, healthy, outage };
}

test("calls for an unavailable PG delay no others, and succeed once it is back", async () => {
  const { server, client, stuck, healthy, outage } = await setUp();
  const reads = Array.from({ length: 25 }, () => client.read(stuck, 0, DATA.length));
  const written = client.write(stuck, 0, DATA);
  await client.write(healthy, 0, DATA);
  outage.end();
  await written;
  for (const data of await Promise.all(reads)) expect(DATA.equals(data)).toBe(true);
  expect(server.budget.parked).toBe(0);
});

test("drops the calls that cannot be parked, and disconnects once the PG is back", async () => {
  const { server, client, stuck, healthy, outage } = await setUp();
  const writes = Promise.allSettled(Array.from({ length: 70 }, () => client.write(stuck, 0, DATA)));
  await client.write(healthy, 0, DATA);
  expect(server.budget.parked).toBeLessThan(REQUEST_MEMORY.capacity);
  outage.end();
  await writes;
  await vi.waitFor(() => expect(server.budget.used + server.budget.parked).toBe(0));
  expect(server.connectionCount).toBe(0);
});
