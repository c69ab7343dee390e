/**
 * Read surveys: `kelp gateway gc --now` queries every gateway for the stripes that its reads and
 * copies have pinned.
 *
 *   /kelp/gc/request/<id>      ephemeral: a survey in progress
 *   /kelp/gc/gateway/<name>    the gateway's latest response, rewritten at least once a minute
 *
 * The gateway znodes form the roster of gateways that must respond. They are persistent, because a
 * gateway that has lost its session keeps serving reads, and are removed after ten minutes without
 * an update. By then, a live gateway that cannot reach the monitors has written a long-read lease
 * to the OSDs (see read-tracker.ts), and the survey counts it as unresponsive.
 */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import type { Timer } from "../../cluster/base/clock.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { GC_REQUESTS_PATH, GC_ROSTER_PATH } from "../../cluster/coordination/paths.ts";
import { decode, encode, list, record, str } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { deleteIfExists } from "../../cluster/zookeeper/recipe/protected-node.ts";
import { Reconciler } from "../../cluster/zookeeper/recipe/reconciler.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import {
  type LongReadStore,
  loadReadLeases,
  type Read,
  type ReadTracker,
} from "../store/read-tracker.ts";

const HEARTBEAT_MS = 60_000;
const ROSTER_EXPIRY_MS = 10 * 60_000;
const RESPONSE_TIMEOUT_MS = 10_000;
/**
 * Maximum survey IDs and pinned stripes in a response. A gateway that exceeds them does not
 * respond, so the collector falls back to the grace period.
 */
const MAX_REQUESTS = 100;
const MAX_PINNED = 10_000;

const response = versioned(
  1,
  record({ requests: list(str, { max: MAX_REQUESTS }), pinned: list(str, { max: MAX_PINNED }) }),
);
const NO_RESPONSE = { requests: [], pinned: [] };

export interface SurveyResponderOptions {
  readonly zookeeper: ZooKeeperClient;
  readonly name: string;
  readonly readers: ReadTracker;
  readonly fail: (error: unknown) => void;
}

export class SurveyResponder {
  readonly #options: SurveyResponderOptions;
  readonly #reconciler: Reconciler;
  readonly #enrolled = new Latch();
  #timer: Timer | undefined;
  /**
   * A dummy read that is open while this gateway's roster heartbeat is overdue. If the monitors
   * stay unreachable, ReadTracker records it on the OSDs as a long read, so surveys still find this
   * gateway.
   */
  #placeholder: Read | undefined;

  constructor(options: SurveyResponderOptions) {
    this.#options = options;
    this.#reconciler = new Reconciler({
      client: options.zookeeper,
      reconcile: () => this.#respond(),
      onFailure: options.fail,
    });
  }

  /** Resolves when this gateway is on the roster. It must not serve reads before that. */
  enrolled(): Promise<void> {
    return Promise.race([this.#enrolled.released, this.#reconciler.ended]);
  }

  /** Call after the last read has ended. */
  async stop(): Promise<void> {
    this.#reconciler.stop();
    await this.#reconciler.ended;
    this.#cancelHeartbeat();
    await deleteIfExists(this.#options.zookeeper, childPath(GC_ROSTER_PATH, this.#options.name));
  }

  async #respond(): Promise<void> {
    const { zookeeper, name, readers } = this.#options;
    const isFirst = !this.#enrolled.isReleased;
    if (isFirst) await createDirectories(zookeeper);
    const { children } = await zookeeper.getChildren(GC_REQUESTS_PATH, {
      watch: this.#reconciler.trigger,
    });
    const requests = children.slice(0, MAX_REQUESTS);
    const pinned = requests.length === 0 ? [] : await readers.pinnedStripes();
    const data = encode(response, pinned.length > MAX_PINNED ? NO_RESPONSE : { requests, pinned });
    const path = childPath(GC_ROSTER_PATH, name);
    const stat = await ignoreError("NONODE", zookeeper.setData(path, data));
    if (stat === undefined) {
      await ignoreError("NODEEXISTS", zookeeper.create(path, data));
      return this.#reconciler.trigger();
    }
    if (isFirst) await pruneRoster(zookeeper, stat.mtime);
    this.#enrolled.release();
    this.#cancelHeartbeat();
    this.#timer = zookeeper.clock.after(HEARTBEAT_MS, () => {
      this.#placeholder = readers.beginPlaceholder();
      this.#reconciler.trigger();
    });
  }

  #cancelHeartbeat(): void {
    this.#timer?.cancel();
    if (this.#placeholder !== undefined) this.#options.readers.end(this.#placeholder);
    this.#placeholder = undefined;
  }
}

export interface SurveyResult {
  readonly pinned: ReadonlySet<string>;
  /** Gateways that did not respond. Any stripe may be in use by one of them. */
  readonly unresponsive: readonly string[];
}

/** Collects the pinned stripes of all gateways. `id` must be unique to this survey. */
export async function surveyReads(
  zookeeper: ZooKeeperClient,
  index: LongReadStore,
  id: string,
): Promise<SurveyResult> {
  await createDirectories(zookeeper);
  const request = await zookeeper.create(childPath(GC_REQUESTS_PATH, id), EMPTY_BYTES, {
    mode: "EPHEMERAL",
  });
  const deadline = new Latch();
  const timer = zookeeper.clock.after(RESPONSE_TIMEOUT_MS, deadline.release);
  try {
    const roster = await pruneRoster(zookeeper, request.stat.mtime);
    const responses = await Promise.all(
      roster.map((name) => awaitResponse(zookeeper, { name, id, deadline })),
    );
    const partitioned = (await loadReadLeases(index)).gateways.filter(
      (name) => !roster.includes(name),
    );
    return {
      pinned: new Set(responses.flatMap((pinned) => pinned ?? [])),
      unresponsive: [...roster.filter((_, at) => responses[at] === undefined), ...partitioned],
    };
  } finally {
    timer.cancel();
    await deleteIfExists(zookeeper, request.path);
  }
}

async function awaitResponse(
  zookeeper: ZooKeeperClient,
  { name, id, deadline }: { name: string; id: string; deadline: Latch },
): Promise<readonly string[] | undefined> {
  const path = childPath(GC_ROSTER_PATH, name);
  while (!deadline.isReleased) {
    const changed = new Latch();
    const node = await ignoreError("NONODE", zookeeper.getData(path, { watch: changed.release }));
    if (node === undefined) break;
    const { requests, pinned } = decode(response, node.data);
    if (requests.includes(id)) return pinned;
    await Promise.race([changed.released, deadline.released]);
  }
  return undefined;
}

/** Removes expired gateways and returns the others. `nowMs` is the time on the monitors. */
async function pruneRoster(zookeeper: ZooKeeperClient, nowMs: number): Promise<readonly string[]> {
  const { children } = await zookeeper.getChildren(GC_ROSTER_PATH);
  for (const path of children.map((name) => childPath(GC_ROSTER_PATH, name))) {
    const stat = await zookeeper.exists(path);
    if (stat === undefined || nowMs - stat.mtime < ROSTER_EXPIRY_MS) continue;
    await ignoreError("BADVERSION", ignoreError("NONODE", zookeeper.delete(path, stat.version)));
  }
  return (await zookeeper.getChildren(GC_ROSTER_PATH)).children;
}

async function createDirectories(zookeeper: ZooKeeperClient): Promise<void> {
  await ensurePath(zookeeper, GC_REQUESTS_PATH);
  await ensurePath(zookeeper, GC_ROSTER_PATH);
}
