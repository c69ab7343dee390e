import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type { Clock } from "../../../cluster/base/clock.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { osdId, type PoolId } from "../../../cluster/base/ids.ts";
import type { ClusterClient } from "../../../cluster/client/cluster-client.ts";
import { locate } from "../../../cluster/client/locate.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { OsdWorld } from "./osd-fixture.ts";

const PG_NUM = 8;

let world: OsdWorld;
let pool: PoolId;
let client: ClusterClient;

beforeAll(async () => {
  world = await OsdWorld.start();
  for (const id of [0, 1, 2]) await world.startOsd(osdId(id));
  pool = await world.createPool("data", PG_NUM);
  client = await world.client();
  await clean();
}, 60_000);

afterAll(async () => {
  await world.stop();
});

async function clean(): Promise<void> {
  await vi.waitFor(() => expect(world.isClean(pool, PG_NUM)).toBe(true), { timeout: 20_000 });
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

test("an object is what was written last", async () => {
  await put("one", "first");
  await put("one", "second");
  expect(await get("one")).toBe("second");
  expect(await get("none")).toBe("NOT_FOUND");
});

test("an OSD that was away gets what it missed", async () => {
  await Promise.all(Array.from({ length: 50 }, (_, i) => put(`o${i}`, `a${i}`)));
  await world.stopOsd(osdId(2));
  await Promise.all(Array.from({ length: 50 }, (_, i) => put(`o${i}`, `b${i}`)));
  await world.startOsd(osdId(2));
  await clean();
  await world.stopOsd(osdId(0));
  const read = await Promise.all(Array.from({ length: 50 }, (_, i) => get(`o${i}`)));
  expect(read).toEqual(Array.from({ length: 50 }, (_, i) => `b${i}`));
  await world.startOsd(osdId(0));
  await clean();
});

test("a new OSD is filled", async () => {
  const id = osdId(3);
  await world.startOsd(id);
  const names = ["one", ...Array.from({ length: 50 }, (_, i) => `o${i}`)];
  const isPlacedThere = (name: string): boolean =>
    locate(world.cluster.map, pool, name)?.up.osds.includes(id) === true;
  await vi.waitFor(
    async () => {
      const objects = await world.stores.get(id)?.list({ pool, limit: 100 });
      expect(objects).not.toHaveLength(0);
      expect(objects?.map(({ key }) => key.name).sort()).toEqual(
        names.filter(isPlacedThere).sort(),
      );
    },
    { timeout: 20_000 },
  );
  await clean();
  const read = await Promise.all(Array.from({ length: 50 }, (_, i) => get(`o${i}`)));
  expect(read).toEqual(Array.from({ length: 50 }, (_, i) => `b${i}`));
});

test("an OSD whose disk hangs ends, though it could answer all who ask whether it lives", async () => {
  const id = osdId(4);
  const failures: unknown[] = [];
  const fail = (error: unknown): void => void failures.push(error);
  const hundredTimesFaster: Clock = {
    ...realClock,
    nowMs: () => realClock.nowMs() * 100,
    after: (durationMs, callback) => realClock.after(durationMs / 100, callback),
  };
  await world.startOsd(id, { clock: hundredTimesFaster, fail });
  const store = world.stores.get(id);
  if (store === undefined) throw new Error("it has no store");
  let answer = (): void => {};
  const hanging = new Promise<void>((resolve) => {
    answer = resolve;
  });
  vi.spyOn(store, "commit").mockReturnValue(hanging);
  const hung = expect.objectContaining({ code: "STORE_FAILED" });
  await vi.waitFor(() => expect(failures).toContainEqual(hung), { timeout: 20_000 });
  answer();
});

test("an OSD whose disk is gone ends with that, also while nobody writes", async () => {
  const id = osdId(5);
  const failures: unknown[] = [];
  await world.startOsd(id, { fail: (error) => failures.push(error) });
  const store = world.stores.get(id);
  if (store === undefined) throw new Error("it has no store");
  const gone = new ClusterError("STORE_FAILED", "no such directory");
  vi.spyOn(store, "space").mockRejectedValue(gone);
  await vi.waitFor(() => expect(failures).toContain(gone), { timeout: 20_000 });
});
