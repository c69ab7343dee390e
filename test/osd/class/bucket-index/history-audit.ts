/** Recounts a shard's history from its omap entries. */
import { deepStrictEqual } from "node:assert";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import {
  type EntryKind,
  objectKeyOf,
  positionOfEntry,
  suffixOfEntry,
} from "../../../../client/class/bucket-index/index-keys.ts";
import { detailsCodec } from "../../../../client/class/bucket-index/index-values.ts";
import { call, decodeOutput } from "../../../../client/class/class-method.ts";
import { assert } from "../../../../cluster/base/assert.ts";
import { EMPTY_BYTES, readU53BE } from "../../../../cluster/base/bytes.ts";
import { MAX_OMAP_ENTRIES, type OmapEntry } from "../../../../cluster/message/osd-op.ts";
import { decode } from "../../../../cluster/wire/codec.ts";
import {
  deferredCodec,
  entryCodec,
  noncurrentCodec,
} from "../../../../osd/class/bucket-index/key-versions.ts";
import { partCodec } from "../../../../osd/class/bucket-index/uploads.ts";
import { compareEnds } from "../../../../osd/store/position.ts";
import type { ClassFixture } from "../class-fixture.ts";

/** Throws if a counter is wrong. Returns the stripes that are referenced, and those queued for deletion. */
export async function auditShard(shard: Pick<ClassFixture, "operate">) {
  const results = await shard.operate([
    call(indexClass.header, {}),
    { type: "getRange", from: EMPTY_BYTES, until: Buffer.from("~"), limit: MAX_OMAP_ENTRIES },
  ]);
  const [first, page] = Array.isArray(results) ? results : [];
  assert(page?.type === "entries" && page.isComplete, "the shard must fit in one page");
  const { to, counts, retained } = decodeOutput(indexClass.header, first).header;
  const owned = page.entries.filter(({ key }) => compareEnds(positionOfEntry(key), to) < 0);
  const select = (kind: EntryKind) => owned.filter(({ key }) => key[0] === kind.charCodeAt(0));
  const nameOf = ({ key }: OmapEntry, sequence: number) => `${sequence} ${objectKeyOf(key)}`;
  const live = new Set([
    ...select("e").map((entry) => nameOf(entry, decode(entryCodec, entry.value).version.sequence)),
    ...select("v").map((entry) => nameOf(entry, decode(noncurrentCodec, entry.value).sequence)),
  ]);
  const removed = select("d").filter(
    (entry) => !live.has(nameOf(entry, readU53BE(suffixOfEntry(entry.key), 0))),
  );
  const history = measure([...select("h"), ...removed]);
  const bytes = removed
    .flatMap(segmentsOf)
    .reduce((sum, { size }) => sum + size, history.entryBytes);
  const expected = { ...history, bytes, objects: removed.length, oldestMs: retained?.oldestMs };
  deepStrictEqual(retained && { ...retained }, history.entries > 0 ? expected : undefined);
  deepStrictEqual({ entries: counts.entries, entryBytes: counts.entryBytes }, measure(owned));
  const parts = select("p").map(({ value }) => decode(partCodec, value).part);
  return {
    changes: select("h").length,
    referenced: [...select("d").flatMap(segmentsOf), ...parts].map(({ stripes }) => stripes),
    queued: select("x").flatMap(({ value }) =>
      decode(deferredCodec, value).stripes.map(({ id }) => id),
    ),
  };
}

function measure(entries: readonly OmapEntry[]) {
  const entryBytes = entries.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  return { entries: entries.length, entryBytes };
}

function segmentsOf({ value }: OmapEntry) {
  const { data } = decode(detailsCodec, value);
  return data.type === "striped" ? data.segments : [];
}
