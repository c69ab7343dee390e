/**
 * The primary of a PG for one interval.
 *
 * `run` peers, activates the replicas, waits out old read leases (invariant O2), starts serving
 * clients, and then drives recovery, backfill and scrub. It is cancelled when the interval ends.
 * This corresponds to the Primary states of Ceph's PeeringState.
 */
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import { ObjectLocks } from "../../cluster/base/object-locks.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { isMemberOf, membersOf } from "../../cluster/map/pg-interval.ts";
import { pgEntry } from "../../cluster/map/pg-table.ts";
import type { Mark } from "../../cluster/message/object-mark.ts";
import { compareVersions } from "../../cluster/message/object-version.ts";
import type { PgCommand } from "../../cluster/message/osd-op.ts";
import type { OutboundMessage } from "../../cluster/net/transport.ts";
import type { BackgroundKind } from "../scheduler/scheduler.ts";
import type { PositionRange } from "../store/position.ts";
import type { ObjectRef } from "../types/log-entry.ts";
import { WriteBlocker } from "./backend/chunk.ts";
import { type Interval, IntervalEnded } from "./backend/interval.ts";
import type { ClientRequest } from "./backend/pg-backend.ts";
import { requestHeader } from "./backend/pg-context.ts";
import { backfillPriority, kindOfPriority } from "./backend/pg-host.ts";
import { PgPeer } from "./backend/pg-peer.ts";
import { Replication } from "./backend/replication.ts";
import { ClientOperations } from "./client-operations.ts";
import { ErasureBackend } from "./erasure/erasure-backend.ts";
import type { OsdMessage, OsdMessageOf } from "./message/peer-messages.ts";
import { canRecoverFromLog, chooseFinalActing, isComplete } from "./peering/authoritative-log.ts";
import { chooseHandover, needsTemporaryPrimary } from "./peering/full-primary.ts";
import {
  type PeeringBlocker,
  type PeeringContext,
  type PeeringResult,
  runPeering,
  waitForMap,
} from "./peering/peering.ts";
import {
  chooseActingWithoutSurplus,
  createPlaceCheck,
  isRemovableStray,
  type PgPlacement,
} from "./peering/surplus-copies.ts";
import { recountPg } from "./recount.ts";
import { Backfill, hasBackfillSpace } from "./recovery/backfill.ts";
import { listCurrentCopies, mayNeedOldData } from "./recovery/copies.ts";
import { type ActiveContext, Recovery } from "./recovery/recovery.ts";
import { ReplicatedBackend } from "./recovery/replicated-backend.ts";
import { giveUpUnfound, rollBackCreate } from "./recovery/unfound.ts";
import { ScrubScheduler } from "./scrub/scrub-scheduler.ts";
import type { LostLog } from "./state/pg-damage.ts";
import { NOTHING_BACKFILLED, type PgInfo } from "./state/pg-info.ts";

const RETRY_MS = 1_000;

/** A "peered" PG has finished peering but has too few members to serve clients. */
export type Phase = "peering" | "activating" | "active" | "peered";

interface ActiveServices extends ActiveContext {
  readonly backfill: Backfill;
  readonly operations: ClientOperations;
  readonly scrubScheduler: ScrubScheduler;
}

export class Primary {
  readonly interval: Interval;
  phase: Phase = "peering";
  /** Why peering cannot proceed. */
  blocker: PeeringBlocker | undefined;
  /** Empty for a replicated PG, and during peering. */
  fragmentPositions: ReadonlyMap<OsdId, number> = new Map();
  isClean = false;
  recoveryState: "recovery" | "backfill" | "backfill_wait" | undefined;
  readonly #context: PeeringContext;
  /** OSDs that have sent a notify in this interval. */
  readonly #notifiers = new Set<OsdId>();
  readonly #lostLogs = new Map<OsdId, LostLog>();
  readonly #locks = new ObjectLocks();
  /** Woken when the PG becomes active, stops being idle, or the interval ends. */
  readonly #waiting = new Waiters();
  #services: ActiveServices | undefined;
  #probedOsds: readonly OsdId[] = [];

  constructor(context: PeeringContext) {
    assert(
      context.interval.mapping.acting.primary === context.host.self,
      "only the acting primary may run peering",
    );
    this.#context = context;
    this.interval = context.interval;
    this.interval.onEnd(() => this.#waiting.wakeAll());
  }

  handleNotify(from: OsdId): void {
    this.#notifiers.add(from);
  }

  /** Whether an OSD outside the up and acting sets may delete its copy, which `info` describes. */
  mayRemoveStray(osd: OsdId, info: PgInfo): boolean {
    const { mapping } = this.interval;
    if (isMemberOf(mapping, osd)) return false;
    if (this.isClean) return true;
    const services = this.#services;
    if (services === undefined || !this.#mayReleaseCopies(services)) return false;
    return isRemovableStray(this.#placement, {
      osd,
      info,
      isOutdated: !canRecoverFromLog(info, this.#context.local.info),
      intact: listCurrentCopies(services).intact,
      hasMissing: services.recovery.hasMissing,
      isWaitingForSpace: this.isBackfillTooFull,
    });
  }

  /** Whether the PG may give up copies before it is clean (invariant O26). */
  #mayReleaseCopies({ recovery }: ActiveServices): boolean {
    if (this.phase !== "active" || this.interval.hasEnded) return false;
    return !mayNeedOldData(this.#context, recovery.unfound);
  }

  get #placement(): PgPlacement {
    const { host, local } = this.#context;
    return {
      map: host.map,
      pool: local.pg.pool,
      mapping: this.interval.mapping,
      positions: this.fragmentPositions,
    };
  }

  get peers(): readonly PgPeer[] {
    return this.#services?.peers ?? [];
  }

  /** Whether a backfill target is too full to continue. */
  get isBackfillTooFull(): boolean {
    const { host } = this.#context;
    return this.peers.some((peer) => !peer.isComplete && !hasBackfillSpace(host, peer));
  }

  /** Whether an OSD with missing objects is full. */
  get isRecoveryTooFull(): boolean {
    return this.#services?.recovery.isTooFull === true;
  }

  /** Whether the PG is clean and has no background work. An idle PG has no timer of its own. */
  get isIdle(): boolean {
    const { host, local } = this.#context;
    if (!this.isClean || this.#services?.recovery.hasMissing) return false;
    if (pgEntry(host.map.creating, local.pg) !== undefined) return false;
    // A member outside the up set can run short of space at any time (invariant O26).
    const { up, acting } = this.interval.mapping;
    if (membersOf(acting).some((osd) => !up.osds.includes(osd))) return false;
    return !local.info.counts.isEstimate && this.scrubScheduler?.isIdle === true;
  }

  /** Undefined until the replicas have been activated. */
  get scrubScheduler(): ScrubScheduler | undefined {
    return this.#services?.scrubScheduler;
  }

  /** Missing objects whose needed version was not found on any OSD. */
  get unfound(): readonly string[] {
    return [...(this.#services?.recovery.unfound ?? [])];
  }

  /** OSDs that are down and may have the unfound objects. */
  get unqueriedOsds(): readonly OsdId[] {
    return [...(this.#services?.recovery.unqueriedOsds ?? [])];
  }

  /** Excludes interrupted creates, which no client relies on. */
  get unfoundCount(): number {
    return this.unfound.filter((name) => !this.#services?.backend.findInterruptedCreate(name))
      .length;
  }

  /** The running OSDs whose lost logs block peering. Empty while it also waits for a down OSD. */
  get blockingLostLogs(): readonly OsdId[] {
    const { osds } = this.#context.host.map;
    const blockedBy = this.blocker?.type === "down" ? [...this.blocker.blockedBy] : [];
    return blockedBy.every((osd) => this.#lostLogs.has(osd) && osds.get(osd)?.up) ? blockedBy : [];
  }

  /** Lets peering continue without `blockingLostLogs`. Returns a message for the operator. */
  async acceptLostLogs(): Promise<string> {
    const { host, local, writer, interval } = this.#context;
    const request = { type: "acceptLostLog", ...requestHeader(this.#context) } as const;
    for (const osd of this.blockingLostLogs) {
      interval.throwIfEnded();
      if (osd === host.self) await writer.write([local.acceptLostLog()]);
      else await host.call(interval, osd, request, "done");
    }
    return `PG ${local.name} will continue with the best remaining copy`;
  }

  /** Runs until the interval ends, then throws IntervalEnded. */
  async run(): Promise<void> {
    const peering = await runPeering(
      { ...this.#context, extraOsds: this.#notifiers, lostLogs: this.#lostLogs },
      (blocker) => {
        this.blocker = blocker;
      },
    );
    this.phase = "activating";
    this.fragmentPositions = peering.positions;
    const peers = await this.#activateAll(peering);
    const services = this.#createServices(peers);
    this.#services = services;
    await services.scrubScheduler.adoptErrors();
    await this.#untilLeasesEnd(peering);
    if (this.interval.canActivate) {
      await this.#recordActivation(peers);
      this.phase = "active";
      this.#waiting.wakeAll();
    } else this.phase = "peered";
    await this.#runRecoveryLoop(services);
  }

  /** Waits until the PG is active or `signal` is aborted. Throws IntervalEnded. */
  async untilActive(signal?: AbortSignal): Promise<void> {
    this.interval.throwIfEnded();
    if (this.phase === "active") return;
    await this.#waiting.wait(signal);
    this.interval.throwIfEnded();
  }

  /**
   * Executes a client operation once the PG is active. Throws IntervalEnded; the client then
   * retries.
   */
  operate(request: ClientRequest): Promise<OutboundMessage<OsdMessage>> {
    const services = this.phase === "active" ? this.#services : undefined;
    if (services !== undefined) return services.operations.operate(request);
    return this.#whenActive().then(({ operations }) => operations.operate(request));
  }

  /** Lists the objects of a range in position order. Throws IntervalEnded. */
  async list(
    range: PositionRange,
    limit: number,
    mark?: Mark,
  ): Promise<OsdMessageOf<"objectList">> {
    const services = await this.#whenActive();
    if (mark !== undefined) return await services.operations.listMarked(range, limit, mark);
    return await services.operations.list(range, limit);
  }

  /**
   * Executes an operator command and returns a message for the operator. Throws IntervalEnded or
   * NoRoomToRevert.
   */
  async runCommand(command: PgCommand): Promise<string> {
    const services = await this.#whenActive();
    const { name } = this.#context.local;
    if (command === "revert-unfound" || command === "delete-unfound") {
      const shouldRevert = command === "revert-unfound";
      await services.scrubScheduler.markCorruptUnfound();
      return await giveUpUnfound(services, shouldRevert);
    }
    services.scrubScheduler.request({
      isDeep: command !== "scrub",
      breaksTies: command === "repair",
      isReportOnly: command === "deep-scrub-no-repair",
    });
    this.#waiting.wakeAll();
    return `PG ${name} will be scrubbed as soon as it is clean`;
  }

  handleAck(from: OsdId, message: OsdMessageOf<"replicated">): void {
    const services = this.#services;
    if (services === undefined) return;
    const { replication, recovery, peers } = services;
    // Writes commit in log order, so waiting for an unfound object would block the whole PG. Its
    // writes commit as log entries only, and are not reported as successful (invariant O8).
    const awaitsRepair = message.corrupt.some(
      ({ object }) => replication.hasUncommittedWrite(object) && !recovery.unfound.has(object),
    );
    const { loggedUpTo, hasGap } = message;
    const appliedUpTo = awaitsRepair ? message.appliedUpTo : loggedUpTo;
    replication.handleAck(from, { appliedUpTo, loggedUpTo, hasGap });
    const peer = peers.find(({ osd }) => osd === from);
    if (peer === undefined) return;
    for (const object of message.corrupt) {
      if (peer.missing.has(object.object)) continue;
      this.#detach(recovery.repair(object, peer));
    }
  }

  tick(nowMs: number): void {
    this.#services?.replication.tick(nowMs);
    this.#services?.scrubScheduler.tick(nowMs);
    if (this.phase === "active" && !this.isIdle) this.#waiting.wakeAll();
  }

  async #whenActive(): Promise<ActiveServices> {
    await this.untilActive();
    assert(this.phase === "active", "a PG must be active to serve requests");
    return assertDefined(this.#services, "the services of an active PG");
  }

  #createServices(peers: readonly PgPeer[]): ActiveServices {
    const { host, local, writer, interval } = this.#context;
    const locks = this.#locks;
    const repair = (object: ObjectRef): Promise<void> => recovery.repair(object);
    const replication = new Replication(host, local, interval, peers, repair);
    const mightHaveUnfound = () => this.#mightHaveUnfound();
    const common = { host, local, writer, interval, locks, replication, peers, mightHaveUnfound };
    const profile = interval.mapping.erasure;
    const fragmentPositionOf = (osd: OsdId) =>
      assertDefined(this.fragmentPositions.get(osd), "a member's position");
    const rollBack = (object: ObjectRef): void => this.#detach(rollBackCreate(context, object));
    const recovery = new Recovery(common, (owner) =>
      profile === undefined
        ? new ReplicatedBackend(common, owner)
        : new ErasureBackend({ ...common, profile, fragmentPositionOf, rollBack }, owner),
    );
    const { backend } = recovery;
    const context = { ...common, backend, recovery, writeBlocker: new WriteBlocker(replication) };
    return {
      ...context,
      backfill: new Backfill(context),
      operations: new ClientOperations(context),
      scrubScheduler: new ScrubScheduler(context),
    };
  }

  /**
   * OSDs that may have an unfound object: those probed in peering, members of past intervals, and
   * strays that have returned since.
   */
  #mightHaveUnfound(): OsdId[] {
    const { host, local } = this.#context;
    const pastMembers = local.info.pastIntervals.flatMap(({ acting }) => acting);
    return [...new Set([...this.#probedOsds, ...pastMembers, ...this.#notifiers])].filter(
      (osd) => osd !== host.self && host.map.osds.get(osd)?.up === true,
    );
  }

  async #activateAll(peering: PeeringResult): Promise<PgPeer[]> {
    const { choice, infos, displaced } = peering;
    const { host, local, writer, interval } = this.#context;
    assert(
      !choice.backfillTargets.includes(host.self),
      "the primary must not be a backfill target",
    );
    this.#probedOsds = [...infos.keys()];
    const { since } = interval;
    const fragmentPosition = this.fragmentPositions.get(host.self);
    if (fragmentPosition !== local.info.fragmentPosition)
      await interval.waitFor(writer.updateInfo({ fragmentPosition }));
    if (interval.canActivate) {
      await interval.waitFor(writer.write([local.updateInfo({ lastIntervalStarted: since })]));
    }
    const acting = choice.acting.filter((osd) => osd !== host.self);
    const activateTarget = (osd: OsdId) =>
      this.#activate(osd, this.#findBackfillStart(infos.get(osd)));
    const peers = await Promise.all([
      ...acting.map((osd) => this.#activate(osd, undefined)),
      ...choice.backfillTargets.filter((osd) => !displaced.has(osd)).map(activateTarget),
    ]);
    await this.#untilUpThru();
    // A new PG that cannot activate is not reported as created, because it may exist on only one
    // disk, which could be lost.
    if (interval.canActivate) await this.#untilCreated();
    const reassigned = choice.backfillTargets.filter((osd) => displaced.has(osd));
    if (reassigned.length === 0) return peers;
    // Backfill discards their logs, which peering may need until this interval has started (E3).
    await this.#untilLeasesEnd(peering);
    if (interval.canActivate) await this.#recordActivation(peers);
    return [...peers, ...(await Promise.all(reassigned.map(activateTarget)))];
  }

  /**
   * Advances `history.lastIntervalStarted`. Later peering then ignores earlier intervals and
   * requires an OSD that activated in this one.
   *
   * This must not happen with too few members, or before earlier read leases have expired: if the
   * interval ends first, the next primary still needs to learn of those leases (invariant O2).
   */
  async #recordActivation(peers: readonly PgPeer[]): Promise<void> {
    const { local, writer, interval } = this.#context;
    assert(
      interval.hasEnded || local.info.lastIntervalStarted === interval.since,
      "the primary must activate before the history records it",
    );
    const history = { ...local.info.history, lastIntervalStarted: interval.since };
    await interval.waitFor(writer.write([local.updateInfo({ history })]));
    this.#shareHistory(peers);
  }

  /** Returns where to start backfill. An interrupted backfill resumes if the logs still overlap. */
  #findBackfillStart(info: PgInfo | undefined): Uint8Array {
    const { log } = this.#context.local;
    if (info === undefined || isComplete(info)) return NOTHING_BACKFILLED;
    // The target's log tail can be newer than the local log head if the OSDs that held the
    // intervening writes were lost.
    const shared = log.latestAtOrBefore(info.lastUpdate);
    const logsOverlap = shared !== undefined && compareVersions(shared, info.logTail) >= 0;
    return (logsOverlap ? info.lastBackfill : undefined) ?? NOTHING_BACKFILLED;
  }

  async #activate(osd: OsdId, backfillFrom: Uint8Array | undefined): Promise<PgPeer> {
    const { host, local, interval } = this.#context;
    const peer = new PgPeer(osd, backfillFrom);
    const header = {
      ...requestHeader(this.#context),
      fragmentPosition: this.fragmentPositions.get(osd),
    };
    for (;;) {
      const message = { type: "activate", ...header, info: local.info, backfillFrom } as const;
      const response = await host.call(interval, osd, message, "activated");
      peer.damage = response?.message.damage ?? peer.damage;
      const missingCount = response?.message.missingCount;
      if (missingCount !== undefined && (await this.#fetchMissing(peer, missingCount))) return peer;
      // The peer is down, so a new map is about to end the interval.
      await interval.sleep(RETRY_MS);
    }
  }

  async #fetchMissing(peer: PgPeer, count: number): Promise<boolean> {
    const { host, interval } = this.#context;
    const header = requestHeader(this.#context);
    let after = "";
    while (peer.missing.size < count) {
      const request = { type: "queryMissing", ...header, after } as const;
      const response = await host.call(interval, peer.osd, request, "missing");
      if (response === undefined) return false;
      for (const object of response.message.objects) peer.missing.set(object);
      if (response.message.isLast) return true;
      after = response.message.objects.at(-1)?.object ?? after;
    }
    return true;
  }

  /** Waits for the map to record up_thru, which must precede any write (see past-intervals.ts). */
  async #untilUpThru(): Promise<void> {
    const { host, interval } = this.#context;
    const isRecorded = (): boolean => (host.map.osds.get(host.self)?.upThru ?? 0) >= interval.since;
    while (!isRecorded()) {
      host.requestUpThru(interval.since);
      await waitForMap(this.#context);
    }
  }

  /**
   * Waits until the map no longer lists the PG as creating. Until then no write is accepted,
   * because another primary could still create the PG empty (invariant O29).
   */
  async #untilCreated(): Promise<void> {
    const { host, local } = this.#context;
    while (pgEntry(host.map.creating, local.pg) !== undefined) {
      host.reportCreated(local.pg);
      await waitForMap(this.#context);
    }
  }

  async #untilLeasesEnd({ leasesExpireAtMs }: PeeringResult): Promise<void> {
    const { host, interval } = this.#context;
    const remainingMs = leasesExpireAtMs - host.clock.nowMs();
    if (remainingMs > 0) await interval.sleep(remainingMs);
  }

  /**
   * Recovers and backfills until the PG is clean, then runs due scrubs. Repeats until the interval
   * ends.
   */
  async #runRecoveryLoop(services: ActiveServices): Promise<void> {
    const { host, local, interval } = this.#context;
    for (;;) {
      // `kelp pg recreate` can arrive just after a surviving copy has activated the PG.
      if (interval.canActivate && pgEntry(host.map.creating, local.pg) !== undefined)
        host.reportCreated(local.pg);
      const isRecovered = await this.#recoverOnce(services);
      const pgTemp = this.#chooseActingWithoutSurplus(services) ?? chooseHandover(services);
      if (pgTemp !== undefined) host.requestPgTemp(local.pg, pgTemp);
      else if (isRecovered && !needsTemporaryPrimary(services))
        await this.#finishRecovery(services);
      if (this.#context.local.info.counts.isEstimate) await recountPg(services);
      if (this.#canScrub(services)) await services.scrubScheduler.runDue();
      await (this.isIdle ? interval.waitFor(this.#waiting.wait()) : waitForMap(this.#context));
    }
  }

  /** Returns the pg_temp that takes the PG's surplus copies off full OSDs, if it has any. */
  #chooseActingWithoutSurplus(services: ActiveServices): readonly OsdId[] | undefined {
    if (!this.#mayReleaseCopies(services)) return undefined;
    const completePeers = services.peers.filter((peer) => peer.isComplete);
    return chooseActingWithoutSurplus(this.#placement, {
      complete: [this.#context.host.self, ...completePeers.map(({ osd }) => osd)],
      intact: listCurrentCopies(services).intact,
    });
  }

  /** Unfound objects keep a PG unclean indefinitely, but its other objects still need scrubbing. */
  #canScrub({ peers, recovery }: ActiveServices): boolean {
    if (this.isClean) return true;
    const hasAllCopies =
      peers.length + 1 >= this.interval.mapping.size && peers.every((peer) => peer.isComplete);
    return hasAllCopies && recovery.unfound.size > 0 && !recovery.hasWork;
  }

  /**
   * Runs one round of recovery and backfill. Returns true if no work remains for this acting set.
   */
  async #recoverOnce(services: ActiveServices): Promise<boolean> {
    const { peers, backend, recovery, backfill } = services;
    const { host, local } = this.#context;
    const { flags } = host.map;
    // A full OSD with missing objects must not block the pg_temp change that moves the PG off it.
    const isRecovered = (): boolean =>
      backend.allowsOverwrites
        ? !recovery.hasMissing || (recovery.isTooFull && recovery.unfound.size === 0)
        : !recovery.hasWork;
    if (recovery.hasMissing) {
      this.isClean = false;
      if (flags.has("norecover")) return false;
      this.recoveryState = "recovery";
      await recovery.prepareFullMembers();
      await recovery.run(this.#classifyRecovery(peers));
      this.recoveryState = undefined;
      // Unfound objects do not block backfill. In a replicated PG they prevent a change of acting
      // set, because a current member may hold the last copy of an older version.
      if (recovery.hasWork) return false;
    }
    const targets = peers.filter((peer) => !peer.isComplete);
    if (targets.length === 0) return isRecovered();
    assert(!this.isClean, "a clean PG must have no backfill targets");
    // Clients are waiting for the handover, and backfill may take hours. The caller decides again
    // when the round ends, because this OSD can also fill up during the backfill.
    if (chooseHandover(services) !== undefined) return false;
    const priority = backfillPriority(this.interval.mapping, this.#countCompleteCopies(peers));
    // norebalance defers backfill only if the PG is not degraded.
    if (flags.has("nobackfill") || (flags.has("norebalance") && priority === 0)) return false;
    await backfill.checkSpace(targets.filter(({ isTooFull }) => isTooFull));
    for (const target of targets)
      if (!hasBackfillSpace(host, target)) await recovery.staleObjects.discardOnTarget(target);
    const targetsWithSpace = targets.filter((peer) => hasBackfillSpace(host, peer));
    if (targetsWithSpace.length === 0 || recovery.isAtUnfoundLimit) return false;
    this.recoveryState = "backfill_wait";
    const osds = targetsWithSpace.map(({ osd }) => osd);
    // A full target must not hold up the others, one of which may be a new disk.
    const shouldRetry = () => backfill.checkSpace(targetsWithSpace);
    const reservation = { kind: "backfill", osds, shouldRetry, priority: () => priority } as const;
    const release = await host.reserve(this.interval, local.pg, reservation);
    try {
      if (release === undefined) return false;
      this.recoveryState = "backfill";
      const kind = kindOfPriority(priority);
      const urgent = targetsWithSpace.filter(({ osd }) => this.#fillsVacancy(osd));
      const others = targetsWithSpace.filter((target) => !urgent.includes(target));
      for (const target of urgent) {
        if (!(await backfill.run(target, kind))) return false;
        if (this.interval.hasMinSize || peers.every((peer) => peer.isComplete)) continue;
        // Add this target now so that writes can resume. The remaining targets may take hours.
        const acting = new Set([host.self, ...membersOf(this.interval.mapping.acting), target.osd]);
        host.requestPgTemp(local.pg, [...acting]);
      }
      for (const target of others) if (!(await backfill.run(target, kind))) return false;
      return targetsWithSpace.length === targets.length && isRecovered();
    } finally {
      this.recoveryState = undefined;
      release?.();
    }
  }

  /** Assumes the worst case, in which one object is absent from every member that lacks any. */
  #classifyRecovery(peers: readonly PgPeer[]): BackgroundKind {
    const current = peers.filter(({ missing }) => missing.size === 0);
    const count = this.#countCompleteCopies(current) - Number(this.#context.local.missing.size > 0);
    return kindOfPriority(backfillPriority(this.interval.mapping, count));
  }

  /** Copies with the same fragment position count once. */
  #countCompleteCopies(peers: readonly PgPeer[]): number {
    const complete = peers.filter((peer) => peer.isComplete).map(({ osd }) => osd);
    const osds = [this.#context.host.self, ...complete];
    return new Set(osds.map((osd) => this.fragmentPositions.get(osd) ?? osd)).size;
  }

  /** Whether a backfill target has a fragment position that the acting set lacks. */
  #fillsVacancy(target: OsdId): boolean {
    const position = this.fragmentPositions.get(target);
    return membersOf(this.interval.mapping.acting).every(
      (osd) => this.fragmentPositions.get(osd) !== position,
    );
  }

  async #finishRecovery({ peers, recovery }: ActiveServices): Promise<void> {
    const { host, local, writer, interval } = this.#context;
    const { acting, size } = interval.mapping;
    // Every member of the up set is now complete, so it can become the acting set.
    const hasPlace = createPlaceCheck(this.#placement);
    const pgTemp = chooseFinalActing(interval.mapping, this.fragmentPositions, hasPlace);
    if (pgTemp !== undefined) {
      host.requestPgTemp(local.pg, pgTemp);
      return;
    }
    if (recovery.hasMissing || membersOf(acting).length < size || this.isClean) return;
    assert(
      peers.every((peer) => peer.isComplete),
      "backfill must finish before a PG becomes clean",
    );
    this.isClean = true;
    host.reportClean();
    const history = { lastIntervalStarted: interval.since, lastIntervalClean: interval.since };
    await writer.updateInfo({ history, pastIntervals: [] });
    this.#shareHistory(peers);
  }

  /**
   * Sends the history to each peer, with retries. A peer that became primary with a stale history
   * could wait for OSDs that are no longer needed.
   */
  #shareHistory(peers: readonly PgPeer[]): void {
    const { host, local, interval } = this.#context;
    const header = requestHeader(this.#context);
    const update = { type: "history", ...header, history: local.info.history } as const;
    for (const { osd } of peers) this.#detach(host.call(interval, osd, update, "done"));
  }

  #detach(work: Promise<unknown>): void {
    work.catch((error: unknown) => {
      if (!(error instanceof IntervalEnded)) this.#context.host.fail(error);
    });
  }
}
