import { expect } from "vitest";
import { EMPTY_BYTES, toHex } from "../../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import type { ObjectStep } from "../../../../cluster/message/osd-op.ts";
import { xxh64 } from "../../../../cluster/wire/checksum.ts";
import { PgCluster, type PgClusterOptions, type ThreeOsds } from "../pg-cluster.ts";

export const KEY_COUNT = 100;

export function setKeys(keys: readonly number[], fill: number, size = 3_000): ObjectStep {
  const value = new Uint8Array(size).fill(fill);
  return {
    type: "setOmapValues",
    entries: keys.map((key) => ({ key: Uint8Array.of(key), value })),
  };
}

/** Stores omaps of five pages each, and starts to move their PG to `target`. */
export async function moveOmaps(names: readonly string[], options?: PgClusterOptions) {
  const cluster = await PgCluster.start({ osds: 4, ...options });
  const attributes = new Map([["old", Uint8Array.of(1)]]);
  const keys = Array.from({ length: KEY_COUNT }, (_, key) => key);
  for (const name of names)
    await cluster.execute(name, [setKeys(keys, 1), { type: "setAttributes", attributes }]);
  const [primary, replica, leaving] = cluster.acting as ThreeOsds;
  const [target] = [...cluster.osds.keys()].filter((osd) => !cluster.acting.includes(osd));
  cluster.setWeight(leaving, 0);
  const expectCopied = async (): Promise<void> => {
    await cluster.untilClean();
    for (const name of names) {
      const copy = await cluster.waitFor(summarize(cluster, target as OsdId, name));
      expect(copy).toEqual(await cluster.waitFor(summarize(cluster, replica, name)));
    }
    expect(cluster.osd(target as OsdId).repairs.count).toBe(0);
  };
  return { cluster, primary, target: target as OsdId, expectCopied };
}

async function summarize(cluster: PgCluster, osd: OsdId, name: string) {
  const { store } = cluster.osd(osd);
  const object = await store.open(cluster.keyOf(name));
  const entries = await store.getRange(object, { from: EMPTY_BYTES, limit: 1_000 });
  const { version, size, omapBytes, attributes = [] } = object.head ?? {};
  object.close();
  return {
    head: { version, size, omapBytes },
    attributes: [...attributes].map(([key, value]) => `${key}=${toHex(value)}`).sort(),
    entries: entries.map(({ key, value }) => `${toHex(key)}=${xxh64(value)}`),
  };
}
