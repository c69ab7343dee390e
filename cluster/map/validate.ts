/** Validation that every OSD map must pass before it is published. */
import { findProblem } from "../../crush/map/validate.ts";
import { formatProfile } from "../erasure/profile.ts";
import { MAX_OSD_COUNT } from "./osd-info.ts";
import type { OsdMap } from "./osd-map.ts";
import { formatPgId } from "./pg-id.ts";
import type { PgTable } from "./pg-table.ts";
import { ruleIdOf } from "./pool.ts";
import {
  BLOCK_APPLICATION,
  BLOCK_POOL_NAME,
  FS_APPLICATION,
  FS_POOL_NAME,
  GATEWAY_POOL_NAMES,
  placementPool,
  scalingOf,
} from "./pool-info.ts";

/** Maximum replicas per PG. Also bounds the OSD lists in upmaps and pg_temp. */
export const MAX_POOL_SIZE = 64;
/**
 * Maximum PGs across all pools. Bounds the size of the map, since each PG can have several entries
 * in it.
 */
export const MAX_PG_COUNT = 1 << 18;

/** Returns one message per problem, or an empty array if the map is valid. */
export function validateMap(map: OsdMap): string[] {
  return [
    ...validateCrush(map),
    ...validateOsds(map),
    ...validatePools(map),
    ...validateErasurePools(map),
    ...validateUpmaps(map),
  ];
}

function* validateCrush({ crush }: OsdMap): Generator<string> {
  const problem = findProblem(crush);
  if (problem !== undefined) yield `invalid CRUSH map: ${problem.message}`;
}

function* validateOsds({ osds, reweights }: OsdMap): Generator<string> {
  for (const id of osds.keys()) {
    if (!reweights.has(id)) yield `osd.${id} has no reweight`;
    if (id >= MAX_OSD_COUNT) yield `osd.${id} exceeds the maximum OSD ID ${MAX_OSD_COUNT - 1}`;
  }
  for (const id of reweights.keys()) if (!osds.has(id)) yield `reweight for nonexistent osd.${id}`;
}

function* validatePools(map: OsdMap): Generator<string> {
  const { pools, poolSettings, poolIdMax, crush } = map;
  let pgCount = 0;
  for (const [id, { pgNum, pgpNum }] of pools) {
    if (!poolSettings.has(id)) yield `pool ${id} has no settings`;
    if (id > poolIdMax) yield `pool ${id} exceeds the last allocated pool ID ${poolIdMax}`;
    if (pgNum < 1) yield `pool ${id} has no PGs`;
    if (pgpNum < 1 || pgpNum > pgNum) {
      yield `pool ${id} has pgp_num ${pgpNum}; must be between 1 and pg_num (${pgNum})`;
    }
    pgCount += Math.max(pgNum, scalingOf(map, id).pgNumTarget);
  }
  if (pgCount > MAX_PG_COUNT) {
    yield `total PG count ${pgCount} exceeds the maximum of ${MAX_PG_COUNT}`;
  }
  const names = new Set<string>();
  for (const [id, settings] of poolSettings) {
    const info = pools.get(id);
    const { name, size, minSize, rule } = settings;
    if (info === undefined) {
      yield `settings for nonexistent pool ${id}`;
      continue;
    }
    if (name === "") yield `pool ${id} has no name`;
    if (names.has(name)) yield `duplicate pool name "${name}"`;
    names.add(name);
    if (size < 1 || size > MAX_POOL_SIZE) {
      yield `pool "${name}" has size ${size}; must be between 1 and ${MAX_POOL_SIZE}`;
    }
    if (minSize < 1 || minSize > size) {
      yield `pool "${name}" has min_size ${minSize}; must be between 1 and size (${size})`;
    }
    if (ruleIdOf(crush, placementPool(id, info, settings)) === undefined) {
      yield `no CRUSH rule in ruleset ${rule} matches pool "${name}" with size ${size}`;
    }
  }
}

/** Invariant C18. */
function* validateErasurePools(map: OsdMap): Generator<string> {
  const { erasureProfiles, poolSettings, features } = map;
  for (const [id, { name, size, minSize, application }] of poolSettings) {
    const profile = erasureProfiles.get(id);
    if (profile === undefined) continue;
    const { k, m } = profile;
    const subject = `pool "${name}" is erasure-coded (${formatProfile(profile)})`;
    if (size !== k + m || minSize !== k + 1)
      yield `${subject}, which fixes its size at ${k + m} and its min_size at ${k + 1}`;
    const needsOverwrites =
      [GATEWAY_POOL_NAMES.index, BLOCK_POOL_NAME, FS_POOL_NAME].includes(name) ||
      application === BLOCK_APPLICATION;
    if (needsOverwrites)
      yield `${subject}, but bucket indexes, volumes and file metadata need a replicated pool`;
    else if (application === FS_APPLICATION && !features.has("release-0-4"))
      yield `${subject}, which file systems can use only after the upgrade; see kelp versions`;
  }
}

/** Reports only the first problem, because there could be one per PG. */
function* validateUpmaps({ pools, pgUpmap, pgUpmapItems }: OsdMap): Generator<string> {
  for (const table of [pgUpmap, pgUpmapItems]) {
    const problem = findUpmapProblem(pools, table);
    if (problem === undefined) continue;
    yield problem;
    return;
  }
}

function findUpmapProblem(
  pools: OsdMap["pools"],
  table: PgTable<readonly unknown[]>,
): string | undefined {
  for (const [pool, upmaps] of table) {
    const pgNum = pools.get(pool)?.pgNum ?? 0;
    for (const [seed, { length }] of upmaps) {
      if (seed < pgNum && length <= MAX_POOL_SIZE) continue;
      const pg = formatPgId({ pool, seed });
      return seed < pgNum
        ? `upmap of PG ${pg} has ${length} entries; the maximum is ${MAX_POOL_SIZE}`
        : `upmap for nonexistent PG ${pg}`;
    }
  }
  return undefined;
}
