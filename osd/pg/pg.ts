/**
 * A PG on this OSD: its copy, and the part that the OSD has in it now, as leader, follower or mere holder. With every epoch it
 * looks whether its interval goes on; what belongs to one that is over is dropped here (O5).
 */
import { type Epoch, epoch, type OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import {
  isSameSituation,
  membersOf,
  type PgSituation,
  situationOf,
} from "../../cluster/map/pg-interval.ts";
import { VERSION_ZERO } from "../../cluster/message/object-version.ts";
import type { Outgoing } from "../../cluster/net/transport.ts";
import type { OsdMessage } from "../message/peer-messages.ts";
import { Interval, IntervalOver } from "./backend/interval.ts";
import type { PgHost } from "./backend/pg-host.ts";
import { CopyWriter } from "./backend/pg-writer.ts";
import {
  answerLog,
  answerMissing,
  answerPull,
  type CopyParts,
  scan,
} from "./peering/peer-queries.ts";
import { Leader } from "./primary.ts";
import { removePg } from "./removal.ts";
import { Follower } from "./replica.ts";
import { scrubRange } from "./scrub/scrub.ts";
import type { PgCopy } from "./state/local-pg.ts";
import { withInterval, writtenInterval } from "./state/past-intervals.ts";
import { NOTHING_BACKFILLED } from "./state/pg-info.ts";

/** Members are asked by their primary; whoever is not has to say that it is there. */
const INTRODUCE_MS = 1_000;
const STRAY_MS = 5_000;

type Answer = Outgoing<OsdMessage>;

export class Pg {
  readonly copy: PgCopy;
  leader: Leader | undefined;
  follower: Follower | undefined;
  readonly #host: PgHost;
  readonly #writer: CopyWriter;
  #situation: PgSituation | undefined;
  #interval: Interval | undefined;
  /** Until then a primary before the present one may read by what this OSD granted it (O2). */
  #leaseEndMs: number;

  constructor(
    host: PgHost,
    copy: PgCopy,
    known: { readonly situation: PgSituation | undefined; readonly leaseEndMs: number },
  ) {
    this.#host = host;
    this.copy = copy;
    this.#writer = new CopyWriter(host.store, copy, host.fail);
    this.#situation = known.situation;
    this.#leaseEndMs = known.leaseEndMs;
  }

  get situation(): PgSituation | undefined {
    return this.#situation;
  }

  /** Otherwise somebody has to say when the present one began. */
  get knowsInterval(): boolean {
    return this.copy.since !== UNKNOWN;
  }

  /**
   * The next epoch. Undefined if the interval goes on; else it has ended, and the promise resolves when that is written down. An
   * epoch that was followed before the OSD stopped may come again.
   */
  follow(before: OsdMap, map: OsdMap): Promise<void> | undefined {
    const situation = situationOf(map, this.copy.pg);
    if (isSameSituation(this.#situation, situation)) return undefined;
    const old = this.#situation;
    this.#situation = situation;
    this.rest();
    const { since } = this.copy;
    if (since === UNKNOWN || since >= map.epoch) return Promise.resolve();
    const { pastIntervals, history, pgNum } = this.copy.info;
    const written = old && writtenInterval(before, old, since);
    const primary = old?.acting.primary;
    if (primary !== undefined && primary !== this.#host.self) {
      this.#leaseEndMs = Math.max(this.#leaseEndMs, this.#host.grantedUntilMs(primary));
    }
    const row = this.copy.set({
      since: map.epoch,
      pgNum: (situation ?? old)?.pgNum ?? pgNum,
      ...(written && { pastIntervals: withInterval(pastIntervals, history, written, before) }),
    });
    return this.#writer.write([row]);
  }

  /** Takes the part that the map gives this OSD, unless it has it already: an interval begins once. */
  begin(): void {
    const { since } = this.copy;
    if (this.#interval?.since === since) return;
    this.rest();
    const situation = this.#situation;
    const isMember = situation !== undefined && isMemberOf(situation, this.#host.self);
    if (since === UNKNOWN && isMember) return;
    const { pgNum } = this.copy.info;
    const interval = new Interval(since, situation ?? { ...NOWHERE, pgNum }, this.#host.clock);
    this.#interval = interval;
    const { primary } = interval.situation.acting;
    const isOfNoUse = situation === undefined || since === UNKNOWN;
    if (isOfNoUse) this.#run(interval, () => this.#remove(interval));
    else if (primary === this.#host.self) this.#lead(interval);
    else if (primary !== undefined) this.#follow(interval, primary);
  }

  /** No part in anything until it begins again. */
  rest(): void {
    this.#interval?.end();
    this.#interval = undefined;
    this.leader = undefined;
    this.follower = undefined;
  }

  /** What happened to the PG meanwhile is not to be had any more, and it went on without this copy. */
  becomeOutdated(map: OsdMap): Promise<void> {
    this.rest();
    const situation = situationOf(map, this.copy.pg);
    const pgNum = (situation ?? this.#situation)?.pgNum ?? this.copy.info.pgNum;
    this.#situation = situation;
    const rows = this.copy.reset(NOTHING);
    const unknown = this.copy.set({ since: UNKNOWN, pastIntervals: [], pgNum });
    return this.#writer.write([...rows, unknown]);
  }

  /** Makes a copy last that was just made. */
  save(): Promise<void> {
    return this.#writer.write([this.copy.infoRow()]);
  }

  /** Whether a message is of the present interval, and this OSD has a part in it. */
  isCurrent(since: Epoch): boolean {
    return this.#interval !== undefined && this.copy.since === since;
  }

  async answer(from: OsdId, message: OsdMessage, payload: Uint8Array): Promise<Answer> {
    const { store } = this.#host;
    const parts: CopyParts = { store, copy: this.copy, writer: this.#writer };
    switch (message.type) {
      case "askInfo":
        await this.#writer.settled();
        return {
          message: { type: "info", info: this.copy.info, leaseLeftMs: this.#leaseLeftMs() },
        };
      case "askLog":
        return { message: await answerLog(parts, message) };
      case "askMissing":
        return { message: answerMissing(parts, message) };
      case "pull": {
        const piece = await answerPull(parts, message);
        return {
          message: { type: "pulled", piece: piece?.piece },
          ...(piece !== undefined && { payload: piece.payload }),
        };
      }
      case "scan": {
        await this.#writer.settled();
        return { message: { type: "scanned", ...(await scan(parts, message)) } };
      }
      case "scrub": {
        await this.#writer.settled();
        const { from: start, until, isDeep } = message;
        const objects = await scrubRange(this.#host, this.copy, { from: start, until }, isDeep);
        return { message: { type: "scrubbed", objects } };
      }
      case "notify":
        this.leader?.noted(from);
        return { message: { type: "noted", isToRemove: this.#isStray(from) } };
      default:
        return await this.#answerLeader(from, message, payload);
    }
  }

  receive(from: OsdId, message: OsdMessage, payload: Uint8Array): void {
    if (message.type === "replicated") this.leader?.replicated(from, message);
    if (from !== this.#situation?.acting.primary) return;
    if (message.type === "replicate") this.follower?.replicate(message, payload);
  }

  tick(nowMs: number): void {
    this.leader?.tick(nowMs);
  }

  /** What only the primary may ask for. */
  async #answerLeader(from: OsdId, message: OsdMessage, payload: Uint8Array): Promise<Answer> {
    const { follower } = this;
    try {
      if (follower !== undefined && from === this.#situation?.acting.primary) {
        if (message.type === "activate") return { message: await follower.activate(message) };
        if (message.type === "push") return { message: await follower.push(message, payload) };
        if (message.type === "filled") return { message: await follower.fill(message) };
        if (message.type === "history") return { message: await follower.learn(message) };
      }
    } catch (error) {
      if (!(error instanceof IntervalOver)) throw error;
    }
    return { message: { type: "over", epoch: this.#host.map.epoch } };
  }

  #leaseLeftMs(): number {
    return Math.max(0, this.#leaseEndMs - this.#host.clock.nowMs());
  }

  #isStray(osd: OsdId): boolean {
    if (this.leader?.isClean !== true) return false;
    return !isMemberOf(this.leader.interval.situation, osd);
  }

  #lead(interval: Interval): void {
    const leader = new Leader({
      host: this.#host,
      copy: this.copy,
      writer: this.#writer,
      interval,
      leaseLeftMs: () => this.#leaseLeftMs(),
    });
    this.leader = leader;
    this.#run(interval, () => leader.run());
  }

  #follow(interval: Interval, primary: OsdId): void {
    const parts = { host: this.#host, copy: this.copy, writer: this.#writer };
    this.follower = new Follower({ ...parts, interval, primary });
    this.#run(interval, () => this.#introduce(interval, primary));
  }

  /** A primary that is new to the PG learns of it from those who have it; strays hear when nobody needs them any more. */
  async #introduce(interval: Interval, primary: OsdId): Promise<void> {
    const isMember = isMemberOf(interval.situation, this.#host.self);
    for (;;) {
      if (isMember && this.follower?.isKnown) return;
      await this.#writer.settled();
      interval.check();
      const about = { sender: this.#host.sender, pg: this.copy.pg, since: interval.since };
      const notify = { type: "notify", ...about, info: this.copy.info } as const;
      const answer = await this.#host.ask(interval, primary, notify, "noted");
      if (answer?.message.isToRemove) return await this.#remove(interval);
      await interval.pause(isMember ? INTRODUCE_MS : STRAY_MS);
    }
  }

  /** Nothing of it counts from its first moment on, so that a half of it is never taken for a whole (O6). */
  async #remove(interval: Interval): Promise<void> {
    interval.check();
    await this.#writer.write(this.copy.reset(NOTHING));
    interval.check();
    await removePg(this.#host, { copy: this.copy, writer: this.#writer, interval });
    // Else it was written down again how its interval ended, and a start would find a copy that has not seen what came after.
    interval.check();
    this.#host.forget(this.copy.pg);
  }

  #run(interval: Interval, work: () => Promise<void>): void {
    work().catch((error: unknown) => {
      if (!(error instanceof IntervalOver) || !interval.isOver) this.#host.fail(error);
    });
  }
}

function isMemberOf({ up, acting }: PgSituation, osd: OsdId): boolean {
  return membersOf(up).includes(osd) || membersOf(acting).includes(osd);
}

/** What a copy has that counts for nothing. */
const NOTHING = {
  version: VERSION_ZERO,
  backfilledTo: NOTHING_BACKFILLED,
  counts: { objects: 0, bytes: 0 },
};
/** The present interval began in an epoch that is not to be had; whoever knows will say. */
const UNKNOWN = epoch(0);

/** Of a PG whose pool is gone. */
const NOWHERE: Omit<PgSituation, "pgNum"> = {
  up: { osds: [], primary: undefined },
  acting: { osds: [], primary: undefined },
  size: 0,
  minSize: 0,
  upFrom: [],
};
