/**
 * Compares what the members of a PG have, stretch by stretch, while clients' writes to that stretch wait; and repairs what can
 * be proven to be wrong (scrub-verdict.ts). A shallow scrub compares attributes, rows and versions, a deep one the data, too.
 */
import type { OsdId } from "../../../cluster/base/ids.ts";
import { SCAN_MAX, type ScrubbedObject } from "../../message/peer-messages.ts";
import type { ListedObject, Position } from "../../store/object-store.ts";
import { type PositionRange, positionsOfPg } from "../../store/position.ts";
import { STRETCH_BYTES, stretchEnd } from "../backend/chunk.ts";
import type { Interval } from "../backend/interval.ts";
import type { PgHost } from "../backend/pg-host.ts";
import type { PgMember } from "../backend/pg-peer.ts";
import type { WriteGate } from "../backend/write-gate.ts";
import type { NamedObject } from "../peering/merge-log.ts";
import type { Recovery } from "../recovery/recovery.ts";
import type { PgCopy } from "../state/local-pg.ts";
import { scrubbedObject } from "./scrub-map.ts";
import { type Copies, judge } from "./scrub-verdict.ts";

/** Of a PG; of more, the first are listed. */
const LISTED_MAX = 1_000;
/** Of an answer: it has room for what else there is to say of them, too. */
const NAMES_BYTES_MAX = 2 << 20;

export interface ScrubParts {
  readonly host: PgHost;
  readonly copy: PgCopy;
  readonly interval: Interval;
  readonly members: readonly PgMember[];
  readonly recovery: Recovery;
  readonly gate: WriteGate;
}

export interface InconsistentObject {
  readonly object: string;
  readonly copies: Copies;
}

export interface ScrubResult {
  readonly objects: number;
  readonly repaired: number;
  readonly inconsistent: readonly InconsistentObject[];
  readonly inconsistentCount: number;
}

export class Scrub {
  readonly #parts: ScrubParts;

  constructor(parts: ScrubParts) {
    this.#parts = parts;
  }

  /** Undefined if a member went away meanwhile. `forces`: where nobody knows, what the primary has counts. */
  async run(options: {
    readonly isDeep: boolean;
    readonly forces: boolean;
  }): Promise<ScrubResult | undefined> {
    const { host, copy, interval } = this.#parts;
    const all = positionsOfPg(copy.pg, interval.situation.pgNum);
    const result = { objects: 0, repaired: 0, inconsistentCount: 0 };
    const inconsistent: InconsistentObject[] = [];
    let from: Position = all.from;
    for (;;) {
      const range = { pool: copy.pg.pool, from, until: all.until };
      const bytesMax = options.isDeep ? STRETCH_BYTES : Number.POSITIVE_INFINITY;
      const next = await stretchEnd(host.store, range, bytesMax);
      const stretch = { from, until: next ?? all.until };
      const found = await this.#scrubStretch(stretch, options);
      if (found === undefined) return undefined;
      result.objects += found.objects;
      result.repaired += found.repaired;
      result.inconsistentCount += found.inconsistent.length;
      inconsistent.push(...found.inconsistent.slice(0, LISTED_MAX - inconsistent.length));
      if (next === undefined) return { ...result, inconsistent };
      from = next;
    }
  }

  async #scrubStretch(
    stretch: PositionRange,
    { isDeep, forces }: { readonly isDeep: boolean; readonly forces: boolean },
  ): Promise<Omit<ScrubResult, "inconsistentCount"> | undefined> {
    const { host, interval, gate } = this.#parts;
    await host.admit("scrub", 0, interval.signal);
    interval.check();
    return await gate.closed(stretch, async () => {
      const maps = await this.#maps(stretch, isDeep);
      if (maps === undefined) return undefined;
      // Small PGs have far less than a stretch can hold, and the next one need not wait for what nobody has read.
      if (isDeep) host.spent("scrub", sizeOf(maps.get(host.self)));
      const names = new Map([...maps.values()].flatMap((map) => [...map]));
      const inconsistent: InconsistentObject[] = [];
      let repaired = 0;
      for (const [name, { hash }] of names) {
        const copies = new Map(Array.from(maps, ([osd, map]) => [osd, map.get(name)] as const));
        const verdict = judge(copies);
        if (verdict.type === "consistent") continue;
        const right = verdict.type === "repairable" ? verdict.right : forces ? [host.self] : [];
        const isDone = await this.#repair({ object: name, hash }, copies, right);
        if (isDone) repaired += 1;
        else inconsistent.push({ object: name, copies });
      }
      return { objects: names.size, repaired, inconsistent };
    });
  }

  /** What each member has, by name. */
  async #maps(
    { from, until }: PositionRange,
    isDeep: boolean,
  ): Promise<Map<OsdId, Map<string, ScrubbedObject>> | undefined> {
    const { host, copy, interval, members } = this.#parts;
    const about = { sender: host.sender, pg: copy.pg, since: interval.since };
    const question = { type: "scrub", ...about, from, until, isDeep } as const;
    const own = scrubRange(host, copy, { from, until }, isDeep);
    const others = members.map(async ({ osd }) => {
      const answer = await host.ask(interval, osd, question, "scrubbed");
      return [osd, answer?.message.objects] as const;
    });
    // Together: who waited for one alone would not hear that another has failed.
    const [ownObjects, answers] = await Promise.all([interval.until(own), Promise.all(others)]);
    const maps = new Map([[host.self, byName(ownObjects)]]);
    for (const [osd, objects] of answers) {
      if (objects === undefined) return undefined;
      maps.set(osd, byName(objects));
    }
    return maps;
  }

  /** Those that are wrong count as missing, and are recovered from those that are right. */
  async #repair(object: NamedObject, copies: Copies, right: readonly OsdId[]): Promise<boolean> {
    const { host, copy, members, recovery, interval } = this.#parts;
    const [source] = right;
    const good = source === undefined ? undefined : copies.get(source);
    if (source === undefined || good?.isDamaged === true) return false;
    host.log.warn(`PG ${copy.name}: ${object.object} is repaired from osd.${source}`);
    if (good === undefined) return await recovery.removeEverywhere(object);
    const need = good.version;
    for (const member of members) {
      if (right.includes(member.osd)) continue;
      member.missing.set({ ...object, need, have: undefined, rows: [] });
    }
    if (!right.includes(host.self)) await recovery.damaged(object, need);
    interval.check();
    // It takes the place of what is there, also on a full disk.
    return (await recovery.recover(object, "scrub")) === "recovered";
  }
}

/** Of this OSD's copy. A stretch holds few objects, and of more than a page the rest is looked at with the next scrub. */
export async function scrubRange(
  { store }: Pick<PgHost, "store">,
  { pg: { pool } }: PgCopy,
  { from, until }: PositionRange,
  isDeep: boolean,
): Promise<ScrubbedObject[]> {
  const listed: readonly ListedObject[] = await store.list({ pool, from, until, limit: SCAN_MAX });
  const objects: ScrubbedObject[] = [];
  let bytes = 0;
  for (const each of listed) {
    bytes += each.position.byteLength;
    if (bytes > NAMES_BYTES_MAX) break;
    objects.push(await scrubbedObject(store, each, isDeep));
  }
  return objects;
}

function byName(objects: readonly ScrubbedObject[]): Map<string, ScrubbedObject> {
  return new Map(objects.map((object) => [object.name, object]));
}

function sizeOf(objects: ReadonlyMap<string, ScrubbedObject> | undefined): number {
  let size = 0;
  for (const object of objects?.values() ?? []) size += object.size;
  return size;
}
