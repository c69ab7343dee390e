/**
 * Gives up what cannot be found, by a person's word: objects of which no OSD that is up has what was written last. Either the
 * newest version that can still be read becomes the object again, or there is none. Both are writes like any other, so that every copy
 * agrees, and an OSD that comes back later with what was lost has to follow.
 */
import { EMPTY_BYTES, successorOf } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import {
  compareVersions,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../cluster/message/object-version.ts";
import type { ObjectChange } from "../../message/object-change.ts";
import type { PieceCursor } from "../../message/peer-messages.ts";
import type { OpenObject } from "../../store/object-store.ts";
import { positionOf } from "../../store/position.ts";
import { removalAt } from "../backend/pg-writer.ts";
import type { WriteGate } from "../backend/write-gate.ts";
import type { NamedObject } from "../peering/merge-log.ts";
import type { MissingObject } from "../state/missing-set.ts";
import { openReadable, snapshotPiece } from "./push-builder.ts";
import type { Recovery, RecoveryParts } from "./recovery.ts";

export interface UnfoundParts extends RecoveryParts {
  readonly recovery: Recovery;
  readonly gate: WriteGate;
}

export interface GivenUp {
  readonly reverted: number;
  readonly deleted: number;
}

export async function giveUpUnfound(parts: UnfoundParts, reverts: boolean): Promise<GivenUp> {
  const { recovery, locks, copy, gate } = parts;
  const counts = { reverted: 0, deleted: 0 };
  for (const name of [...recovery.unfound]) {
    await locks.acquire(name, true);
    try {
      const missing = copy.missing.get(name);
      if (missing === undefined) continue;
      // Nobody compares copies of it meanwhile, and finds one that could be right.
      const from = positionOf({ hash: missing.hash, name });
      const range = { from, until: successorOf(from) };
      const outcome = await gate.closed(range, () => giveUp(parts, missing, reverts));
      if (outcome !== undefined) counts[outcome] += 1;
    } finally {
      locks.release(name);
    }
  }
  return counts;
}

/** Undefined if it is found after all. */
async function giveUp(
  parts: UnfoundParts,
  missing: MissingObject,
  reverts: boolean,
): Promise<keyof GivenUp | undefined> {
  const { recovery } = parts;
  if ((await recovery.recover(missing)) === "recovered") return undefined;
  const isBack = reverts && (await getBack(parts, missing));
  await rewrite(parts, missing, isBack ? touched : () => removalAt(VERSION_ZERO));
  recovery.unfound.delete(missing.object);
  await recovery.recover(missing);
  return isBack ? "reverted" : "deleted";
}

interface Left {
  readonly osd: OsdId;
  readonly version: ObjectVersion;
}

/** This OSD then has the newest version that can be read anywhere. False if there is none. */
async function getBack(parts: UnfoundParts, missing: MissingObject): Promise<boolean> {
  const { host, interval, recovery } = parts;
  for (const left of await versionsLeft(parts, missing)) {
    const isOwn = left.osd === host.self;
    const isHere = await (isOwn
      ? isReadableHere(parts, missing)
      : recovery.getVersion(missing, left));
    interval.check();
    if (isHere) return true;
  }
  return false;
}

async function isReadableHere(
  { host: { store }, copy }: UnfoundParts,
  { object, hash }: NamedObject,
): Promise<boolean> {
  const opened = await openReadable(store, { pool: copy.pg.pool, hash, name: object });
  if (opened === undefined) return false;
  try {
    let cursor: PieceCursor | undefined;
    do {
      const next = await snapshotPiece(store, opened, cursor, undefined);
      if (next === "damaged") return false;
      cursor = next.piece.next;
    } while (cursor !== undefined);
    return true;
  } finally {
    opened.close();
  }
}

/** What is still there of the object, here or elsewhere, from new to old. */
async function versionsLeft(parts: UnfoundParts, object: NamedObject): Promise<Left[]> {
  const { host, copy, recovery, members, others } = parts;
  const from = positionOf({ hash: object.hash, name: object.object });
  const range = { from, until: successorOf(from) };
  const own = await host.store.list({ pool: copy.pg.pool, ...range, limit: 1 });
  const found: Left[] = own.map(({ version }) => ({ osd: host.self, version }));
  for (const osd of new Set([...members.map((member) => member.osd), ...others()])) {
    const version = await recovery.versionOn(osd, object);
    if (version !== undefined) found.push({ osd, version });
  }
  return found.sort((left, right) => compareVersions(right.version, left.version));
}

/** A write of this OSD's own, after which the log speaks of what is there. */
async function rewrite(
  { host, copy, interval, replication, members }: UnfoundParts,
  { object: name, hash, need }: MissingObject,
  changed: (size: number) => ObjectChange,
): Promise<void> {
  const key = { pool: copy.pg.pool, hash, name };
  const object: OpenObject =
    (await openReadable(host.store, key)) ?? (await host.store.openAnew(key));
  try {
    interval.check();
    const { head } = object;
    const version = { epoch: host.map.epoch, number: copy.log.head.number + 1 };
    const change = { ...changed(head?.size ?? 0), version };
    const entry = {
      version,
      // What is given up, not what is here: where nobody follows this write, that is missed again.
      prior: need,
      object: name,
      hash,
      isRemoval: !change.exists,
      request: undefined,
      results: [],
      rows: undefined,
      objects: change.exists ? 0 : -1,
      bytes: 0,
    };
    for (const member of members) {
      if (change.exists) {
        member.missing.set({ object: name, hash, need: version, have: undefined, rows: [] });
      }
    }
    await replication.submit({ object, entry, change, payload: [EMPTY_BYTES] });
  } finally {
    object.close();
  }
}

/** The object as it is, in a new version. */
function touched(size: number): ObjectChange {
  return { ...removalAt(VERSION_ZERO), exists: true, keeps: size, size };
}
