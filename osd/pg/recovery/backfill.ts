/**
 * Members that the log does not bring up to date are filled object by object, in the order of positions (O6). A stretch is
 * compared at a time: clients' writes to it wait for that moment, and what is under way is let finish. Then both sides are
 * compared: what differs is given, what only the target has goes away, and the border moves behind the stretch. Writes
 * before the border reach the target as any other member; of those behind it, it gets the log entry.
 *
 * What is missed here because nobody has it holds nothing up. What either side has of it is no version to go by, so it is left as
 * it is, and the target misses it from then on, too.
 */
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { isSameVersion, type ObjectVersion } from "../../../cluster/message/object-version.ts";
import type { ScannedObject } from "../../message/peer-messages.ts";
import type { Position } from "../../store/object-store.ts";
import { type PositionRange, positionOf, positionsOfPg } from "../../store/position.ts";
import { STRETCH_BYTES, stretchEnd } from "../backend/chunk.ts";
import type { Interval } from "../backend/interval.ts";
import type { PgHost } from "../backend/pg-host.ts";
import type { PgMember } from "../backend/pg-peer.ts";
import type { WriteGate } from "../backend/write-gate.ts";
import type { NamedObject } from "../peering/merge-log.ts";
import { scan } from "../peering/peer-queries.ts";
import type { PgCopy } from "../state/local-pg.ts";
import type { MissingObject } from "../state/missing-set.ts";
import type { Recovery } from "./recovery.ts";

/** So many missed objects of a stretch have room in a message, whatever their names. */
const MISSED_MAX = 256;

export interface BackfillParts {
  readonly host: PgHost;
  readonly copy: PgCopy;
  readonly interval: Interval;
  readonly gate: WriteGate;
  readonly recovery: Recovery;
}

interface Compared {
  readonly theirs: readonly ScannedObject[];
  readonly missed: readonly MissingObject[];
}

export class Backfill {
  readonly #parts: BackfillParts;

  constructor(parts: BackfillParts) {
    this.#parts = parts;
  }

  /** False if the member is gone, its disk is too full, or something could not be read: whoever calls looks again. */
  async fill(member: PgMember): Promise<boolean> {
    const { host, copy, interval, recovery } = this.#parts;
    let { epoch } = host.map;
    while (member.backfilledTo !== undefined) {
      if (!hasRoom(host.map, member.osd)) return false;
      // Whoever came back may be the only one to have what is missed: that comes first.
      if (copy.missing.size > 0 && host.map.epoch > epoch) await recovery.run();
      ({ epoch } = host.map);
      if (!(await this.#fillStretch(member, member.backfilledTo))) return false;
      interval.check();
    }
    return true;
  }

  async #fillStretch(member: PgMember, filledTo: Position): Promise<boolean> {
    const { host, copy, interval, gate } = this.#parts;
    const pgNum = interval.situation.pgNum;
    const all = positionsOfPg(copy.pg, pgNum);
    const from = Buffer.compare(filledTo, all.from) > 0 ? filledTo : all.from;
    const { pool } = copy.pg;
    const range = { pool, from, until: all.until };
    const behindHere = (await stretchEnd(host.store, range, STRETCH_BYTES)) ?? all.until;
    const until = behindMissed(copy.missing.within({ from, until: behindHere })) ?? behindHere;
    const about = { sender: host.sender, pg: copy.pg, since: interval.since };
    const question = { type: "scan", ...about, from, until } as const;
    const answer = await host.ask(interval, member.osd, question, "scanned");
    if (answer === undefined) return false;
    const { objects: theirs, until: border } = answer.message;
    const stretch = { from, until: border };
    await host.admit("backfill", 0, interval.signal);
    interval.check();
    return await gate.closed(stretch, async () => {
      const missed = copy.missing.within(stretch);
      const removed = await this.#even(member, stretch, { theirs, missed });
      if (removed === undefined) return false;
      const isLast = isSameBorder(border, all.until);
      const to = isLast ? undefined : border;
      const filled = { type: "filled", ...about, to, removed, missed } as const;
      if ((await host.ask(interval, member.osd, filled, "done")) === undefined) return false;
      for (const object of missed) member.missing.set({ ...object, have: undefined, rows: [] });
      member.backfilledTo = to;
      return true;
    });
  }

  /** Gives the member what differs, and returns what must go; undefined if it did not get all. */
  async #even(
    member: PgMember,
    stretch: PositionRange,
    { theirs, missed }: Compared,
  ): Promise<readonly NamedObject[] | undefined> {
    const { host, copy, interval } = this.#parts;
    const left = new Set(missed.map(({ object }) => object));
    const all = await scanAll({ store: host.store, copy }, stretch);
    const own = all.filter(({ name }) => !left.has(name));
    interval.check();
    const held = new Map(theirs.map((object) => [object.name, object.version]));
    const differing = own.filter(({ name, version }) => {
      const had = held.get(name);
      return had === undefined || !isSameVersion(had, version);
    });
    // Together, so that they share syncs: clients wait for the last of them.
    const given = await Promise.all(
      differing.map(({ name, hash, version }) =>
        this.#give(member, { object: name, hash }, version),
      ),
    );
    if (!given.every((isGiven) => isGiven)) return undefined;
    const names = new Set(own.map(({ name }) => name));
    return theirs
      .filter(({ name }) => !names.has(name) && !left.has(name))
      .map(({ name, hash }) => ({ object: name, hash }));
  }

  /** False if what is here of it had to be repaired first, or the member is gone. */
  async #give(member: PgMember, object: NamedObject, version: ObjectVersion): Promise<boolean> {
    const { recovery } = this.#parts;
    if (await recovery.give(member, object, "backfill")) return true;
    await recovery.damaged(object, version);
    await recovery.recover(object, "backfill");
    return false;
  }
}

/** A disk that fills up with what is moved to it takes no writes any more, and then ends its OSD. */
export function hasRoom({ osds }: OsdMap, osd: OsdId): boolean {
  const fullness = osds.get(osd)?.fullness;
  return fullness !== "backfillfull" && fullness !== "full";
}

/** Undefined if they are not too many for one stretch. */
function behindMissed(missed: readonly MissingObject[]): Position | undefined {
  if (missed.length <= MISSED_MAX) return undefined;
  const positions = missed.map(({ object: name, hash }) => positionOf({ hash, name }));
  return positions.sort(Buffer.compare)[MISSED_MAX];
}

async function scanAll(
  parts: Parameters<typeof scan>[0],
  { from, until }: PositionRange,
): Promise<ScannedObject[]> {
  const objects: ScannedObject[] = [];
  let next: Position | undefined = from;
  for (;;) {
    const page = await scan(parts, { from: next, until });
    objects.push(...page.objects);
    if (isSameBorder(page.until, until)) return objects;
    next = page.until;
  }
}

function isSameBorder(left: Position | undefined, right: Position | undefined): boolean {
  if (left === undefined || right === undefined) return left === right;
  return Buffer.compare(left, right) === 0;
}
