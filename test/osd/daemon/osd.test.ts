import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { locate } from "../../../client/routing.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { osdId, type PoolId } from "../../../cluster/base/ids.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { OsdFixture } from "./osd-fixture.ts";

const PG_NUM = 8;

let fixture: OsdFixture;
let pool: PoolId;
let client: ClusterClient;

beforeAll(async () => {
  fixture = await OsdFixture.start();
  for (const id of [0, 1, 2]) await fixture.startOsd(osdId(id));
  pool = await fixture.createPool("data", PG_NUM);
  client = await fixture.client();
  await waitUntilClean();
});

afterAll(() => fixture.stop());

async function waitUntilClean(): Promise<void> {
  await vi.waitFor(() => expect(fixture.isClean(pool, PG_NUM)).toBe(true), { timeout: 20_000 });
}

async function put(object: string, text: string): Promise<void> {
  const data = Buffer.from(text);
  const step = { type: "writeFull", length: data.byteLength } as const;
  const result = await client.operate({ pool, object }, [step], { data });
  expect(result.type).toBe("done");
}

async function get(object: string): Promise<string> {
  const result = await client.operate({ pool, object }, [{ type: "read", offset: 0, length: 1e6 }]);
  return result.type === "done" ? Buffer.from(result.data).toString() : result.failure.code;
}

test("a read returns the last write", async () => {
  await put("one", "first");
  await put("one", "second");
  expect(await get("one")).toBe("second");
  expect(await get("none")).toBe("NOT_FOUND");
});

test("a restarted OSD recovers the writes that it missed", async () => {
  await Promise.all(Array.from({ length: 50 }, (_, i) => put(`o${i}`, `a${i}`)));
  await fixture.stopOsd(osdId(2));
  await Promise.all(Array.from({ length: 50 }, (_, i) => put(`o${i}`, `b${i}`)));
  await fixture.startOsd(osdId(2));
  await waitUntilClean();
  await fixture.stopOsd(osdId(0));
  const read = await Promise.all(Array.from({ length: 50 }, (_, i) => get(`o${i}`)));
  expect(read).toEqual(Array.from({ length: 50 }, (_, i) => `b${i}`));
  await fixture.startOsd(osdId(0));
  await waitUntilClean();
});

test("a new OSD is backfilled", async () => {
  const id = osdId(3);
  await fixture.startOsd(id);
  const names = ["one", ...Array.from({ length: 50 }, (_, i) => `o${i}`)];
  const mapsToNewOsd = (name: string): boolean =>
    locate(fixture.cluster.map, pool, name)?.up.osds.includes(id) === true;
  await vi.waitFor(
    async () => {
      const objects = await fixture.stores.get(id)?.list({ pool, limit: 100 });
      expect(objects).not.toHaveLength(0);
      expect(objects?.map(({ key }) => key.name).sort()).toEqual(names.filter(mapsToNewOsd).sort());
    },
    { timeout: 20_000 },
  );
  await waitUntilClean();
  const read = await Promise.all(Array.from({ length: 50 }, (_, i) => get(`o${i}`)));
  expect(read).toEqual(Array.from({ length: 50 }, (_, i) => `b${i}`));
});

test("an OSD fails if its disk hangs, although it still responds to heartbeats", async () => {
  const id = osdId(4);
  const failures: unknown[] = [];
  const fail = (error: unknown): void => void failures.push(error);
  const hundredTimesFaster: Clock = {
    ...realClock,
    nowMs: () => realClock.nowMs() * 100,
    after: (durationMs, callback) => realClock.after(durationMs / 100, callback),
  };
  await fixture.startOsd(id, { clock: hundredTimesFaster, fail });
  const store = assertDefined(fixture.stores.get(id), "the OSD's store");
  let unblock = (): void => {};
  const hanging = new Promise<void>((resolve) => {
    unblock = resolve;
  });
  vi.spyOn(store, "commit").mockReturnValue(hanging);
  const hung = expect.objectContaining({ code: "STORE_FAILED" });
  await vi.waitFor(() => expect(failures).toContainEqual(hung), { timeout: 20_000 });
  unblock();
});

test("an idle OSD fails if its disk disappears", async () => {
  const id = osdId(5);
  const failures: unknown[] = [];
  await fixture.startOsd(id, { fail: (error) => failures.push(error) });
  const store = assertDefined(fixture.stores.get(id), "the OSD's store");
  const diskError = new ClusterError("STORE_FAILED", "no such directory");
  vi.spyOn(store, "space").mockRejectedValue(diskError);
  await vi.waitFor(() => expect(failures).toContain(diskError), { timeout: 20_000 });
});
