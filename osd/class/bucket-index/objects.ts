/** Objects: what a client does with one key. */

import { equalBytes, utf8 } from "../../../cluster/base/bytes.ts";
import type { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import {
  type IndexedVersion,
  intent,
  type ObjectData,
} from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { MethodsOf } from "../object-class.ts";
import { checkRemoval, checkWrite } from "./condition.ts";
import { KeyVersions, markerBy } from "./key-versions.ts";
import { type KeyRows, openForKey, openForMutation, refuse, type Shard } from "./shard.ts";

export const intentRow = versioned(1, intent);

export const objectMethods = {
  async get(context, { which, ...place }) {
    const versions = await KeyVersions.read(openForKey(context, place));
    const version = await versions.find(which);
    if (version === undefined) return refuse(context, missing(which));
    const stored = await versions.details(version);
    return { version, isCurrent: version.sequence === versions.current?.sequence, stored };
  },

  async put(context, { shown, details, data, condition, ...place }) {
    const rows = openForMutation(context, place);
    const versions = await KeyVersions.read(rows);
    checkWrite(context, condition, versions.current);
    await endIntents(rows, data);
    const version = await versions.add(shown, { details, data }, place);
    rows.shard.save();
    return madeOf(rows.shard, version);
  },

  async remove(context, { which, condition, owner, ...place }) {
    const rows = openForMutation(context, place);
    const versions = await KeyVersions.read(rows);
    const target = await versions.find(which);
    checkRemoval(context, condition, target);
    const makesMarker = which.type === "current" && rows.shard.header.versioning !== "off";
    // A condition speaks of an object: without one, there is nothing to hide either.
    if (target === undefined && (!makesMarker || condition !== undefined)) return {};
    let version = target;
    if (makesMarker) version = await versions.add(markerBy(owner), undefined, place);
    else if (target !== undefined) await versions.remove(target);
    rows.shard.save();
    return { version: version && nameOf(version) };
  },

  async amend(context, { sequence, expected, acl, tags, ...place }) {
    const rows = openForMutation(context, place);
    const versions = await KeyVersions.read(rows);
    const version = await versions.find({ type: "sequence", sequence });
    const stored = version && (await versions.details(version));
    if (version === undefined || stored === undefined) return refuse(context, "CONFLICT");
    const { details } = stored;
    const isUnchanged =
      equalBytes(details.acl, expected.acl) && equalBytes(details.tags, expected.tags);
    if (!isUnchanged) refuse(context, "CONFLICT");
    versions.amend(version, {
      ...stored,
      details: { ...details, acl: acl ?? details.acl, tags: tags ?? details.tags },
    });
    rows.shard.save();
    return { version: nameOf(version) };
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

function missing({ type }: { readonly type: string }): "NO_KEY" | "NO_VERSION" {
  return type === "current" ? "NO_KEY" : "NO_VERSION";
}

export function madeOf({ isLarge }: Shard, version: IndexedVersion) {
  return { version: nameOf(version), modifiedMs: version.modifiedMs, isLarge };
}

function nameOf({ sequence, isNull, isDeleteMarker }: IndexedVersion) {
  return { sequence, isNull, isDeleteMarker };
}

/** Of the commit and the collector's word that stripes are given up, the first counts (G4). */
async function endIntents(rows: KeyRows, data: ObjectData): Promise<void> {
  if (data.type !== "striped") return;
  for (const id of new Set(data.segments.map(({ stripes }) => stripes))) await endIntent(rows, id);
}

export async function endIntent(rows: KeyRows, id: string): Promise<void> {
  const row = await rows.get("i", utf8(id));
  if (row === undefined) refuse(rows.shard.context, "NO_INTENT", id);
  rows.shard.removeRow(rows.rowKey("i", utf8(id)), row.byteLength);
}
