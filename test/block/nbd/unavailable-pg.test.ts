import { expect, onTestFinished, test, vi } from "vitest";
import { COMMAND } from "../../../block/nbd/protocol.ts";
import { Volumes } from "../../../block/volume/volumes.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { FakeClient, FakeClock } from "../../gateway/store/fake-cluster.ts";
import { PgOutage } from "../../harness/pg-outage.ts";
import { joinParts } from "../volume/memory-cluster.ts";
import { CLOSED } from "./nbd-client.ts";
import { OBJECT_SIZE, startServer, until } from "./server-fixture.ts";

const { read, write } = COMMAND;
const [OLD, NEW] = [Buffer.from("old"), Buffer.from("new")];

/** Makes the volume's first object unavailable, and parks a write that also touches the second. */
async function setUp() {
  const fixture = await startServer();
  const client = await fixture.open();
  await client.write(0, OLD);
  const outage = new PgOutage(fixture.objects, (name) => /^data\.\w+\.0\./.test(name));
  const untilParked = (count: number) => until(() => expect(outage.waiters.count).toBe(count));
  client.send({ command: write, offset: OBJECT_SIZE - 3, data: Buffer.concat([OLD, OLD]) });
  await untilParked(1);
  return { ...fixture, client, outage, untilParked };
}

test("requests for an unavailable PG delay no others, and succeed once it is back", async () => {
  const { server, client, outage, untilParked } = await setUp();
  client.send(...Array(8).fill({ command: read, length: 4 << 20 }));
  await untilParked(9);
  expect(server.budget.used).toBe(0);
  expect((await client.write(1 << 20, Buffer.alloc(1 << 20))).error).toBeFalsy();
  outage.end();
  for (let count = 0; count < 9; count++) expect((await client.nextReply()).error).toBeFalsy();
  expect((await client.read(OBJECT_SIZE - 3, 6)).data.toString()).toBe("oldold");
  expect(server.budget.parked).toBe(0);
});

test("a parked write does not delay a snapshot, and is dropped with its connection", async () => {
  const { server, volumes, client } = await setUp();
  await volumes.snapshot("disk", "first");
  client.close();
  await until(() => expect(server.budget.parked).toBe(0));
});

test("a new connection waits for a parked write only where it overlaps", async () => {
  const { server, open, client, outage } = await setUp();
  const park = vi.spyOn(server.budget, "park");
  const next = await open();
  await next.write(1 << 20, NEW);
  const written = next.write(OBJECT_SIZE, NEW);
  await until(() => expect(park).toHaveBeenCalled());
  outage.end();
  await Promise.all([written, client.nextReply()]);
  expect((await next.read(OBJECT_SIZE, 3)).data).toEqual(NEW);
});

test("a parked write does not overwrite the data of another server", async () => {
  const { volumes, client, outage } = await setUp();
  const other = await volumes.attach({ name: "disk" });
  onTestFinished(() => other.close());
  await other.write(OBJECT_SIZE, NEW);
  outage.end();
  await expect(client.nextReply()).rejects.toThrow(CLOSED);
  expect(joinParts(await other.read({ offset: OBJECT_SIZE, length: 3 }))).toEqual(NEW);
});

test("garbage collection does not hold the volume's lock while it waits for a PG", async () => {
  const { cluster, volumes, open } = await startServer();
  const attachment = await volumes.attach({ name: "disk" });
  await attachment.write(0, OLD);
  await volumes.snapshot("disk", "first");
  await attachment.write(0, NEW);
  await attachment.close();
  const objects = new FakeClient(cluster.objects);
  const reached = new Latch();
  new PgOutage(objects, (name) => {
    if (name.startsWith("data.")) reached.release();
    return name.startsWith("data.");
  });
  const environment = { ...cluster.createEnvironment("command", objects), clock: new FakeClock() };
  void new Volumes(environment).finishPendingWork(await volumes.removeSnapshot("disk", "first"));
  await reached.released;
  expect((await (await open()).read(0, 3)).data).toEqual(NEW);
});
