/**
 * The primary of a PG, for one interval: it agrees with the others on the log, has them take it over, serves clients, and mends
 * what copies lack until the PG is clean. It is one line of work from the interval's beginning, and its end takes it away.
 */
import { present } from "../../cluster/base/assert.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { membersOf } from "../../cluster/map/pg-interval.ts";
import { pgEntry } from "../../cluster/map/pg-table.ts";
import { compareVersions } from "../../cluster/message/object-version.ts";
import type { PgOrder } from "../../cluster/message/osd-op.ts";
import type { Outgoing } from "../../cluster/net/transport.ts";
import type { OsdMessage, OsdMessageOf } from "../message/peer-messages.ts";
import type { PositionRange } from "../store/position.ts";
import { type Interval, IntervalOver } from "./backend/interval.ts";
import { ObjectLocks } from "./backend/object-locks.ts";
import type { PgHost } from "./backend/pg-host.ts";
import { PgMember } from "./backend/pg-peer.ts";
import type { CopyWriter } from "./backend/pg-writer.ts";
import { Replication } from "./backend/replication.ts";
import { WriteGate } from "./backend/write-gate.ts";
import { type AskedOperation, ClientOperations } from "./client-operations.ts";
import { isWhole, settledActing } from "./peering/authoritative-log.ts";
import type { NamedObject } from "./peering/merge-log.ts";
import { type Agreement, agree, type Trouble } from "./peering/peering.ts";
import { Backfill, hasRoom } from "./recovery/backfill.ts";
import { Recovery } from "./recovery/recovery.ts";
import { giveUpUnfound, type UnfoundParts } from "./recovery/unfound.ts";
import { Scrubbing } from "./scrub/scrub-scheduler.ts";
import type { PgCopy } from "./state/local-pg.ts";
import { NOTHING_BACKFILLED, type PgInfo } from "./state/pg-info.ts";

/** Between two attempts at what could not be done. */
const AGAIN_MS = 1_000;

export interface LeaderOptions {
  readonly host: PgHost;
  readonly copy: PgCopy;
  readonly writer: CopyWriter;
  readonly interval: Interval;
  /** For how long an earlier primary may still read by what this copy granted it. */
  readonly leaseLeftMs: () => number;
}

/** How far it has come. */
export type Phase = "peering" | "activating" | "active" | "peered";

interface Serving {
  readonly members: readonly PgMember[];
  readonly replication: Replication;
  readonly unfoundParts: UnfoundParts;
  readonly recovery: Recovery;
  readonly backfill: Backfill;
  readonly operations: ClientOperations;
  readonly scrubbing: Scrubbing;
}

export class Leader {
  readonly interval: Interval;
  phase: Phase = "peering";
  /** Why it does not go on. */
  trouble: Trouble | undefined;
  isClean = false;
  /** What it mends at the moment. */
  mending: "recovery" | "backfill" | "backfill_wait" | undefined;
  readonly #options: LeaderOptions;
  /** Who said that it has a copy, asked or not. */
  readonly #holders = new Set<OsdId>();
  readonly #locks = new ObjectLocks();
  /** For the PG to become active, or for the interval's end. */
  readonly #waiting = new Waiters();
  #serving: Serving | undefined;
  #others: readonly OsdId[] = [];

  constructor(options: LeaderOptions) {
    this.#options = options;
    this.interval = options.interval;
    this.interval.whenOver(() => this.#waiting.wake());
  }

  noted(holder: OsdId): void {
    this.#holders.add(holder);
  }

  get members(): readonly PgMember[] {
    return this.#serving?.members ?? [];
  }

  /** Whether somebody is to be filled whose disk has no room for that. */
  get isTargetTooFull(): boolean {
    const { map } = this.#options.host;
    return this.members.some(({ osd, isWhole }) => !isWhole && !hasRoom(map, osd));
  }

  /** Whether somebody is to be given what it missed whose disk has no room for that. */
  get isRecoveryTooFull(): boolean {
    return this.#serving?.recovery.isTooFull === true;
  }

  /** Undefined until the log is agreed. */
  get scrubbing(): Scrubbing | undefined {
    return this.#serving?.scrubbing;
  }

  /** Names of objects of which no copy is found that is as the log says. */
  get unfound(): readonly string[] {
    return [...(this.#serving?.recovery.unfound ?? [])];
  }

  get unfoundCount(): number {
    return this.#serving?.recovery.unfound.size ?? 0;
  }

  /** Throws IntervalOver when it is. */
  async run(): Promise<void> {
    const agreement = await agree({ ...this.#options, holders: this.#holders }, (trouble) => {
      this.trouble = trouble;
    });
    this.phase = "activating";
    const members = await this.#activateAll(agreement);
    const serving = this.#serve(members);
    this.#serving = serving;
    await this.#untilLeasesEnd(agreement);
    if (this.interval.hasEnoughMembers) {
      await this.#noteStart(members);
      this.phase = "active";
      this.#waiting.wake();
    } else this.phase = "peered";
    await this.#mend(serving);
  }

  /** Also returns when the signal is aborted. Throws IntervalOver. */
  async untilActive(signal?: AbortSignal): Promise<void> {
    this.interval.check();
    if (this.phase === "active") return;
    await this.#waiting.next(signal);
    this.interval.check();
  }

  /** Waits until the PG is active. Throws IntervalOver: the client asks again, here or elsewhere. */
  async operate(asked: AskedOperation): Promise<Outgoing<OsdMessage>> {
    const serving = this.phase === "active" ? this.#serving : await this.#whenActive();
    return await (serving as Serving).operations.operate(asked);
  }

  /** Objects of a range in the order of their positions. Throws IntervalOver. */
  async list(range: PositionRange, limit: number): Promise<OsdMessageOf<"listed">> {
    const serving = await this.#whenActive();
    return await serving.operations.list(range, limit);
  }

  /** Says what will be done, or was. Throws IntervalOver. */
  async order(order: PgOrder): Promise<string> {
    const serving = await this.#whenActive();
    const { name } = this.#options.copy;
    if (order === "revert-unfound" || order === "delete-unfound") {
      const isBack = order === "revert-unfound";
      const { reverted, deleted } = await giveUpUnfound(serving.unfoundParts, isBack);
      return `PG ${name}: ${reverted} objects went back to an older version, ${deleted} are gone`;
    }
    serving.scrubbing.order({ isDeep: order !== "scrub", forces: order === "repair" });
    return `PG ${name} is scrubbed as soon as it is clean`;
  }

  replicated(from: OsdId, message: OsdMessageOf<"replicated">): void {
    const serving = this.#serving;
    if (serving === undefined) return;
    serving.replication.acked(from, message);
    const member = serving.members.find(({ osd }) => osd === from);
    if (member === undefined) return;
    for (const object of message.lost) {
      if (member.missing.has(object.object)) continue;
      serving.recovery.replace(object, member).catch((error: unknown) => {
        if (!(error instanceof IntervalOver)) this.#options.host.fail(error);
      });
    }
  }

  tick(nowMs: number): void {
    this.#serving?.replication.tick(nowMs);
  }

  async #whenActive(): Promise<Serving> {
    await this.untilActive();
    return present(this.#serving, "what an active PG serves with");
  }

  #serve(members: readonly PgMember[]): Serving {
    const { host, copy, writer, interval } = this.#options;
    const locks = this.#locks;
    const repair = (object: NamedObject): Promise<void> => recovery.replace(object);
    const replication = new Replication(host, copy, interval, members, repair);
    const others = () => this.#possibleHolders();
    const common = { host, copy, writer, interval, locks, replication, members };
    const recovery = new Recovery({ ...common, others });
    const gate = new WriteGate(replication);
    const backfill = new Backfill({ ...common, recovery, gate });
    const operations = new ClientOperations({ ...common, recovery, gate });
    const scrubbing = new Scrubbing({ ...common, recovery, gate });
    return {
      members,
      replication,
      unfoundParts: { ...common, others, recovery, gate },
      recovery,
      backfill,
      operations,
      scrubbing,
    };
  }

  /** Who may have an object that no member has: whoever was heard in peering or was a member since the PG was clean. */
  #possibleHolders(): OsdId[] {
    const { host, copy } = this.#options;
    const before = copy.info.pastIntervals.flatMap(({ acting }) => acting);
    return [...new Set([...this.#others, ...before])].filter(
      (osd) => osd !== host.self && host.map.osds.get(osd)?.up === true,
    );
  }

  async #activateAll({ roster, infos }: Agreement): Promise<PgMember[]> {
    const { host, copy, writer, interval } = this.#options;
    this.#others = [...infos.keys()];
    const { since } = interval;
    if (interval.hasEnoughMembers) {
      await interval.until(writer.write([copy.set({ started: since })]));
    }
    const acting = roster.acting.filter((osd) => osd !== host.self);
    const members = await Promise.all([
      ...acting.map((osd) => this.#activate(osd, undefined)),
      ...roster.targets.map((osd) => this.#activate(osd, this.#borderOf(infos.get(osd)))),
    ]);
    await this.#untilAlive();
    // Without enough members a new PG does not exist yet: the one disk that has it may be lost.
    if (interval.hasEnoughMembers) await this.#untilCreated();
    return members;
  }

  /**
   * From now on nobody is asked who was a member only before, and a copy that knows of this interval has to be found: so never
   * without enough members, when it takes no writes. Nor before the leases have ended that earlier members gave: if this interval
   * ends first, the next primary has to hear of them, too (O2).
   */
  async #noteStart(members: readonly PgMember[]): Promise<void> {
    const { copy, writer, interval } = this.#options;
    const history = { ...copy.info.history, started: interval.since };
    await interval.until(writer.write([copy.set({ history })]));
    this.#tellHistory(members);
  }

  /** From where on a copy has to be compared: one that was being filled when an interval ended goes on there. */
  #borderOf(info: PgInfo | undefined): Uint8Array {
    const { log } = this.#options.copy;
    if (info === undefined || isWhole(info)) return NOTHING_BACKFILLED;
    // Its log can have gone further than this one, and begin there: who had the writes between was given up.
    const shared = log.newestUpTo(info.lastUpdate);
    const isReached = shared !== undefined && compareVersions(shared, info.logTail) >= 0;
    return (isReached ? info.backfilledTo : undefined) ?? NOTHING_BACKFILLED;
  }

  async #activate(osd: OsdId, fillsFrom: Uint8Array | undefined): Promise<PgMember> {
    const { host, copy, interval } = this.#options;
    const member = new PgMember(osd, fillsFrom);
    const about = { sender: host.sender, pg: copy.pg, since: interval.since };
    for (;;) {
      const message = { type: "activate", ...about, info: copy.info, fillsFrom } as const;
      const answer = await host.ask(interval, osd, message, "activated");
      if (answer !== undefined && (await this.#learnMissing(member, answer.message.missingCount))) {
        return member;
      }
      // It is gone, and so the interval will be when the next map comes.
      await interval.pause(AGAIN_MS);
    }
  }

  async #learnMissing(member: PgMember, count: number): Promise<boolean> {
    const { host, copy, interval } = this.#options;
    const about = { sender: host.sender, pg: copy.pg, since: interval.since };
    let after = "";
    while (member.missing.size < count) {
      const question = { type: "askMissing", ...about, after } as const;
      const answer = await host.ask(interval, member.osd, question, "missing");
      if (answer === undefined) return false;
      for (const object of answer.message.objects) member.missing.set(object);
      if (answer.message.isLast) return true;
      after = answer.message.objects.at(-1)?.object ?? after;
    }
    return true;
  }

  /** The map has to say that this primary was alive in the interval before it takes a write in it (past-intervals.ts). */
  async #untilAlive(): Promise<void> {
    const { host, interval } = this.#options;
    const isKnown = (): boolean => (host.map.osds.get(host.self)?.upThru ?? 0) >= interval.since;
    while (!isKnown()) {
      host.askUpThru(interval.since);
      await this.#nextMap();
    }
  }

  /** While the map lists the PG as being created, anybody may begin it anew: nothing is written before that is over (C7). */
  async #untilCreated(): Promise<void> {
    const { host, copy } = this.#options;
    while (pgEntry(host.map.creating, copy.pg) !== undefined) {
      host.tellCreated(copy.pg);
      await this.#nextMap();
    }
  }

  async #untilLeasesEnd({ leasesEndMs }: Agreement): Promise<void> {
    const { host, interval } = this.#options;
    const leftMs = leasesEndMs - host.clock.nowMs();
    if (leftMs > 0) await interval.pause(leftMs);
  }

  async #nextMap(): Promise<void> {
    const { host, interval } = this.#options;
    await interval.until(host.nextMap(AGAIN_MS));
  }

  /** Until every copy is whole and where it belongs, and again when that is no longer so. */
  async #mend(serving: Serving): Promise<void> {
    for (;;) {
      if (await this.#mendOnce(serving)) await this.#finish(serving);
      if (this.isClean) await serving.scrubbing.runDue();
      await this.#nextMap();
    }
  }

  /** Whether nothing is left that can be done with these members. */
  async #mendOnce({ members, recovery, backfill }: Serving): Promise<boolean> {
    const { host, copy } = this.#options;
    const { flags } = host.map;
    // Who has no room for what it missed may be about to leave, and then has to be let go.
    const isMended = (): boolean =>
      !recovery.isMissed || (recovery.isTooFull && recovery.unfound.size === 0);
    if (recovery.isMissed) {
      this.isClean = false;
      if (flags.has("norecover")) return false;
      this.mending = "recovery";
      await recovery.run();
      this.mending = undefined;
      // What nobody has holds up only the end: who serves may be the last to have an older version of it.
      if (recovery.hasWork) return false;
    }
    const targets = members.filter(({ isWhole }) => !isWhole);
    if (targets.length === 0) return isMended();
    // Moving whole copies can wait; making up for one that is gone cannot.
    const isDegraded = 1 + members.length - targets.length < this.interval.situation.size;
    if (flags.has("nobackfill") || (flags.has("norebalance") && !isDegraded)) return false;
    const fitting = targets.filter(({ osd }) => hasRoom(host.map, osd));
    if (fitting.length === 0) return false;
    this.mending = "backfill_wait";
    const osds = fitting.map(({ osd }) => osd);
    const wanted = { kind: "backfill", osds, isUrgent: isDegraded } as const;
    const release = await host.reserve(this.interval, copy.pg, wanted);
    try {
      this.mending = "backfill";
      for (const target of fitting) if (!(await backfill.fill(target))) return false;
      return fitting.length === targets.length && isMended();
    } finally {
      this.mending = undefined;
      release();
    }
  }

  async #finish({ members, recovery }: Serving): Promise<void> {
    const { host, copy, writer, interval } = this.#options;
    const { acting, size } = interval.situation;
    // All of the up set have everything now, or know what they miss, so they can serve.
    const wanted = settledActing(interval.situation);
    if (wanted !== undefined) {
      host.askPgTemp(copy.pg, wanted);
      return;
    }
    if (recovery.isMissed || membersOf(acting).length < size || this.isClean) return;
    this.isClean = true;
    const history = { started: interval.since, clean: interval.since };
    await writer.set({ history, pastIntervals: [] });
    this.#tellHistory(members);
  }

  /** Until they have heard it: who did not would look for copies that nobody needs, and wait for them. */
  #tellHistory(members: readonly PgMember[]): void {
    const { host, copy, interval } = this.#options;
    const about = { sender: host.sender, pg: copy.pg, since: interval.since };
    const news = { type: "history", ...about, history: copy.info.history } as const;
    for (const { osd } of members) {
      host.ask(interval, osd, news, "done").catch((error: unknown) => {
        if (!(error instanceof IntervalOver)) host.fail(error);
      });
    }
  }
}
