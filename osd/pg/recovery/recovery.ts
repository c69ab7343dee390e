/**
 * Objects that members of a PG miss although the log says what they are: the primary gets those that it misses itself, and
 * gives them to the others. Whoever calls for an object holds its lock, so nobody changes it meanwhile; clients that wait for
 * one come before the background.
 */
import { successorOf } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { type ObjectVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { PieceCursor } from "../../message/peer-messages.ts";
import { type PositionRange, positionOf } from "../../store/position.ts";
import type { Interval } from "../backend/interval.ts";
import type { ObjectLocks } from "../backend/object-locks.ts";
import type { Background, PgHost } from "../backend/pg-host.ts";
import type { PgMember } from "../backend/pg-peer.ts";
import { type CopyWriter, removalAt } from "../backend/pg-writer.ts";
import type { Replication } from "../backend/replication.ts";
import type { NamedObject } from "../peering/merge-log.ts";
import type { PgCopy } from "../state/local-pg.ts";
import type { MissingObject } from "../state/missing-set.ts";
import { openReadable, snapshotPiece } from "./push-builder.ts";
import { Arrivals } from "./push-receiver.ts";

export interface RecoveryParts {
  readonly host: PgHost;
  readonly copy: PgCopy;
  readonly writer: CopyWriter;
  readonly interval: Interval;
  readonly locks: ObjectLocks;
  readonly replication: Replication;
  readonly members: readonly PgMember[];
  /** Who else may have objects of the PG, from earlier intervals. */
  readonly others: () => readonly OsdId[];
}

/** Between two attempts at what a copy here was too damaged for, or nobody took. */
const AGAIN_MS = 100;

export type Recovered = "recovered" | "unfound";

export class Recovery {
  /** Objects of which no copy was found that can be read. */
  readonly unfound = new Set<string>();
  readonly #parts: RecoveryParts;
  readonly #arrivals: Arrivals;
  readonly #running = new Map<string, Promise<Recovered>>();

  constructor(parts: RecoveryParts) {
    this.#parts = parts;
    this.#arrivals = new Arrivals(parts.host.store, parts.copy, parts.writer);
    parts.interval.whenOver(() => this.#arrivals.clear());
  }

  /** A write needs the object on every member; a read on as many as a write has to reach at least. */
  isDegraded(object: string): boolean {
    const { copy, members } = this.#parts;
    return copy.missing.has(object) || members.some(({ missing }) => missing.has(object));
  }

  isReadable(object: string): boolean {
    const { copy, members, interval } = this.#parts;
    if (copy.missing.has(object)) return false;
    let holders = 1;
    for (const { isWhole, missing } of members) if (isWhole && !missing.has(object)) holders += 1;
    return holders >= interval.situation.minSize;
  }

  /** Makes the object what the log says on every member. Its lock is held. */
  async recover(object: NamedObject, kind: Background | "client" = "client"): Promise<Recovered> {
    const { object: name } = object;
    await this.#parts.replication.untilSettled(name);
    const outcome = await this.#spread(object, kind);
    if (outcome === "unfound") this.unfound.add(name);
    else this.unfound.delete(name);
    return outcome;
  }

  /** What this OSD has of it turned out to be damaged: it counts as missing from now on. */
  async damaged(object: NamedObject, known?: ObjectVersion): Promise<void> {
    const { copy, host, writer, interval } = this.#parts;
    if (copy.missing.has(object.object)) return;
    // Of what nobody else has either, no copy will be found. A list shows a damaged object in no version.
    const isKnown = known !== undefined && known.number > 0;
    const newest = isKnown ? known : copy.log.newestOf(object.object);
    const need = newest ?? (await this.#versionElsewhere(object)) ?? VERSION_ZERO;
    interval.check();
    host.log.warn(`PG ${copy.name}: ${object.object} is damaged here and is repaired`);
    await writer.write([copy.lost(object, need)]);
  }

  /** There is no such object, though some have it. Nobody can write to it. */
  async removeEverywhere(object: NamedObject): Promise<boolean> {
    const { host, copy, writer, members, interval } = this.#parts;
    await writer.remove([object], copy.found(object.object));
    interval.check();
    const change = { ...removalAt(VERSION_ZERO), isFresh: true };
    const piece = { ...object, change, next: undefined, isPartial: false };
    const about = { sender: host.sender, pg: copy.pg, since: interval.since };
    const push = { type: "push", ...about, at: copy.log.head.number, piece } as const;
    const answers = await Promise.all(
      members.map(({ osd }) => host.ask(interval, osd, push, "pushed")),
    );
    return answers.every((answer) => answer?.message.arrival === "arrived");
  }

  /**
   * A member, or this OSD if none is given, cannot carry out writes because what it has of the object is damaged. Those writes are
   * not committed before it has the whole object, so this waits neither for them nor for the lock: later writes wait until the
   * object is whole everywhere.
   */
  async replace({ object, hash }: NamedObject, member?: PgMember): Promise<void> {
    const { interval, copy } = this.#parts;
    const need = copy.log.newestOf(object);
    // The last of those writes removes it.
    if (need === undefined) return;
    if (member === undefined) await this.damaged({ object, hash }, need);
    else member.missing.set({ object, hash, need, have: undefined, rows: [] });
    const { missing } = member ?? copy;
    while (missing.has(object)) {
      const outcome = await this.#spread({ object, hash }, "client");
      // Who has it may still wait for the last of those writes.
      if (outcome === "unfound") await interval.pause(AGAIN_MS);
    }
  }

  /** An older version than the log speaks of, from who has it. This OSD goes on missing the object, for a write to settle. */
  async getVersion(
    { object, hash, need }: MissingObject,
    { osd, version }: { readonly osd: OsdId; readonly version: ObjectVersion },
  ): Promise<boolean> {
    const { copy, writer, interval } = this.#parts;
    // What it had of it is replaced, and no version to build on any more.
    await writer.write([copy.lost({ object, hash }, need)]);
    interval.check();
    const older = { object, hash, need: version, have: undefined, rows: [] };
    return await this.#getFrom(osd, older, "client");
  }

  /** What another OSD has of it; undefined if nothing. */
  async versionOn(osd: OsdId, { object, hash }: NamedObject): Promise<ObjectVersion | undefined> {
    const { host, copy, interval } = this.#parts;
    const from = positionOf({ hash, name: object });
    const about = { sender: host.sender, pg: copy.pg, since: interval.since };
    const question = { type: "scan", ...about, from, until: successorOf(from) } as const;
    const answer = await host.ask(interval, osd, question, "scanned");
    return answer?.message.objects[0]?.version;
  }

  /** What this OSD misses of a range itself, for a client that waits for it. */
  async recoverOwn(range: PositionRange): Promise<void> {
    for (const missing of this.#parts.copy.missing.within(range)) {
      await this.#recoverLocked(missing, "client");
    }
  }

  /** Whether this OSD or a member misses anything. */
  get isMissed(): boolean {
    const { copy, members } = this.#parts;
    return copy.missing.size > 0 || members.some(({ missing }) => missing.size > 0);
  }

  /**
   * Whether an OSD that misses something is full. What was written while it was away can be more than it has room for; clients still
   * get what they need to free some, and other OSDs what they miss.
   */
  get isTooFull(): boolean {
    const { host, copy, members } = this.#parts;
    if (copy.missing.size > 0 && this.#isFull(host.self)) return true;
    return members.some(({ osd, missing }) => missing.size > 0 && this.#isFull(osd));
  }

  /** All that is missed anywhere, some at a time. Returns when nothing is left but what cannot be found, or has no room. */
  async run(): Promise<void> {
    const { host, interval } = this.#parts;
    const queue = this.#missed();
    // One asks at a time, so that what waits in an OSD is bounded by its PGs.
    let admitted = Promise.resolve();
    const work = async (): Promise<void> => {
      for (let next = queue.next(); !next.done; next = queue.next()) {
        admitted = admitted.then(() => host.admit("recovery", 0, interval.signal));
        await admitted;
        interval.check();
        await this.#recoverLocked(next.value, "recovery");
        interval.check();
      }
    };
    await Promise.all(Array.from({ length: host.settings.recoveriesMax }, work));
  }

  /** What this OSD or a member misses although somebody may have it, and there is room for it. */
  get hasWork(): boolean {
    return [...this.#missed()].some(({ object }) => !this.unfound.has(object));
  }

  /** Gives the object as it is here to a member; its lock is held, or nobody can write to it. */
  async give(member: PgMember, object: NamedObject, kind: Background | "client"): Promise<boolean> {
    const { host, copy, interval } = this.#parts;
    const { store } = host;
    const missing = member.missing.get(object.object);
    let known = missing?.have !== undefined ? { rows: missing.rows } : undefined;
    const key = { pool: copy.pg.pool, hash: object.hash, name: object.object };
    const opened = await openReadable(store, key);
    if (opened === undefined) return false;
    try {
      let cursor: PieceCursor | undefined;
      for (;;) {
        const next = await snapshotPiece(store, opened, cursor, known);
        interval.check();
        if (next === "damaged") return false;
        const { piece, payload } = next;
        if (kind !== "client") host.spent(kind, payload.byteLength);
        const about = { sender: host.sender, pg: copy.pg, since: interval.since };
        const push = { type: "push", ...about, at: copy.log.head.number, piece } as const;
        const answer = await host.ask(interval, member.osd, push, "pushed", payload);
        if (answer === undefined) return false;
        const { arrival } = answer.message;
        host.recovered(arrival === "arrived" ? 1 : 0, payload.byteLength);
        if (arrival === "arrived") break;
        cursor = arrival === "unexpected" ? undefined : piece.next;
        if (arrival === "more") continue;
        // A whole object is refused while the write that made it is on its way there.
        if (known === undefined) await interval.pause(AGAIN_MS);
        known = undefined;
      }
    } finally {
      opened.close();
    }
    member.missing.delete(object.object);
    return true;
  }

  async #recoverLocked(object: NamedObject, kind: Background | "client"): Promise<void> {
    const { locks, interval } = this.#parts;
    await locks.acquire(object.object, true);
    try {
      interval.check();
      await this.recover(object, kind);
    } finally {
      locks.release(object.object);
    }
  }

  /** Gets the object if it is missed here, and gives it to who misses it; once for all who ask meanwhile. */
  #spread(object: NamedObject, kind: Background | "client"): Promise<Recovered> {
    const { object: name } = object;
    const known = this.#running.get(name);
    if (known !== undefined) return known;
    const running = this.#spreadNow(object, kind).finally(() => this.#running.delete(name));
    this.#running.set(name, running);
    return running;
  }

  async #spreadNow(object: NamedObject, kind: Background | "client"): Promise<Recovered> {
    const { copy, interval, members } = this.#parts;
    const { object: name } = object;
    for (;;) {
      const missing = copy.missing.get(name);
      if (missing !== undefined && !(await this.#get(missing, kind))) return "unfound";
      interval.check();
      const hasRoom = (osd: OsdId): boolean => kind !== "recovery" || !this.#isFull(osd);
      const lacking = members.filter(({ osd, missing }) => missing.has(name) && hasRoom(osd));
      const given = await Promise.all(lacking.map((member) => this.give(member, object, kind)));
      interval.check();
      if (given.every((isGiven) => isGiven)) return "recovered";
      // Either this copy cannot be read, or a member is gone and the interval with it.
      await this.damaged(object);
      await interval.pause(AGAIN_MS);
    }
  }

  /** From whoever has it in that version. */
  async #get(missing: MissingObject, kind: Background | "client"): Promise<boolean> {
    const { members, others } = this.#parts;
    const holders = members
      .filter((member) => member.holds(missing) && !member.missing.has(missing.object))
      .map(({ osd }) => osd);
    for (const osd of new Set([...holders, ...others()])) {
      if (await this.#getFrom(osd, missing, kind)) return true;
    }
    return false;
  }

  async #getFrom(
    osd: OsdId,
    { object, hash, need, have, rows }: MissingObject,
    kind: Background | "client",
  ): Promise<boolean> {
    const { host, copy, interval } = this.#parts;
    const about = { sender: host.sender, pg: copy.pg, since: interval.since, object, hash, need };
    let isPartial = have !== undefined;
    let cursor: PieceCursor | undefined;
    for (;;) {
      const known = isPartial ? { have, rows } : { rows: [] };
      const pull = { type: "pull", ...about, ...known, cursor } as const;
      const answer = await host.ask(interval, osd, pull, "pulled");
      const piece = answer?.message.piece;
      if (answer === undefined || piece === undefined) return false;
      const { payload } = answer;
      if (kind !== "client") host.spent(kind, payload.byteLength);
      interval.check();
      const arrival = await this.#arrivals.take({ piece, payload }, need);
      interval.check();
      host.recovered(arrival === "arrived" ? 1 : 0, payload.byteLength);
      if (arrival === "arrived") return true;
      if (arrival === "unexpected") isPartial = false;
      cursor = arrival === "unexpected" ? undefined : piece.next;
    }
  }

  /** The version that the members have; undefined if none has the object. */
  async #versionElsewhere(object: NamedObject): Promise<ObjectVersion | undefined> {
    for (const { osd, isWhole, missing } of this.#parts.members) {
      if (!isWhole || missing.has(object.object)) continue;
      const version = await this.versionOn(osd, object);
      if (version !== undefined) return version;
    }
    return undefined;
  }

  /** A full OSD is given nothing, and gets nothing for others. */
  *#missed(): Generator<NamedObject> {
    const { host, copy, members } = this.#parts;
    for (const { osd, missing } of [{ osd: host.self, missing: copy.missing }, ...members]) {
      for (const object of [...missing]) {
        const isHere = !copy.missing.has(object.object);
        const hasRoom = !this.#isFull(osd) && (isHere || !this.#isFull(host.self));
        if (hasRoom && missing.has(object.object)) yield object;
      }
    }
  }

  #isFull(osd: OsdId): boolean {
    return this.#parts.host.map.osds.get(osd)?.fullness === "full";
  }
}
