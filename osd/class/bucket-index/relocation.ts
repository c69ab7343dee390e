/** The index methods that replace the segments of a version with their copies in another pool. */
import {
  retainedVersionOf,
  storedChange,
} from "../../../client/class/bucket-index/history-class.ts";
import type { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import {
  objectKeyOf,
  omapKey,
  positionOfEntry,
  positionOfKey,
  sequenceSuffix,
  suffixOfEntry,
} from "../../../client/class/bucket-index/index-keys.ts";
import {
  type DetailsEntry,
  detailsCodec,
  type IndexedVersion,
  poolOfStripes,
} from "../../../client/class/bucket-index/index-values.ts";
import type { OwnerEntry, OwnerKind } from "../../../client/class/bucket-index/relocation-class.ts";
import { formatVersionId } from "../../../client/class/bucket-index/version-id.ts";
import { decodeUtf8, readU53BE } from "../../../cluster/base/bytes.ts";
import type { OmapEntry } from "../../../cluster/message/osd-op.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import type { MethodsOf } from "../object-class.ts";
import { countChange } from "./changes.ts";
import {
  deferMovedSegments,
  deferredCodec,
  entryCodec,
  KeyVersions,
  noncurrentCodec,
} from "./key-versions.ts";
import { consumeIntent, recordIntent } from "./objects.ts";
import {
  failWith,
  KeyOmap,
  openEvenIfClosing,
  openForMutation,
  openShard,
  readPage,
} from "./shard.ts";
import { partCodec } from "./uploads.ts";

/** Each striped version of a page costs one more read. */
const SEARCH_PAGE_ENTRIES = 200;
/** With this start, `readPast` skips all changes and finds a live version. */
const AFTER_ALL_CHANGES = Number.MAX_SAFE_INTEGER;

export const relocationMethods = {
  async transition(context, { moved, storageClass, ...request }) {
    const omap = openForMutation(context, request);
    await moveLiveVersion(omap, request.sequence, moved, storageClass);
    omap.shard.save();
    return {};
  },

  async relocate(context, { sequence, holder, moved, ...target }) {
    const omap = openEvenIfClosing(context, target);
    if (holder === undefined) await moveLiveVersion(omap, sequence, moved);
    else await moveRetainedVersion(omap, holder, moved);
    omap.shard.save();
    return {};
  },

  intendCopy(context, request) {
    return recordIntent(openEvenIfClosing(context, request), request);
  },

  async findStripes(context, { bucket, kind, from, exceptPools }) {
    const shard = openShard(context, bucket);
    if (!shard.owns(from)) failWith(context, "ELSEWHERE");
    const range = { from: omapKey(kind, from), limit: SEARCH_PAGE_ENTRIES };
    const { entries, cursor } = await readPage(shard, kind, range);
    const items: OwnerEntry[] = [];
    for (const entry of entries) {
      const key = objectKeyOf(entry.key);
      const { ids, version } = await readOwner(new KeyOmap(shard, positionOfKey(key)), kind, entry);
      const pools = [...new Set(ids.map(poolOfStripes))].filter(
        (pool) => !exceptPools.includes(pool),
      );
      if (pools.length > 0) items.push({ key, pools, version });
    }
    return { items, end: cursor ? positionOfEntry(cursor) : shard.header.to };
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

/** Amends the version as it is now, so that concurrent changes to its tags or lock survive. */
async function moveLiveVersion(
  omap: KeyOmap,
  sequence: number,
  moved: ReadonlyMap<string, string>,
  storageClass?: string,
): Promise<void> {
  const versions = await KeyVersions.read(omap);
  const version = await versions.find({ type: "sequence", sequence });
  const old = version && (await versions.details(version));
  if (version === undefined || old === undefined) return failWith(omap.shard.context, "NO_VERSION");
  const stored = await replaceSegments(omap, old, moved);
  versions.amend(version, { storageClass, ...(moved.size > 0 && { stored }) });
}

/** The change records the size of the details entry that it owns (invariant H3). */
async function moveRetainedVersion(
  omap: KeyOmap,
  holder: number,
  moved: ReadonlyMap<string, string>,
): Promise<void> {
  const { shard } = omap;
  const key = omap.omapKey("h", sequenceSuffix(holder));
  const oldValue = (await shard.context.getOmapValue(key)) ?? failWith(shard.context, "NO_VERSION");
  const oldChange = decode(storedChange, oldValue);
  const version = retainedVersionOf(oldChange) ?? failWith(shard.context, "NO_VERSION");
  const suffix = sequenceSuffix(version.sequence);
  const old = (await omap.read(detailsCodec, "d", suffix)) ?? failWith(shard.context, "NO_VERSION");
  const details = encode(detailsCodec, await replaceSegments(omap, old, moved));
  shard.setOmapValue(omap.omapKey("d", suffix), details, version.detailsSize);
  const change = { ...oldChange, version: { ...version, detailsSize: details.byteLength } };
  const value = encode(storedChange, change);
  shard.setOmapValue(key, value, oldValue.byteLength);
  countChange(shard, { key, value }, change, 1);
  countChange(shard, { key, value: oldValue }, oldChange, -1);
}

/** Consumes the intents of the copies, and queues the stripes that they replace (invariant G30). */
async function replaceSegments(
  omap: KeyOmap,
  stored: DetailsEntry,
  moved: ReadonlyMap<string, string>,
): Promise<DetailsEntry> {
  const manifest = stored.data.type === "striped" ? stored.data.segments : [];
  const replaced = manifest.filter(({ stripes }) => moved.has(stripes));
  if (replaced.length !== moved.size) failWith(omap.shard.context, "PRECONDITION");
  for (const copy of moved.values()) await consumeIntent(omap, copy);
  deferMovedSegments(omap, replaced, manifest);
  const segments = manifest.map((segment) => {
    const stripes = moved.get(segment.stripes);
    return stripes === undefined ? segment : { stripes, size: segment.size, part: segment.part };
  });
  return { ...stored, data: { type: "striped", segments } };
}

interface Owner extends Pick<OwnerEntry, "version"> {
  /** The IDs of the entry's stripes. An empty segment has none. */
  readonly ids: readonly string[];
}

async function readOwner(
  omap: KeyOmap,
  kind: OwnerKind,
  { key, value }: OmapEntry,
): Promise<Owner> {
  switch (kind) {
    case "i":
      return { ids: [decodeUtf8(suffixOfEntry(key))] };
    case "p": {
      const { size, stripes } = decode(partCodec, value).part;
      return { ids: size > 0 ? [stripes] : [] };
    }
    case "e":
      return await readVersion(omap, decode(entryCodec, value).version, AFTER_ALL_CHANGES);
    case "v":
      return await readVersion(omap, decode(noncurrentCodec, value), AFTER_ALL_CHANGES);
    case "h": {
      const version = retainedVersionOf(decode(storedChange, value));
      return await readVersion(omap, version, readU53BE(suffixOfEntry(key), 0));
    }
    case "x": {
      // An entry without bytes only repeats a deletion, to catch late writes (invariant G4).
      const { stripes, bytes } = decode(deferredCodec, value);
      return { ids: bytes > 0 ? stripes.flatMap(({ id, count }) => (count > 0 ? id : [])) : [] };
    }
  }
}

async function readVersion(
  omap: KeyOmap,
  version: IndexedVersion | undefined,
  from: number,
): Promise<Owner> {
  if (!version?.isStriped) return { ids: [] };
  const stored = await omap.read(detailsCodec, "d", sequenceSuffix(version.sequence));
  const segments = stored?.data.type === "striped" ? stored.data.segments : [];
  const ref = { id: formatVersionId(version), from };
  return {
    ids: segments.flatMap(({ stripes, size }) => (size > 0 ? stripes : [])),
    version: { ref, storageClass: version.summary.storageClass },
  };
}
