import { expect, test, vi } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { AvailabilityCheck } from "../../../gateway/store/availability.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { FakeClock } from "./fake-cluster.ts";

const PG_COUNT = 256;

function start() {
  const map = buildOsdMap({ racks: 1, hosts: 3, osds: 1 }, { pools: [{ pgNum: PG_COUNT }] });
  const client = { map, checkPgActive: vi.fn(async (_: PgId) => {}) };
  const clock = new FakeClock();
  return {
    client,
    clock,
    check: new AvailabilityCheck({ client, clock, listPools: () => [poolId(1)] }),
  };
}

test.each([
  [1, { fullness: "backfillfull" }, "writable"],
  [1, { fullness: "full" }, "readable"],
  [1, { up: false }, "writable"],
  [2, { up: false }, "readable"],
] as const)("active PGs with %i of three OSDs %o are %s", async (count, change, expected) => {
  const { client, check } = start();
  await check.get();
  const osds = new Map(
    Array.from(client.map.osds, ([id, info]) => [id, id < count ? { ...info, ...change } : info]),
  );
  client.map = { ...client.map, osds };
  expect(await check.get()).toBe(expected);
});

test("probes share a check, and the next one notices a single silent PG", async () => {
  const { client, clock, check } = start();
  expect(await Promise.all([check.get(), check.get()])).toEqual(["writable", "writable"]);
  clock.advance(2_500);
  await check.get();
  expect(client.checkPgActive).toHaveBeenCalledTimes(PG_COUNT);
  client.checkPgActive.mockImplementation(async ({ seed }) => {
    if (seed === PG_COUNT - 1) throw new ClusterError("TIMEOUT", "no response");
  });
  clock.advance(100);
  expect([await check.get(), await check.get()]).toEqual(["unavailable", "unavailable"]);
  expect(client.checkPgActive).toHaveBeenCalledTimes(2 * PG_COUNT);
});
