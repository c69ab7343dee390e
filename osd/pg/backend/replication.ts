/**
 * Writes of a PG from the moment when its primary has taken them until every member has them on its disk: only then are they
 * acknowledged. Own disk and members work side by side. Writes become committed in the order of the log.
 */

import { concatBytes, EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { ObjectChange } from "../../message/object-change.ts";
import type { OpenObject } from "../../store/object-store.ts";
import type { PgCopy } from "../state/local-pg.ts";
import type { LogEntry } from "../state/log-entry.ts";
import type { Interval } from "./interval.ts";
import { IntervalOver } from "./interval.ts";
import type { PgHost } from "./pg-host.ts";
import type { PgMember } from "./pg-peer.ts";
import { type Acknowledgement, MemberStream, type ReplicatedWrite } from "./replica-stream.ts";

interface Waiter {
  readonly number: number;
  readonly resolve: () => void;
  readonly reject: (error: IntervalOver) => void;
}

export interface PlannedWrite {
  readonly object: OpenObject;
  readonly entry: LogEntry;
  readonly change: ObjectChange;
  readonly payload: readonly Uint8Array[];
}

export class Replication {
  readonly #host: PgHost;
  readonly #copy: PgCopy;
  readonly #interval: Interval;
  readonly #members: readonly PgMember[];
  readonly #repair: (entry: LogEntry) => Promise<void>;
  readonly #streams = new Map<OsdId, MemberStream>();
  readonly #waiters: Waiter[] = [];
  /** By object, the number of its newest write that is not committed. */
  readonly #inFlight = new Map<string, number>();
  #ownNumber: number;
  /** Writes whose objects turned out to be damaged here, so that this OSD lacks what they did. */
  readonly #damaged = new Set<number>();
  #committedNumber: number;

  /** `repair` gets an object that a write found damaged here from who has it. */
  constructor(
    host: PgHost,
    copy: PgCopy,
    interval: Interval,
    members: readonly PgMember[],
    repair: (entry: LogEntry) => Promise<void>,
  ) {
    this.#host = host;
    this.#copy = copy;
    this.#interval = interval;
    this.#members = members;
    this.#repair = repair;
    const { number } = copy.log.head;
    this.#ownNumber = number;
    this.#committedNumber = number;
    for (const { osd } of members) {
      this.#streams.set(osd, new MemberStream(number, (write) => this.#deliver(osd, write)));
    }
    interval.whenOver(() => this.#abandon());
  }

  get committedNumber(): number {
    return this.#committedNumber;
  }

  /** The change takes effect here at once; resolves when it is committed, and throws IntervalOver if that is not known. */
  submit({ object, entry, change, payload }: PlannedWrite): Promise<void> {
    const { clock, store } = this.#host;
    const nowMs = clock.nowMs();
    const { number } = entry.version;
    const bytes = payload.length === 0 ? EMPTY_BYTES : concatBytes(...payload);
    const rows = [this.#copy.append(entry, nowMs)];
    const trimTo = this.#trimPoint();
    rows.push(...this.#copy.trimTo(trimTo, { nowMs }));
    // Also what nobody could find can go, or be written anew: nothing else is written to while it is missed here.
    rows.push(...this.#copy.found(entry.object));
    for (const member of this.#members) {
      if (entry.isRemoval) member.missing.delete(entry.object);
      const isHeld = member.holds(entry) && !member.missing.has(entry.object);
      this.#streams.get(member.osd)?.push(
        {
          entry,
          change: isHeld ? change : undefined,
          payload: isHeld ? bytes : EMPTY_BYTES,
          trimTo,
        },
        nowMs,
      );
    }
    this.#inFlight.set(entry.object, number);
    const changes = [{ object, change, payload: bytes }];
    const ifDamaged = (): void => this.#holdBack(entry);
    store.commit({ lane: this.#copy.name, changes, rows, ifDamaged }).then(
      () => {
        this.#host.committed(bytes.byteLength, clock.nowMs() - nowMs);
        // A large write settles later than a small one behind it that became durable with it.
        this.#ownNumber = Math.max(this.#ownNumber, number);
        this.#advance();
      },
      (error: unknown) => this.#host.fail(error),
    );
    return this.#untilNumber(number);
  }

  /** Until everything is committed that has been submitted for the object; undefined if nothing is under way. */
  untilSettled(object: string): Promise<void> | undefined {
    const number = this.#inFlight.get(object);
    return number === undefined ? undefined : this.#untilNumber(number);
  }

  /** Until everything that has been submitted is committed. */
  untilAllCommitted(): Promise<void> {
    return this.untilCommitted(this.#copy.log.head.number);
  }

  untilCommitted(number: number): Promise<void> {
    return number <= this.#committedNumber ? Promise.resolve() : this.#untilNumber(number);
  }

  acked(osd: OsdId, acknowledgement: Acknowledgement): void {
    this.#streams.get(osd)?.acked(acknowledgement, this.#host.clock.nowMs());
    this.#advance();
  }

  tick(nowMs: number): void {
    for (const stream of this.#streams.values()) stream.tick(nowMs);
  }

  /** Never what is not committed: a member that lacks it may be asked for nothing else. */
  #trimPoint(): number {
    const oldest = this.#copy.log.head.number - this.#host.settings.pgLogEntries;
    return Math.max(0, Math.min(oldest, this.#committedNumber));
  }

  #untilNumber(number: number): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#interval.isOver) reject(new IntervalOver("the interval is over"));
      else this.#waiters.push({ number, resolve, reject });
    });
  }

  #deliver(osd: OsdId, { entry, change, payload, trimTo }: ReplicatedWrite): boolean {
    const { sender } = this.#host;
    const about = { sender, pg: this.#copy.pg, since: this.#interval.since };
    return this.#host.send(osd, { type: "replicate", ...about, entry, change, trimTo }, payload);
  }

  /** Until the object is whole here. */
  #holdBack(entry: LogEntry): void {
    const { number } = entry.version;
    this.#damaged.add(number);
    this.#repair(entry).then(
      () => {
        this.#damaged.delete(number);
        this.#advance();
      },
      (error: unknown) => {
        if (!(error instanceof IntervalOver)) this.#host.fail(error);
      },
    );
  }

  #advance(): void {
    let number = Math.min(this.#ownNumber, ...Array.from(this.#damaged, (each) => each - 1));
    for (const { ackedNumber } of this.#streams.values()) number = Math.min(number, ackedNumber);
    if (number <= this.#committedNumber || this.#interval.isOver) return;
    for (let next = this.#committedNumber + 1; next <= number; next++) {
      const object = this.#copy.log.at(next)?.object;
      if (object !== undefined && this.#inFlight.get(object) === next) {
        this.#inFlight.delete(object);
      }
    }
    this.#committedNumber = number;
    this.#release();
  }

  /** Those who wait ask for numbers in almost the order in which they came. */
  #release(): void {
    const waiting = this.#waiters.splice(0);
    for (const waiter of waiting) {
      if (waiter.number <= this.#committedNumber) waiter.resolve();
      else this.#waiters.push(waiter);
    }
  }

  #abandon(): void {
    const over = new IntervalOver("the interval is over");
    for (const { reject } of this.#waiters.splice(0)) reject(over);
  }
}
