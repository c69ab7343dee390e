/** Describes the map changes that can cause recovery or rebalancing. */
import { findKeys } from "../../cluster/base/find-keys.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";

const MAX_NAMED_OSDS = 3;

/** Omits side effects, such as the CRUSH change and the upmaps that come with a new OSD. */
export function findCauses(before: OsdMap, after: OsdMap): string[] {
  const changes = [...reweightChanges(before, after), ...poolChanges(before, after)];
  if (changes.length === 0) changes.push(...upDownChanges(before, after));
  if (changes.length > 0) return changes;
  // Creating the first CRUSH map moves no data.
  if (before.crush !== after.crush && before.crush.buckets.length > 0) return ["CRUSH map changed"];
  // A split copies upmaps to the children, which moves no data.
  if (before.pools !== after.pools) return [];
  const isSame = before.pgUpmap === after.pgUpmap && before.pgUpmapItems === after.pgUpmapItems;
  return isSame ? [] : ["balancing with upmaps"];
}

function* upDownChanges(before: OsdMap, after: OsdMap): Generator<string> {
  if (before.osds === after.osds) return;
  const listUpOnlyIn = (map: OsdMap, other: OsdMap) =>
    findKeys(map.osds, ({ up }) => up).filter((osd) => other.osds.get(osd)?.up !== true);
  const down = listUpOnlyIn(before, after);
  const up = listUpOnlyIn(after, before);
  if (down.length > 0) yield `${formatOsds(down)} down`;
  if (up.length > 0) yield `${formatOsds(up)} up`;
}

function* reweightChanges(before: OsdMap, after: OsdMap): Generator<string> {
  if (before.reweights === after.reweights) return;
  const out: OsdId[] = [];
  const markedIn: OsdId[] = [];
  const reweighted: OsdId[] = [];
  for (const [osd, { weight }] of after.reweights) {
    const previous = before.reweights.get(osd)?.weight ?? 0;
    if (previous === weight) continue;
    if (weight === 0) out.push(osd);
    else if (previous === 0) markedIn.push(osd);
    else reweighted.push(osd);
  }
  for (const [osd, { weight }] of before.reweights) {
    if (weight > 0 && !after.reweights.has(osd)) out.push(osd);
  }
  if (out.length > 0) yield `${formatOsds(out)} marked out`;
  if (markedIn.length > 0) yield `${formatOsds(markedIn)} marked in`;
  if (reweighted.length > 0) yield `${formatOsds(reweighted)} reweighted`;
}

function* poolChanges(before: OsdMap, after: OsdMap): Generator<string> {
  if (before.poolSettings === after.poolSettings && before.pools === after.pools) return;
  for (const [id, settings] of after.poolSettings) {
    const previous = before.poolSettings.get(id);
    const { name, size, rule } = settings;
    if (previous === undefined) continue;
    if (previous.size !== size) yield `pool '${name}' resized to ${size}`;
    else if (previous.rule !== rule) yield `pool '${name}' changed its CRUSH rule`;
    else if (before.pools.get(id)?.pgpNum !== after.pools.get(id)?.pgpNum) {
      yield `pool '${name}' changed its PG count`;
    }
  }
}

function formatOsds(osds: readonly OsdId[]): string {
  const names = osds.slice(0, MAX_NAMED_OSDS).map((osd) => `osd.${osd}`);
  const more = osds.length - names.length;
  return more > 0 ? `${names.join(", ")} and ${more} more` : names.join(", ");
}
