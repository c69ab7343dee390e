/**
 * The cluster log: the last 1,000 events, for operators. The controller writes events in batches,
 * one batch per znode. A znode's name is its first event number and its event count, so listing the
 * children is enough to decide what to read or trim:
 *
 *   /kelp/event/1200.3      events 1200, 1201 and 1202
 */
import { assert } from "../base/assert.ts";
import { toWellFormed } from "../base/bytes.ts";
import type { Log } from "../base/log.ts";
import { encode, list, oneOf, record, str, type TypeOf, tryDecode, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import type { Acl } from "../zookeeper/protocol/acl.ts";
import { isZooKeeperError } from "../zookeeper/protocol/errors.ts";
import type { MultiOp } from "../zookeeper/protocol/multi-records.ts";
import { ANY_VERSION } from "../zookeeper/protocol/records.ts";
import { Reconciler } from "../zookeeper/recipe/reconciler.ts";
import { withRetries } from "../zookeeper/recipe/retry.ts";
import { guardedCreate, type LeaderTerm } from "./guarded-write.ts";
import { eventPath, PATHS } from "./paths.ts";
import { readExistingNodes } from "./read-many.ts";

export const MAX_EVENTS = 1_000;
/** Maximum events per znode. This keeps a znode below 200 KiB. */
const MAX_BATCH_EVENTS = 100;
const MAX_TEXT_LENGTH = 500;
/** Maximum old znodes deleted in one transaction. */
const MAX_DELETES = 100;
/** After this many failed writes, queued events wait for the next `append`. */
const MAX_FAILURES = 2;

const EVENT_LEVELS = ["info", "warn", "error"] as const;
export type EventLevel = (typeof EVENT_LEVELS)[number];

const clusterEvent = record({ wallMs: u53, level: oneOf(...EVENT_LEVELS), text: str });
export type ClusterEvent = TypeOf<typeof clusterEvent>;

const eventNode = versioned(1, list(clusterEvent, { max: MAX_BATCH_EVENTS }));

/** An event with its sequence number, which starts at 1. */
export interface NumberedEvent extends ClusterEvent {
  readonly number: number;
}

interface Batch {
  readonly first: number;
  readonly count: number;
}

export interface ClusterLogOptions extends LeaderTerm {
  readonly acl: readonly Acl[];
  readonly log: Log;
}

/**
 * Writes the cluster log while this controller is the leader. Events appended during a write are
 * batched.
 */
export class ClusterLogWriter {
  readonly #options: ClusterLogOptions;
  readonly #queue: ClusterEvent[] = [];
  #droppedCount = 0;
  #batches: Batch[] | undefined;
  #writing: Promise<void> | undefined;
  #isDeposed = false;

  constructor(options: ClusterLogOptions) {
    this.#options = options;
  }

  /** Queues an event. Never blocks or throws; if the queue is full, the oldest event is dropped. */
  append(event: ClusterEvent): void {
    if (this.#isDeposed) return;
    const text = toWellFormed(event.text.slice(0, MAX_TEXT_LENGTH));
    this.#queue.push({ wallMs: Math.floor(event.wallMs), level: event.level, text });
    if (this.#queue.length > MAX_EVENTS) {
      this.#queue.shift();
      this.#droppedCount += 1;
    }
    this.#writing ??= this.#write();
  }

  /** Resolves when all appended events have been written, or writing has been abandoned. */
  async flushed(): Promise<void> {
    while (this.#writing !== undefined) await this.#writing;
  }

  async #write(): Promise<void> {
    const { log, signal } = this.#options;
    await Promise.resolve(); // Batch the events that are appended synchronously.
    let failures = 0;
    while (this.#queue.length > 0 && failures < MAX_FAILURES) {
      try {
        if (this.#isDeposed || signal?.aborted === true) this.#queue.length = 0;
        else await this.#writeBatch();
      } catch (error) {
        failures += 1;
        // The cached listing may be stale.
        this.#batches = undefined;
        if (isZooKeeperError(error, "SESSIONEXPIRED")) this.#isDeposed = true;
        else log.warn("events could not be written to the cluster log", { error });
      }
    }
    // Clear this synchronously after the last check, so that the next `append` starts a new writer.
    this.#writing = undefined;
  }

  async #writeBatch(): Promise<void> {
    const batches = this.#batches ?? (await listBatches(this.#options.client));
    this.#batches = batches;
    // Dequeue first, because `append` may drop the oldest queued events during the write.
    const events = this.#queue.splice(0, MAX_BATCH_EVENTS);
    const last = batches.at(-1);
    const batch = { first: last === undefined ? 1 : last.first + last.count, count: events.length };
    const expired = findExpired([...batches, batch]).slice(0, MAX_DELETES);
    const deletes = expired.map(
      (each): MultiOp => ({ type: "delete", path: pathOf(each), version: ANY_VERSION }),
    );
    try {
      const node = { path: pathOf(batch), data: encode(eventNode, events), acl: this.#options.acl };
      this.#isDeposed = !(await guardedCreate(this.#options, node, deletes));
    } catch (error) {
      this.#queue.unshift(...events);
      throw error;
    }
    batches.push(batch);
    batches.splice(0, expired.length);
    if (this.#droppedCount === 0) return;
    this.#options.log.warn(`cluster log queue overflowed; dropped ${this.#droppedCount} events`);
    this.#droppedCount = 0;
  }
}

/** Returns the oldest batches that must be deleted to stay within MAX_EVENTS. */
function findExpired(batches: readonly Batch[]): Batch[] {
  let count = batches.reduce((sum, batch) => sum + batch.count, 0);
  const excess: Batch[] = [];
  for (const batch of batches) {
    if (count <= MAX_EVENTS) break;
    count -= batch.count;
    excess.push(batch);
  }
  return excess;
}

/** Returns the newest `maxCount` events, oldest first. */
export function readClusterLog(
  client: ZooKeeperClient,
  maxCount: number,
): Promise<NumberedEvent[]> {
  assert(maxCount > 0, "maxCount must be positive");
  return withRetries(client, async () => {
    const { children } = await client.getChildren(PATHS.event);
    const batches = parseBatches(children);
    let from = batches.length;
    for (let count = 0; from > 0 && count < maxCount; from--)
      count += batches[from - 1]?.count ?? 0;
    return (await readBatches(client, batches.slice(from))).slice(-maxCount);
  });
}

export interface ClusterLogFollowerOptions {
  readonly client: ZooKeeperClient;
  /** First event number to report. By default, only new events are reported. */
  readonly from?: number;
  /** Receives events oldest first. Events that were trimmed before being read are skipped. */
  readonly onEvents: (events: readonly NumberedEvent[]) => void;
  readonly onFailure: (error: unknown) => void;
}

export class ClusterLogFollower {
  readonly #options: ClusterLogFollowerOptions;
  readonly #reconciler: Reconciler;
  #nextNumber: number | undefined;

  constructor(options: ClusterLogFollowerOptions) {
    this.#options = options;
    this.#nextNumber = options.from;
    this.#reconciler = new Reconciler({
      client: options.client,
      reconcile: () => this.#reconcile(),
      onFailure: options.onFailure,
    });
  }

  async stop(): Promise<void> {
    this.#reconciler.stop();
    await this.#reconciler.ended;
  }

  async #reconcile(): Promise<void> {
    const { client, onEvents } = this.#options;
    const { children } = await client.getChildren(PATHS.event, { watch: this.#reconciler.trigger });
    const batches = parseBatches(children);
    const last = batches.at(-1);
    const end = last === undefined ? 1 : last.first + last.count;
    this.#nextNumber ??= end;
    const next = this.#nextNumber;
    const events = await readBatches(
      client,
      batches.filter(({ first, count }) => first + count > next),
    );
    const newEvents = events.filter(({ number }) => number >= next);
    if (this.#reconciler.isStopped || newEvents.length === 0) return;
    this.#nextNumber = end;
    onEvents(newEvents);
  }
}

async function listBatches(client: ZooKeeperClient): Promise<Batch[]> {
  return await withRetries(client, async () => {
    await client.sync(PATHS.event);
    return parseBatches((await client.getChildren(PATHS.event)).children);
  });
}

function parseBatches(names: readonly string[]): Batch[] {
  const batches: Batch[] = [];
  for (const name of names) {
    const [, first, count] = /^([1-9]\d{0,14})\.([1-9]\d{0,2})$/.exec(name) ?? [];
    if (first !== undefined) batches.push({ first: Number(first), count: Number(count) });
  }
  return batches.toSorted((left, right) => left.first - right.first);
}

function pathOf({ first, count }: Batch): string {
  return eventPath(`${first}.${count}`);
}

/** Skips batches that have been deleted or cannot be decoded. */
async function readBatches(
  client: ZooKeeperClient,
  batches: readonly Batch[],
): Promise<NumberedEvent[]> {
  const nodes = await readExistingNodes(client, batches.map(pathOf));
  return batches.flatMap(({ first }, index) => {
    const data = nodes[index];
    const events = data === undefined ? [] : (tryDecode(eventNode, data) ?? []);
    return events.map((event, offset) => ({ ...event, number: first + offset }));
  });
}
