/**
 * A replica or backfill target of a PG for one interval.
 *
 * It merges the primary's log on activation, then applies replicated writes in log order and
 * accepts pushes. It acknowledges only durable state. This corresponds to Ceph's ReplicaActive
 * state.
 */

import { assert, assertDefined } from "../../cluster/base/assert.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { isSameVersion, VERSION_ZERO } from "../../cluster/message/object-version.ts";
import { recyclePayload } from "../../cluster/wire/payload-pool.ts";
import type { OpenObject } from "../store/object-store.ts";
import type { LogEntry, ObjectRef } from "../types/log-entry.ts";
import { type Interval, IntervalEnded } from "./backend/interval.ts";
import { type PgContext, recordDamage, requestHeader } from "./backend/pg-context.ts";
import type { PgHost } from "./backend/pg-host.ts";
import type { PgWriter } from "./backend/pg-writer.ts";
import type { OsdMessage, OsdMessageOf } from "./message/peer-messages.ts";
import { fetchLog, mergeFetchedLog } from "./peering/peering.ts";
import { PushReceiver, type PushResult } from "./recovery/push-receiver.ts";
import { removeStaleObjects } from "./recovery/stale-objects.ts";
import type { LocalPg } from "./state/local-pg.ts";
import { isUnverified, mayHaveLostObjects } from "./state/pg-damage.ts";
import { mergeHistory, NOTHING_BACKFILLED } from "./state/pg-info.ts";

/** Delay between requests for a deep scrub. */
const SCRUB_REQUEST_MS = 1_000;

export class Replica {
  readonly #host: PgHost;
  readonly #local: LocalPg;
  readonly #writer: PgWriter;
  readonly #interval: Interval;
  readonly #primary: OsdId;
  readonly #receiver: PushReceiver;
  #activation: Promise<void> | undefined;
  #isActive = false;
  /** Highest PG log sequence number that is durable on this replica. */
  #durableNumber = 0;
  #isAckScheduled = false;
  /**
   * Objects found corrupt, each with the number of the first write that could not be applied to it.
   */
  readonly #corrupt = new Map<string, ObjectRef & { readonly number: number }>();
  /** A write arrived out of sequence. This triggers one immediate ack per gap. */
  #hasGap = false;
  #nextScrubRequestAtMs = 0;
  #scrubStatusSequence = 0;
  #discardSequence = 0;

  constructor({ host, local, writer, interval }: PgContext, primary: OsdId) {
    assert(primary !== host.self, "an OSD must not be its own replica");
    this.#host = host;
    this.#local = local;
    this.#writer = writer;
    this.#interval = interval;
    this.#primary = primary;
    this.#receiver = new PushReceiver(host, local, writer);
    interval.onEnd(() => this.#receiver.clear());
  }

  get #context(): PgContext {
    return { host: this.#host, local: this.#local, writer: this.#writer, interval: this.#interval };
  }

  /** Whether the primary has sent an activate request in this interval. */
  get hasReceivedActivate(): boolean {
    return this.#activation !== undefined;
  }

  /** Whether the PG info has been updated from the primary's in this interval. */
  get isActive(): boolean {
    return this.#isActive;
  }

  /** Whether peering has confirmed this OSD's copy, and no damage awaits a scrub (invariant O20). */
  isReadable(object: ObjectRef): boolean {
    const local = this.#local;
    const isRecovered = local.isBackfilled(object) && !local.missing.has(object.object);
    return this.#isActive && isRecovered && !isUnverified(local.damage);
  }

  /** Idempotent, because the primary retries if the response is lost. */
  async activate(message: OsdMessageOf<"activate">): Promise<OsdMessage> {
    this.#activation ??= this.#activate(message);
    try {
      await this.#activation;
    } catch (error) {
      if (!(error instanceof IntervalEnded)) throw error;
      this.#activation = undefined;
      return { type: "staleInterval", epoch: this.#host.map.epoch };
    }
    const { missing, damage } = this.#local;
    return { type: "activated", missingCount: missing.size, damage };
  }

  async #activate({
    info,
    backfillFrom,
    fragmentPosition,
  }: OsdMessageOf<"activate">): Promise<void> {
    assert(!this.#isActive, "a replica must activate only once per interval");
    const local = this.#local;
    await this.#writer.flush();
    this.#interval.throwIfEnded();
    if (backfillFrom !== undefined && backfillFrom.byteLength === 0) {
      // Rewind to the primary's log tail and fetch its entire log, which is needed to detect
      // retried requests after backfill (invariant O4).
      const { logTail: version, counts } = info;
      const records = local.reset({ version, lastBackfill: NOTHING_BACKFILLED, counts });
      // The history shows later peering that other OSDs have superseded this copy (invariant E3).
      records.push(local.updateInfo({ history: mergeHistory(local.info.history, info.history) }));
      await this.#writer.write(records);
      this.#interval.throwIfEnded();
    }
    if (!isSameVersion(local.log.head, info.lastUpdate)) {
      const context = this.#context;
      const log = await fetchLog(context, this.#primary);
      this.#interval.throwIfEnded();
      if (log === undefined) throw new IntervalEnded("the primary is down");
      await mergeFetchedLog(context, log);
      this.#interval.throwIfEnded();
    }
    assert(
      isSameVersion(local.log.head, info.lastUpdate),
      "an activated replica's log head must equal the primary's",
    );
    const { history, pastIntervals, counts } = info;
    const { since, canActivate } = this.#interval;
    const lastIntervalStarted = canActivate ? since : local.info.lastIntervalStarted;
    const merged = mergeHistory(local.info.history, history);
    // A replica that needs no backfill is complete, even if the PG is only now being created on it.
    const complete = backfillFrom === undefined ? { lastBackfill: undefined } : {};
    const { lastScrub } =
      info.lastScrub.shallowMs > local.info.lastScrub.shallowMs ? info : local.info;
    const changes = {
      ...complete,
      lastIntervalStarted,
      history: merged,
      pastIntervals,
      counts,
      lastScrub,
      fragmentPosition,
    };
    await this.#writer.write([local.updateInfo(changes)]);
    this.#interval.throwIfEnded();
    this.#durableNumber = local.log.head.number;
    this.#isActive = true;
  }

  handleAckRequest({ sentUpTo }: OsdMessageOf<"requestAck">): void {
    if (this.#isActive) this.#acknowledge(sentUpTo > this.#local.log.head.number);
  }

  /** Applies a batch of writes to one object as a single transaction. */
  replicate({ writes: batch, trimTo }: OsdMessageOf<"replicate">, payload: Uint8Array): void {
    if (!this.#isActive) return;
    const local = this.#local;
    const next = local.log.head.number + 1;
    // A resent batch can start with writes that are already in the log.
    const writes = batch.filter(({ entry }) => entry.version.number >= next);
    const [first] = writes;
    if (first === undefined) {
      this.#scheduleAck();
      return;
    }
    const { entry, change } = first;
    if (entry.version.number > next) {
      if (this.#hasGap) return;
      this.#hasGap = true;
      this.#acknowledge(true);
      return;
    }
    this.#hasGap = false;
    const nowMs = this.#host.clock.nowMs();
    assert(
      writes.every((write) => write.entry.object === entry.object),
      "the writes of a batch must be to one object",
    );
    const records = writes.map((write) => local.append(write.entry, nowMs));
    const { number } = local.log.head;
    records.push(...local.trimTo(trimTo, nowMs));
    const { object: name, hash } = entry;
    const wasMissing = local.missing.has(name);
    if (entry.isRemoval) records.push(...local.clearMissing(name));
    const isMissing =
      local.isBackfilled(entry) && (change === undefined || local.missing.has(name));
    if (isMissing) records.push(...writes.map((write) => local.addMissing(write.entry)));
    const isChanged = change !== undefined && !isMissing;
    let isCorrupt = false;
    this.#writer
      .apply(
        isChanged ? [{ pool: local.pg.pool, hash, name }] : [],
        ([object]) => {
          if (!isChanged) return { records };
          // The log or a majority has confirmed `prior`, so a copy that differs is wrong (O10).
          isCorrupt ||= !isSameVersion(object?.head?.version ?? VERSION_ZERO, entry.prior);
          if (isCorrupt && !entry.isRemoval && !change.resetsObject) {
            return { records: [...records, ...this.#markCorrupt(entry)] };
          }
          const changes = writes.map((write) => ({
            object: object as OpenObject,
            change: assertDefined(write.change, "the change of a batched write"),
            payload,
          }));
          const onCorruptData = (): void => {
            isCorrupt = true;
            // The PG may have split by now. The next read or scrub finds the corruption again.
            if (!local.owns(entry)) return;
            this.#writer.write(this.#markCorrupt(entry)).catch(() => {}); // PgWriter has reported the failure.
          };
          return { changes, records, onCorrupt: onCorruptData };
        },
        {
          isNew: entry.prior.number === 0,
          onCorrupt: () => {
            isCorrupt = true;
          },
        },
      )
      .then(
        () => {
          this.#host.recordCommit(payload.byteLength, this.#host.clock.nowMs() - nowMs);
          recyclePayload(payload); // The store has written it (invariant R19).
          this.#durableNumber = Math.max(this.#durableNumber, number);
          // Pipelined writes to one damaged object count once.
          const isFirst = (this.#corrupt.get(name)?.number ?? number) >= entry.version.number;
          if (isCorrupt && isFirst && !wasMissing) this.recordDamage(true);
          // A removed object needs no repair.
          if (entry.isRemoval) this.#corrupt.delete(name);
          this.#scheduleAck();
        },
        () => {}, // PgWriter has reported the failure.
      );
  }

  push({ logPosition, chunk }: OsdMessageOf<"push">, payload: Uint8Array): Promise<OsdMessage> {
    return this.#acceptPush(logPosition, [chunk], () => this.#receiver.receive({ chunk, payload }));
  }

  pushBatch(
    { logPosition, chunks }: OsdMessageOf<"pushBatch">,
    payload: Uint8Array,
  ): Promise<OsdMessage> {
    return this.#acceptPush(logPosition, chunks, () =>
      this.#receiver.receiveBatch(chunks, payload),
    );
  }

  pushOmap({ logPosition, sequence, chunks }: OsdMessageOf<"pushOmap">): Promise<OsdMessage> {
    const installed = chunks.filter(({ next }) => next === undefined);
    return this.#acceptPush(logPosition, installed, () =>
      this.#receiver.receiveOmap(sequence, chunks),
    );
  }

  async #acceptPush(
    logPosition: number,
    objects: readonly ObjectRef[],
    store: () => Promise<PushResult>,
  ): Promise<OsdMessage> {
    // Reject a push that was overtaken by a write to the object: applying it would undo the write.
    if (objects.some(({ object }) => this.#local.log.mayHaveChangedSince(logPosition, object))) {
      return { type: "pushed", result: "unexpected" };
    }
    const result = await store();
    for (const { object } of objects)
      if (result === "complete" && this.#corrupt.delete(object)) this.#scheduleAck();
    return { type: "pushed", result };
  }

  /**
   * Advances `lastBackfill`. Below that position, this OSD's objects and missing set match the
   * primary's (invariant O6).
   */
  async advanceBackfill(message: OsdMessageOf<"backfillProgress">): Promise<OsdMessage> {
    const { to, removed, missing } = message;
    const current = this.#local.info.lastBackfill;
    const isAdvance =
      current !== undefined && (to === undefined || Buffer.compare(to, current) > 0);
    if (!isAdvance) {
      // Ignore a duplicate message: the objects that it removes may have been created again.
      await this.#writer.flush();
      return { type: "done" };
    }
    this.#receiver.dropOmap(to);
    const isUnwritten = !mayHaveLostObjects(this.#local.damage);
    const records = missing.map((object) =>
      this.#local.markMissing(object, object.need, isUnwritten),
    );
    records.push(this.#local.updateInfo({ lastBackfill: to }));
    await this.#writer.remove(removed, records);
    return { type: "done" };
  }

  /** Ignores a late duplicate, whose objects backfill may have pushed again since. */
  async discard({ sequence, objects }: OsdMessageOf<"discard">): Promise<OsdMessage> {
    const isNew = sequence > this.#discardSequence;
    if (isNew) this.#discardSequence = sequence;
    await removeStaleObjects(this.#context, isNew ? objects : []);
    return { type: "done" };
  }

  /**
   * Merges the primary's history and drops obsolete past intervals. A late message has no effect.
   */
  async updateHistory({ history }: OsdMessageOf<"history">): Promise<OsdMessage> {
    const merged = mergeHistory(this.#local.info.history, history);
    const pastIntervals = this.#local.info.pastIntervals.filter(
      ({ last }) => last >= merged.lastIntervalClean,
    );
    await this.#writer.write([this.#local.updateInfo({ history: merged, pastIntervals })]);
    return { type: "done" };
  }

  recordDamage(needsScrub: boolean): void {
    if (this.#isActive && !this.#interval.hasEnded) recordDamage(this.#context, needsScrub);
  }

  async updateScrubStatus({
    sequence,
    scrubErrors,
    scrubbedFaults,
    scrubProgress,
    lastScrub,
  }: OsdMessageOf<"scrubStatus">): Promise<OsdMessage> {
    const isLate = sequence <= this.#scrubStatusSequence;
    if (!isLate) this.#scrubStatusSequence = sequence;
    await this.#writer.write(
      isLate
        ? []
        : [
            this.#local.updateDamage({ scrubErrors, scrubbedFaults, scrubProgress }),
            this.#local.updateInfo({ lastScrub }),
          ],
    );
    return { type: "done" };
  }

  tick(nowMs: number): void {
    const { damage, log } = this.#local;
    const { map, self } = this.#host;
    const { since } = this.#interval;
    // The map must show that this store has writes of the interval (invariant O15).
    if (log.head.epoch >= since && (map.osds.get(self)?.upThru ?? 0) < since)
      this.#host.requestUpThru(since);
    if (!this.#isActive || !isUnverified(damage) || nowMs < this.#nextScrubRequestAtMs) return;
    this.#nextScrubRequestAtMs = nowMs + SCRUB_REQUEST_MS;
    const header = requestHeader(this.#context);
    this.#host.send(this.#primary, { type: "scrubWanted", faults: damage.faults, ...header });
  }

  /**
   * Records that a write found its object corrupt. The entry stays in the log, but the write is not
   * acknowledged as applied until the primary has pushed the full object.
   */
  #markCorrupt({ object, hash, version }: LogEntry): Write[] {
    this.#host.log.warn(`PG ${this.#local.name}: local copy of ${object} is corrupt; repairing`);
    const firstNumber = this.#corrupt.get(object)?.number ?? version.number;
    this.#corrupt.set(object, { object, hash, number: Math.min(firstNumber, version.number) });
    const { log } = this.#local;
    // If a later log entry removes the object, it does not need recovery, even if it has been
    // created again since.
    const isRemoved = log
      .after(version)
      .some((later) => later.isRemoval && later.object === object);
    const need = isRemoved ? undefined : log.latestVersionOf(object);
    return need === undefined ? [] : [this.#local.markMissing({ object, hash }, need)];
  }

  /** Coalesces the acks of writes that became durable together. */
  #scheduleAck(): void {
    if (this.#isAckScheduled) return;
    this.#isAckScheduled = true;
    void Promise.resolve().then(() => {
      this.#isAckScheduled = false;
      this.#acknowledge();
    });
  }

  #acknowledge(hasGap = false): void {
    if (this.#interval.hasEnded) return;
    assert(this.#isActive, "a replica must be activated before it sends acks");
    // A trimmed write has committed, so stop reporting its object as corrupt.
    for (const { object, number } of this.#corrupt.values()) {
      if (number <= this.#local.log.tail.number) this.#corrupt.delete(object);
    }
    const corrupt = [...this.#corrupt.values()];
    const loggedUpTo = this.#durableNumber;
    this.#host.send(this.#primary, {
      type: "replicated",
      ...requestHeader(this.#context),
      appliedUpTo: Math.min(loggedUpTo, ...corrupt.map((object) => object.number - 1)),
      loggedUpTo,
      hasGap,
      corrupt,
    });
  }
}
