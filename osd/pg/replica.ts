/**
 * An OSD's part in a PG that another one leads: it takes over the primary's log, then its writes, one after the other, and
 * objects that it misses. What it says it has is on its disk.
 */
import { assert } from "../../cluster/base/assert.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { isSameVersion } from "../../cluster/message/object-version.ts";
import type { OsdMessage, OsdMessageOf } from "../message/peer-messages.ts";
import type { OpenObject } from "../store/object-store.ts";
import { type Interval, IntervalOver } from "./backend/interval.ts";
import type { PgHost } from "./backend/pg-host.ts";
import type { CopyWriter } from "./backend/pg-writer.ts";
import type { NamedObject } from "./peering/merge-log.ts";
import { fetchLog, takeOver } from "./peering/peering.ts";
import { Arrivals } from "./recovery/push-receiver.ts";
import type { PgCopy } from "./state/local-pg.ts";
import type { LogEntry } from "./state/log-entry.ts";
import { NOTHING_BACKFILLED, newerHistory } from "./state/pg-info.ts";

export class Follower {
  readonly #host: PgHost;
  readonly #copy: PgCopy;
  readonly #writer: CopyWriter;
  readonly #interval: Interval;
  readonly #primary: OsdId;
  readonly #arrivals: Arrivals;
  #activation: Promise<void> | undefined;
  #isActive = false;
  /** Of the newest write that is on the disk with all before it. */
  #durableNumber = 0;
  #isAckPlanned = false;
  /** Objects that were found to be damaged, and the first write that could not be carried out because of that. */
  readonly #lost = new Map<string, NamedObject & { readonly number: number }>();
  /** Something came that does not follow; said once until something does. */
  #isBehind = false;

  constructor(options: {
    readonly host: PgHost;
    readonly copy: PgCopy;
    readonly writer: CopyWriter;
    readonly interval: Interval;
    readonly primary: OsdId;
  }) {
    this.#host = options.host;
    this.#copy = options.copy;
    this.#writer = options.writer;
    this.#interval = options.interval;
    this.#primary = options.primary;
    this.#arrivals = new Arrivals(options.host.store, options.copy, options.writer);
    options.interval.whenOver(() => this.#arrivals.clear());
  }

  /** Whether the primary has spoken to it in this interval. */
  get isKnown(): boolean {
    return this.#activation !== undefined;
  }

  /** May be asked again when its answer was lost. */
  async activate(message: OsdMessageOf<"activate">): Promise<OsdMessage> {
    this.#activation ??= this.#takePart(message);
    try {
      await this.#activation;
    } catch (error) {
      if (!(error instanceof IntervalOver)) throw error;
      this.#activation = undefined;
      return { type: "over", epoch: this.#host.map.epoch };
    }
    return { type: "activated", missingCount: this.#copy.missing.size };
  }

  async #takePart({ info, fillsFrom }: OsdMessageOf<"activate">): Promise<void> {
    const copy = this.#copy;
    await this.#writer.settled();
    this.#interval.check();
    if (fillsFrom !== undefined && fillsFrom.byteLength === 0) {
      // The log comes along whole: once filled, this copy has to know requests that were answered before (O4).
      const { logTail: version, counts } = info;
      const rows = copy.reset({ version, backfilledTo: NOTHING_BACKFILLED, counts });
      await this.#writer.write(rows);
      this.#interval.check();
    }
    if (!isSameVersion(copy.log.head, info.lastUpdate)) {
      const parts = { host: this.#host, copy, interval: this.#interval, writer: this.#writer };
      const log = await fetchLog(parts, this.#primary);
      this.#interval.check();
      if (log === undefined) throw new IntervalOver("its primary is gone");
      await takeOver(parts, log);
    }
    assert(isSameVersion(copy.log.head, info.lastUpdate), "a member has the log of its primary");
    const { history, pastIntervals } = info;
    const { since, hasEnoughMembers } = this.#interval;
    const started = hasEnoughMembers ? since : copy.info.started;
    const merged = newerHistory(copy.info.history, history);
    // Who is to have everything and had no copy is a member of a PG that is just being made.
    const whole = fillsFrom === undefined ? { backfilledTo: undefined } : {};
    const changes = { ...whole, started, history: merged, pastIntervals };
    await this.#writer.write([copy.set(changes)]);
    this.#interval.check();
    this.#durableNumber = copy.log.head.number;
    this.#isActive = true;
  }

  replicate({ entry, change, trimTo }: OsdMessageOf<"replicate">, payload: Uint8Array): void {
    if (!this.#isActive) return;
    const copy = this.#copy;
    const { number } = entry.version;
    const next = copy.log.head.number + 1;
    if (number !== next) {
      if (number < next) this.#planAck();
      else if (!this.#isBehind) {
        this.#isBehind = true;
        this.#acknowledge();
      }
      return;
    }
    this.#isBehind = false;
    const nowMs = this.#host.clock.nowMs();
    const rows = [copy.append(entry, nowMs)];
    rows.push(...copy.trimTo(trimTo, { nowMs }));
    const { object: name, hash } = entry;
    if (entry.isRemoval) rows.push(...copy.found(name));
    const isMissed = copy.holds(entry) && (change === undefined || copy.missing.has(name));
    if (isMissed) rows.push(copy.missed(entry));
    const isChanged = change !== undefined && !isMissed;
    let isDamaged = false;
    this.#writer
      .apply(
        isChanged ? [{ pool: copy.pg.pool, hash, name }] : [],
        ([object]) => {
          if (!isChanged) return { rows };
          if (isDamaged) return { rows: [...rows, ...this.#lose(entry)] };
          const changes = [{ object: object as OpenObject, change, payload }];
          const ifPartDamaged = (): void => {
            this.#writer.write(this.#lose(entry)).catch(() => {}); // The writer has said it to the host.
          };
          return { changes, rows, ifDamaged: ifPartDamaged };
        },
        {
          isNew: entry.prior.number === 0,
          ifDamaged: () => {
            isDamaged = !entry.isRemoval && !change?.isFresh;
          },
        },
      )
      .then(
        () => {
          this.#host.committed(payload.byteLength, this.#host.clock.nowMs() - nowMs);
          this.#durableNumber = Math.max(this.#durableNumber, number);
          // There is nothing to repair any more.
          if (entry.isRemoval) this.#lost.delete(name);
          this.#planAck();
        },
        () => {}, // The writer has said it to the host.
      );
  }

  async push({ at, piece }: OsdMessageOf<"push">, payload: Uint8Array): Promise<OsdMessage> {
    // It was overtaken by a write, which it would undo.
    if (this.#copy.log.mayHaveSince(at, piece.object)) {
      return { type: "pushed", arrival: "unexpected" };
    }
    const arrival = await this.#arrivals.take({ piece, payload });
    if (arrival === "arrived" && this.#lost.delete(piece.object)) this.#planAck();
    return { type: "pushed", arrival };
  }

  /** Everything before that position is here or known to be missed, and nothing else (O6). */
  async fill({ to, removed, missed }: OsdMessageOf<"filled">): Promise<OsdMessage> {
    const border = this.#copy.info.backfilledTo;
    const isNews = border !== undefined && (to === undefined || Buffer.compare(to, border) > 0);
    if (!isNews) {
      // It came before. What it says is gone may be there again.
      await this.#writer.settled();
      return { type: "done" };
    }
    const rows = missed.map((object) => this.#copy.lost(object, object.need));
    rows.push(this.#copy.set({ backfilledTo: to }));
    await this.#writer.remove(removed, rows);
    return { type: "done" };
  }

  /** Others matter no more that were needed before. What is said late adds nothing. */
  async learn({ history }: OsdMessageOf<"history">): Promise<OsdMessage> {
    const merged = newerHistory(this.#copy.info.history, history);
    const pastIntervals = this.#copy.info.pastIntervals.filter(({ last }) => last >= merged.clean);
    await this.#writer.write([this.#copy.set({ history: merged, pastIntervals })]);
    return { type: "done" };
  }

  /**
   * What a write is to change turns out to be damaged. The log has the write, and this OSD says that it has it only when the
   * primary has given it the whole object.
   */
  #lose({ object, hash, version }: LogEntry): Write[] {
    this.#host.log.warn(`PG ${this.#copy.name}: ${object} is damaged here and is repaired`);
    const known = this.#lost.get(object)?.number ?? version.number;
    this.#lost.set(object, { object, hash, number: Math.min(known, version.number) });
    const { log } = this.#copy;
    // Then nothing is missed, though it may be there anew.
    const isRemoved = log
      .after(version)
      .some((later) => later.isRemoval && later.object === object);
    const need = isRemoved ? undefined : log.newestOf(object);
    return need === undefined ? [] : [this.#copy.lost({ object, hash }, need)];
  }

  /** Writes that became durable together are acknowledged together. */
  #planAck(): void {
    if (this.#isAckPlanned) return;
    this.#isAckPlanned = true;
    void Promise.resolve().then(() => {
      this.#isAckPlanned = false;
      this.#acknowledge();
    });
  }

  #acknowledge(): void {
    if (this.#interval.isOver) return;
    const { sender } = this.#host;
    const about = { sender, pg: this.#copy.pg, since: this.#interval.since };
    const lost = [...this.#lost.values()];
    const logged = this.#durableNumber;
    const number = Math.min(logged, ...lost.map((object) => object.number - 1));
    const isBehind = this.#isBehind;
    this.#host.send(this.#primary, {
      type: "replicated",
      ...about,
      number,
      logged,
      isBehind,
      lost,
    });
  }
}
