/** Checks the fragments in the OSDs' stores. */

import { isDeepStrictEqual } from "node:util";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { concatBytes, equalBytes } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { encodeObject } from "../../../cluster/erasure/fragment.ts";
import type { ErasureProfile } from "../../../cluster/erasure/profile.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { membersOf, pgMappingOf } from "../../../cluster/map/pg-interval.ts";
import { isSameVersion } from "../../../cluster/message/object-version.ts";
import {
  readFragment,
  type StoredFragment,
  WHOLE_FRAGMENT,
} from "../../../osd/pg/backend/stored-fragment.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { positionsOfPg } from "../../../osd/store/position.ts";
import { pgsOf } from "../controller/daemons.ts";

export const MAX_OBJECTS = 10_000;

/** Describes the first object whose acting set does not store exactly its k + m fragments. */
export async function findWrongFragment(
  map: OsdMap,
  storeOf: (osd: OsdId) => ObjectStore | undefined,
): Promise<string | undefined> {
  for (const pg of pgsOf(map)) {
    const { acting, pgNum, erasure } = assertDefined(pgMappingOf(map, pg), "a mapping");
    if (erasure === undefined) continue;
    const range = { pool: pg.pool, ...positionsOfPg(pg, pgNum), limit: MAX_OBJECTS };
    const objects = new Map<string, StoredFragment[]>();
    for (const osd of membersOf(acting)) {
      const store = storeOf(osd);
      if (store === undefined) return `osd.${osd} is not running`;
      for (const { key } of await store.list(range)) {
        const stored = await readFragment(store, key, WHOLE_FRAGMENT);
        if (typeof stored !== "object") return `${key.name} is corrupt on osd.${osd}`;
        const fragments = objects.get(key.name) ?? [];
        objects.set(key.name, [...fragments, { ...stored, data: concatBytes(...stored.parts) }]);
      }
    }
    for (const [name, fragments] of objects) {
      if (isEncoding(erasure, name, fragments)) continue;
      const positions = fragments.map(({ header }) => header.position);
      return `${name} has wrong fragments on [${acting.osds}], with positions [${positions}]`;
    }
  }
  return undefined;
}

function isEncoding(profile: ErasureProfile, name: string, stored: StoredFragment[]): boolean {
  const sorted = stored.toSorted((left, right) => left.header.position - right.header.position);
  const first = assertDefined(sorted[0], "a fragment");
  const object = Buffer.concat(
    sorted.map(({ data }) => data),
    first.header.size,
  );
  return encodeObject(profile, name, object).every(({ header, data }, position) => {
    const fragment = sorted[position];
    return (
      fragment !== undefined &&
      equalBytes(fragment.data, data) &&
      isSameVersion(fragment.version, first.version) &&
      isDeepStrictEqual(fragment.header, header) &&
      fragment.attributes.size === first.attributes.size
    );
  });
}
