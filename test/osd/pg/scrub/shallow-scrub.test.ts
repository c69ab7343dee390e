import { expect, test, vi } from "vitest";
import { EMPTY_BYTES } from "../../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import { buildScrubMap, scrubObject } from "../../../../osd/pg/scrub/scrub.ts";
import { PgCluster, primaryPg } from "../pg-cluster.ts";

test.each([
  ["replicas", {}],
  ["fragments", { erasure: { k: 2, m: 1 } }],
])("a shallow scrub opens %s only if a head is corrupt", async (_, options) => {
  const cluster = await PgCluster.start({ osds: 3, ...options });
  const attributes = new Map([["name", Uint8Array.of(1)]]);
  for (const name of ["a", "b"])
    await cluster.execute(name, [
      { type: "writeFull", length: 0 },
      { type: "setAttributes", attributes },
    ]);
  const primary = cluster.acting[0] as OsdId;
  const { store } = cluster.osd(primary);
  const { local } = primaryPg(cluster);
  const listed = await cluster.waitFor(store.list({ pool: cluster.pg.pool, limit: 10 }));
  const opened = listed.map((each) => scrubObject(store, each, false, local.info.fragmentPosition));
  const expected = await cluster.waitFor(Promise.all(opened));
  const query = { from: EMPTY_BYTES, until: undefined, isDeep: false };
  const build = () =>
    cluster.waitFor(buildScrubMap({ store, findVerifiedEnd: () => 0 }, local, query));

  const open = vi.spyOn(store, "open");
  expect(await build()).toEqual(expected);
  expect(open).not.toHaveBeenCalled();

  await cluster.corruptMetadata(primary, "a");
  const corrupt = (await build()).map(({ name, isCorrupt }) => [name, isCorrupt]);
  expect(Object.fromEntries(corrupt)).toEqual({ a: true, b: false });
});
