/**
 * Operations of clients at the primary of their PG. Each has its object to itself, or shares it with others that read, until
 * it is planned; a write is then on its way, and the next one is planned against what it will have made (O3). So writes of one
 * object share syncs, and yet each sees all before it.
 *
 * Nobody is told of a write that could still vanish: a write is answered when every member has it, anything else that was
 * decided by what the object is like when the writes have committed that it saw, and only under a lease (O2).
 */
import { successorOf } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { PeerName } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { membersOf } from "../../cluster/map/pg-interval.ts";
import { type ObjectVersion, VERSION_ZERO } from "../../cluster/message/object-version.ts";
import type { Failure, Operate } from "../../cluster/message/osd-op.ts";
import type { Outgoing } from "../../cluster/net/transport.ts";
import type { OsdMessage, OsdMessageOf } from "../message/peer-messages.ts";
import type { Plan } from "../op/plan.ts";
import type { ListedObject, OpenObject, Position } from "../store/object-store.ts";
import { type PositionRange, positionOf } from "../store/position.ts";
import type { Interval } from "./backend/interval.ts";
import type { ObjectLocks } from "./backend/object-locks.ts";
import type { PgHost } from "./backend/pg-host.ts";
import type { PgMember } from "./backend/pg-peer.ts";
import type { Replication } from "./backend/replication.ts";
import type { WriteGate } from "./backend/write-gate.ts";
import type { NamedObject } from "./peering/merge-log.ts";
import type { Recovery } from "./recovery/recovery.ts";
import type { Answered } from "./state/duplicates.ts";
import type { PgCopy } from "./state/local-pg.ts";
import type { LogEntry } from "./state/log-entry.ts";
import type { MissingObject } from "./state/missing-set.ts";

export interface OperationParts {
  readonly host: PgHost;
  readonly copy: PgCopy;
  readonly interval: Interval;
  readonly locks: ObjectLocks;
  readonly replication: Replication;
  readonly recovery: Recovery;
  readonly gate: WriteGate;
  readonly members: readonly PgMember[];
}

/** Between two looks whether a lease is there. */
const LEASE_AGAIN_MS = 10;
/** Who had an object last may only be starting again: for so long after somebody went, clients wait instead of hearing that it is unfound. */
const UNFOUND_MS = 15_000;
const UNFOUND_AGAIN_MS = 250;

export interface AskedOperation {
  readonly client: PeerName;
  readonly operation: Operate;
  /** Of the object's name. */
  readonly hash: number;
  readonly payload: Uint8Array;
}

type Answer = Outgoing<OsdMessage>;
type Changing = Extract<Plan, { readonly type: "change" }>;

export class ClientOperations {
  readonly #parts: OperationParts;

  constructor(parts: OperationParts) {
    this.#parts = parts;
  }

  /** Throws IntervalOver: it is unknown whether the operation had an effect, and its client asks again. */
  async operate(asked: AskedOperation): Promise<Answer> {
    const { host, locks, interval } = this.#parts;
    const { operation } = asked;
    const isMutation = host.planner.isMutation(operation.steps);
    const waiting = locks.acquire(operation.object, isMutation);
    if (waiting !== undefined) await waiting;
    const turn = new Turn(this.#parts, { isMutation, ...asked });
    let isHeld = true;
    const release = (): void => {
      if (isHeld) locks.release(operation.object);
      isHeld = false;
    };
    try {
      interval.check();
      return await turn.take(release);
    } finally {
      release();
    }
  }

  /** What is there by all writes that were acknowledged before the question. */
  async list(range: PositionRange, limit: number): Promise<OsdMessageOf<"listed">> {
    const { host, copy, interval, recovery, replication } = this.#parts;
    const { pool } = copy.pg;
    const { from } = range;
    let { until } = range;
    if (copy.missing.size > 0) {
      // What the log speaks of and is not here yet would be left out. What comes behind the page can wait.
      until = behindPage(await host.store.list({ pool, from, until, limit }), limit) ?? until;
      await recovery.recoverOwn({ from, until });
    }
    const found = await host.store.list({ pool, from, until, limit });
    const listed = withUnfound(found, copy.missing.within({ from, until }), limit);
    await replication.untilAllCommitted();
    await underLease(this.#parts);
    interval.check();
    return {
      type: "listed",
      objects: listed.map(({ key: { name }, size }) => ({ name, size })),
      cursor: behindPage(listed, limit) ?? (until === range.until ? undefined : until),
    };
  }
}

type Entry = Pick<ListedObject, "position" | "size"> & { readonly key: { readonly name: string } };

/** What is still missed was not found. It is there all the same: whoever reads it hears so. */
function withUnfound(
  listed: readonly Entry[],
  missed: readonly MissingObject[],
  limit: number,
): readonly Entry[] {
  if (missed.length === 0) return listed;
  const names = new Set(listed.map(({ key }) => key.name));
  const unfound = missed
    .filter(({ object }) => !names.has(object))
    .map(({ object: name, hash }) => ({
      key: { name },
      position: positionOf({ hash, name }),
      size: 0,
    }));
  const all = [...listed, ...unfound];
  return all.sort((left, right) => Buffer.compare(left.position, right.position)).slice(0, limit);
}

/** Undefined if the client may be served. */
export function refusalOf({ blocklist }: OsdMap, client: PeerName): Failure | undefined {
  if (!blocklist.has(client)) return undefined;
  const detail = `${client} is on the blocklist; kelp blocklist ls shows until when`;
  return { code: "BLOCKED", step: 0, detail };
}

/** Undefined if it is the last one. */
function behindPage(listed: readonly Entry[], limit: number): Position | undefined {
  const last = listed[limit - 1];
  return last && successorOf(last.position);
}

/** What was read is the newest if all members let this primary read at a moment after that (O2). */
async function underLease({ host, interval }: OperationParts): Promise<void> {
  const members = membersOf(interval.situation.acting).filter((osd) => osd !== host.self);
  if (members.length === 0) return;
  while (host.leaseUntilMs(members, interval.since) <= host.clock.nowMs()) {
    host.renewLeases(members);
    await interval.pause(LEASE_AGAIN_MS);
  }
}

interface Asked extends AskedOperation {
  readonly isMutation: boolean;
}

/** One operation while it has its object. */
class Turn {
  readonly #parts: OperationParts;
  readonly #asked: Asked;
  readonly #object: NamedObject;

  constructor(parts: OperationParts, asked: Asked) {
    this.#parts = parts;
    this.#asked = asked;
    this.#object = { object: asked.operation.object, hash: asked.hash };
  }

  async take(release: () => void): Promise<Answer> {
    const { host, copy, interval, recovery, gate } = this.#parts;
    const { isMutation, operation, client, payload } = this.#asked;
    const { object: name, hash } = this.#object;
    for (;;) {
      const unfound = await this.#madeWhole();
      if (unfound !== undefined) {
        // It may be this very write that nobody has: neither that it is done nor that nothing was changed would be true.
        if (isMutation && this.#recorded() !== undefined) {
          return { message: { type: "retarget", epoch: host.map.epoch } };
        }
        return { message: { type: "failed", ...unfound } };
      }
      const known = isMutation ? await this.#answeredBefore() : undefined;
      if (known !== undefined) return known;
      const key = { pool: copy.pg.pool, hash, name };
      const object = host.store.openNow(key) ?? (await this.#open(key));
      if (object === undefined) continue;
      try {
        const plan = await host.planner.plan(object, operation.steps, payload, client);
        interval.check();
        if (plan.type === "damaged") {
          await recovery.damaged(this.#object, object.head?.version);
          continue;
        }
        if (plan.type === "change") {
          const busy = gate.blocks(this.#object);
          const isReady = busy === undefined && !recovery.isDegraded(name);
          if (isReady) return await this.#change(object, plan, release);
          // A copy of what it was planned on is repaired, which may make another object of it.
          await busy;
          interval.check();
          continue;
        }
        const version = object.head?.version;
        const seen = this.#untilSettled();
        release();
        return await this.#answerRead(plan, version, seen);
      } finally {
        object.close();
      }
    }
  }

  /** Undefined once the object is what the log says wherever this operation needs it. */
  async #madeWhole(): Promise<Failure | undefined> {
    const { recovery, interval } = this.#parts;
    const { object } = this.#object;
    const isReady = (): boolean =>
      this.#asked.isMutation ? !recovery.isDegraded(object) : recovery.isReadable(object);
    while (!isReady()) {
      if ((await recovery.recover(this.#object)) === "unfound") {
        if (interval.ageMs >= UNFOUND_MS) {
          const detail = `no OSD that is up has ${object} as it was written last`;
          return { code: "UNFOUND", step: 0, detail };
        }
        await interval.pause(UNFOUND_AGAIN_MS);
      }
      interval.check();
    }
    return undefined;
  }

  /** What the PG knows of this request, if it came before. */
  #recorded(): Answered | undefined {
    const { copy } = this.#parts;
    const { client, operation } = this.#asked;
    const request = { client, number: operation.number };
    return copy.log.ofRequest(request) ?? copy.duplicates.get(request);
  }

  /** A request that came before is not carried out again (O4). */
  async #answeredBefore(): Promise<Answer | undefined> {
    const { copy, replication } = this.#parts;
    const { client, operation } = this.#asked;
    const known = this.#recorded();
    if (known === undefined && copy.duplicates.isOver({ client, number: operation.number })) {
      const detail = "its client has had the answer to this operation";
      return { message: { type: "failed", code: "INVALID", step: 0, detail } };
    }
    if (known === undefined) return undefined;
    await replication.untilCommitted(known.version.number);
    const version = known.isRemoval ? undefined : known.version;
    return { message: { type: "operated", version, results: known.results } };
  }

  /** Undefined if it was damaged: it counts as missing then. */
  async #open(key: OpenObject["key"]): Promise<OpenObject | undefined> {
    const { host, recovery, interval } = this.#parts;
    try {
      const object = await host.store.open(key);
      if (!interval.isOver) return object;
      object.close();
    } catch (error) {
      if (!isClusterError(error, "STORE_CORRUPT")) throw error;
      await recovery.damaged(this.#object);
    }
    interval.check();
    return undefined;
  }

  async #change(object: OpenObject, plan: Changing, release: () => void): Promise<Answer> {
    const { host, copy, replication } = this.#parts;
    const { results, data, changedRows, payload } = plan;
    const { head } = object;
    const refusal = this.#refusal(plan, head?.size ?? 0);
    if (refusal !== undefined) return { message: { type: "failed", ...refusal } };
    const { client, operation } = this.#asked;
    const { number, unanswered } = operation;
    const version = { epoch: host.map.epoch, number: copy.log.head.number + 1 };
    const change = { ...plan.change, version };
    const entry: LogEntry = {
      version,
      prior: head?.version ?? VERSION_ZERO,
      ...this.#object,
      isRemoval: !change.exists,
      request: { client, number, unanswered },
      // A copy has no room for more, as one that grew has; the log keeps many.
      results: results.slice(),
      rows: changedRows,
      objects: Number(change.exists) - Number(head !== undefined),
      bytes: (change.exists ? change.size : 0) - (head?.size ?? 0),
    };
    const committed = replication.submit({ object, entry, change, payload });
    release();
    await committed;
    return {
      message: { type: "operated", version: change.exists ? version : undefined, results },
      payload: data,
    };
  }

  /** Full OSDs take only what frees space. And the client may have been blocked while its operation waited. */
  #refusal({ change, isFreeing }: Changing, size: number): Failure | undefined {
    const { host, copy, interval } = this.#parts;
    const { map } = host;
    const blocked = refusalOf(map, this.#asked.client);
    if (blocked !== undefined) return blocked;
    const setsRows = change.rows.some(({ value }) => value !== undefined);
    const isGrowing = change.exists && (change.size > size || setsRows);
    if (!isGrowing || isFreeing) return undefined;
    const { acting, up } = interval.situation;
    // Those that are being filled take most writes, too.
    const writers = [...membersOf(acting), ...membersOf(up)];
    const full = writers.find((osd) => map.osds.get(osd)?.fullness === "full");
    if (full !== undefined) return { code: "FULL", step: 0, detail: `osd.${full} is full` };
    if (map.pools.get(copy.pg.pool)?.isQuotaFull !== true) return undefined;
    return { code: "FULL", step: 0, detail: "the pool's quota is used up" };
  }

  async #answerRead(
    plan: Exclude<Plan, Changing | { readonly type: "damaged" }>,
    version: ObjectVersion | undefined,
    seen: Promise<void> | undefined,
  ): Promise<Answer> {
    const { interval } = this.#parts;
    if (seen !== undefined) await seen;
    await underLease(this.#parts);
    interval.check();
    if (plan.type === "failed") return { message: { type: "failed", ...plan.failure } };
    return {
      message: { type: "operated", version, results: plan.results },
      payload: plan.data,
    };
  }

  #untilSettled(): Promise<void> | undefined {
    return this.#parts.replication.untilSettled(this.#object.object);
  }
}
