/** Pages of objects, of versions and of uploads. */
import { compareBytes, textOf } from "../../../cluster/base/bytes.ts";
import type { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { PAGE_MAX } from "../../../cluster/client/class/bucket-index/index-fields.ts";
import {
  afterRow,
  type IndexPosition,
  keyAround,
  keyBytesOfRow,
  keyOfRow,
  positionAfterKey,
  positionAfterPrefix,
  positionAfterUpload,
  positionAfterVersion,
  positionOfKey,
  rangeOfKind,
  restOfRow,
} from "../../../cluster/client/class/bucket-index/index-keys.ts";
import {
  type IndexedVersion,
  type StartedUpload,
  startedUpload,
} from "../../../cluster/client/class/bucket-index/index-rows.ts";
import {
  type EncodedObject,
  encodeListed,
} from "../../../cluster/client/class/bucket-index/listed-items.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { MethodsOf } from "../object-class.ts";
import { isDeleteMarker, listedPart } from "./encoded-entry.ts";
import { entryRow, KeyVersions, olderRow } from "./key-versions.ts";
import { type KeyRange, type Step, walkKeys } from "./key-walk.ts";
import { KeyRows, openAt, type Shard } from "./shard.ts";

export const uploadRow = versioned(1, startedUpload);

interface Group {
  readonly type: "group";
  readonly prefix: string;
}
type Pause = Extract<Step, { readonly type: "pause" }>;
/** In pieces as large as they are found. */
type Found<Item> = AsyncGenerator<readonly (Item | Group | Pause)[]>;

interface UploadItem {
  readonly type: "upload";
  readonly key: string;
  readonly upload: string;
  readonly started: StartedUpload;
}

interface VersionItem {
  readonly type: "version";
  readonly key: string;
  readonly version: IndexedVersion;
  readonly isCurrent: boolean;
}

export const listingMethods = {
  async list(context, { bucket, ...range }) {
    const shard = openAt(context, bucket, range.from);
    const { items, ...end } = await page(shard, range, objects(shard, range));
    return { items: encodeListed(items), ...end };
  },
  async listVersions(context, { bucket, ...range }) {
    const shard = openAt(context, bucket, range.from);
    return await page(shard, range, versions(shard, range));
  },
  async listUploads(context, { bucket, ...range }) {
    const shard = openAt(context, bucket, range.from);
    return await page(shard, range, uploads(shard, range));
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

async function page<Item extends EncodedObject | VersionItem | UploadItem>(
  { header: { to, next } }: Shard,
  { from, limit }: KeyRange,
  found: Found<Item>,
) {
  const items: (Item | Group)[] = [];
  for await (const some of found) {
    for (const each of some) {
      if (each.type === "pause") return { items, end: each.end, to, next };
      if (items.length >= Math.min(limit, PAGE_MAX)) {
        const last = items.at(-1);
        return { items, end: last === undefined ? from : behind(last), to, next };
      }
      items.push(each);
    }
  }
  return { items, to, next };
}

/** Where to go on if it is the last of a page. */
function behind(item: Group | EncodedObject | VersionItem | UploadItem): IndexPosition | undefined {
  switch (item.type) {
    case "group":
      return positionAfterPrefix(item.prefix);
    case "object":
      return positionAfterKey(textOf(item.key));
    case "version":
      return positionAfterVersion(item.key, item.version.sequence);
    case "upload":
      return positionAfterUpload(item.key, item.upload);
  }
}

async function* objects(shard: Shard, range: KeyRange): Found<EncodedObject> {
  for await (const steps of walkKeys(shard, "e", range, isDeleteMarker)) {
    yield steps.map((step) => {
      if (step.type !== "row") return step;
      const { key, value } = step.row;
      return { type: "object", key: keyBytesOfRow(key), version: listedPart(value) };
    });
  }
}

async function* versions(shard: Shard, range: KeyRange): Found<VersionItem> {
  const begun = keyAround(range.from);
  if (begun !== undefined && isListed(begun, range)) {
    yield await currentBehind(shard, begun, range.from);
    yield* olderVersions(shard, begun, range.from);
  }
  const from = begun === undefined ? range.from : positionAfterKey(begun);
  for await (const steps of walkKeys(shard, "e", { ...range, from })) {
    let items: (VersionItem | Group | Pause)[] = [];
    for (const step of steps) {
      if (step.type === "pause") {
        // Behind an entry are its older versions, which came with it.
        const last = keyAround(step.end);
        items.push(last === undefined ? step : { ...step, end: positionAfterKey(last) });
        continue;
      }
      if (step.type === "group") {
        items.push(step);
        continue;
      }
      const key = keyOfRow(step.row.key);
      const { version, olderCount } = decode(entryRow, step.row.value);
      items.push({ type: "version", key, version, isCurrent: true });
      if (olderCount === 0) continue;
      yield items;
      items = [];
      yield* olderVersions(shard, key, positionOfKey(key));
    }
    yield items;
  }
}

/**
 * Whether the key belongs in the listing. A client-supplied marker must not reveal keys outside the
 * prefix and delimiter that a policy allows.
 */
function isListed(key: string, { prefix, delimiter }: KeyRange): boolean {
  return key.startsWith(prefix) && (delimiter === "" || !key.includes(delimiter, prefix.length));
}

/** Whoever removes what a page showed before asking for the next one makes a version current that stands behind that page. */
async function currentBehind(
  shard: Shard,
  key: string,
  position: IndexPosition,
): Promise<readonly VersionItem[]> {
  const { current } = await KeyVersions.read(new KeyRows(shard, positionOfKey(key)));
  if (current === undefined) return [];
  const isBehind = compareBytes(positionAfterVersion(key, current.sequence), position) > 0;
  return isBehind ? [{ type: "version", key, version: current, isCurrent: true }] : [];
}

async function* olderVersions(shard: Shard, key: string, start: IndexPosition): Found<VersionItem> {
  const ends = rangeOfKind("v", { from: start, until: positionAfterKey(key) });
  let { from } = ends;
  for (;;) {
    const { rows, isComplete } = await shard.context.getRange({ ...ends, from, limit: PAGE_MAX });
    yield rows.map(({ value }) => {
      const version = decode(olderRow, value);
      return { type: "version", key, version, isCurrent: false };
    });
    const last = rows.at(-1);
    if (isComplete || last === undefined) return;
    from = afterRow(last.key);
  }
}

async function* uploads(shard: Shard, range: KeyRange): Found<UploadItem> {
  for await (const steps of walkKeys(shard, "m", range)) {
    yield steps.map((step) => {
      if (step.type !== "row") return step;
      const { key, value } = step.row;
      const upload = textOf(restOfRow(key));
      return { type: "upload", key: keyOfRow(key), upload, started: decode(uploadRow, value) };
    });
  }
}
