/**
 * Asks every gateway which stripes its reads and copies are using, for `kelp gateway gc --now`.
 *
 *   /kelp/gc/request/<id>      ephemeral: a survey in progress
 *   /kelp/gc/gateway/<name>    the gateway's latest response, rewritten at least once a minute
 *
 * The gateway nodes are persistent, because a gateway that has lost its session keeps serving
 * reads. A node is dropped after ten minutes without an update. A gateway that is alive but cannot
 * reach the monitors has recorded a long read on the OSDs by then, and is found by that record.
 */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import type { Timer } from "../../cluster/base/clock.ts";
import { GC_REQUESTS_PATH, GC_ROSTER_PATH } from "../../cluster/coordination/paths.ts";
import { decode, encode, list, record, str } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { disown } from "../../cluster/zookeeper/recipe/own-node.ts";
import { unless } from "../../cluster/zookeeper/recipe/retry.ts";
import { Routine } from "../../cluster/zookeeper/recipe/routine.ts";
import { Signal } from "../../cluster/zookeeper/recipe/signal.ts";
import { longReadAges, type Read, type Readers, type ReadersPlace } from "../store/readers.ts";

const HEARTBEAT_MS = 60_000;
const ROSTER_EXPIRY_MS = 10 * 60_000;
const RESPONSE_TIMEOUT_MS = 10_000;
/** Beyond these limits a gateway does not respond, which keeps the grace period in force. */
const MAX_REQUESTS = 100;
const MAX_PINNED = 10_000;

const response = versioned(
  1,
  record({ requests: list(str, { max: MAX_REQUESTS }), pinned: list(str, { max: MAX_PINNED }) }),
);
const NO_RESPONSE = { requests: [], pinned: [] };

export interface SurveyResponderOptions {
  readonly tree: ZooKeeperClient;
  readonly name: string;
  readonly readers: Readers;
  readonly fail: (error: unknown) => void;
}

export class SurveyResponder {
  readonly #options: SurveyResponderOptions;
  readonly #routine: Routine;
  readonly #enrolled = new Signal();
  #timer: Timer | undefined;
  /**
   * A dummy read, open while a heartbeat is overdue. If the monitors stay unreachable, it is
   * recorded on the OSDs as a long read, so surveys still find this gateway.
   */
  #placeholder: Read | undefined;

  constructor(options: SurveyResponderOptions) {
    this.#options = options;
    this.#routine = new Routine({
      client: options.tree,
      look: () => this.#respond(),
      failed: options.fail,
    });
  }

  /** Resolves when surveys will wait for this gateway. It must not serve reads before that. */
  enrolled(): Promise<void> {
    return Promise.race([this.#enrolled.raised, this.#routine.ended]);
  }

  /** Call after the last read has ended. */
  async stop(): Promise<void> {
    this.#routine.stop();
    await this.#routine.ended;
    this.#cancelHeartbeat();
    await disown(this.#options.tree, childPath(GC_ROSTER_PATH, this.#options.name));
  }

  async #respond(): Promise<void> {
    const { tree, name, readers } = this.#options;
    const isFirst = !this.#enrolled.isRaised;
    if (isFirst) await createDirectories(tree);
    const { children } = await tree.getChildren(GC_REQUESTS_PATH, { watch: this.#routine.poke });
    const requests = children.slice(0, MAX_REQUESTS);
    const pinned = requests.length === 0 ? [] : await readers.pinnedStripes();
    const data = encode(response, pinned.length > MAX_PINNED ? NO_RESPONSE : { requests, pinned });
    const path = childPath(GC_ROSTER_PATH, name);
    const stat = await unless("NONODE", tree.setData(path, data));
    if (stat === undefined) {
      await unless("NODEEXISTS", tree.create(path, data));
      return this.#routine.poke();
    }
    if (isFirst) await pruneRoster(tree, stat.mtime);
    this.#enrolled.raise();
    this.#cancelHeartbeat();
    this.#timer = tree.clock.after(HEARTBEAT_MS, () => {
      this.#placeholder = readers.beginPlaceholder();
      this.#routine.poke();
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
  /** Gateways that did not respond. They may be reading anything. */
  readonly silent: readonly string[];
}

/** `id` must never have been used before, or an old response would count. */
export async function surveyReads(
  tree: ZooKeeperClient,
  index: ReadersPlace,
  id: string,
): Promise<SurveyResult> {
  await createDirectories(tree);
  const request = await tree.create(childPath(GC_REQUESTS_PATH, id), EMPTY_BYTES, {
    mode: "EPHEMERAL",
  });
  const deadline = new Signal();
  const timer = tree.clock.after(RESPONSE_TIMEOUT_MS, deadline.raise);
  try {
    const roster = await pruneRoster(tree, request.stat.mtime);
    const responses = await Promise.all(
      roster.map((name) => awaitResponse(tree, { name, id, deadline })),
    );
    const cutOff = [...(await longReadAges(index)).keys()].filter((name) => !roster.includes(name));
    return {
      pinned: new Set(responses.flatMap((pinned) => pinned ?? [])),
      silent: [...roster.filter((_, at) => responses[at] === undefined), ...cutOff],
    };
  } finally {
    timer.cancel();
    await disown(tree, request.path);
  }
}

async function awaitResponse(
  tree: ZooKeeperClient,
  { name, id, deadline }: { name: string; id: string; deadline: Signal },
): Promise<readonly string[] | undefined> {
  const path = childPath(GC_ROSTER_PATH, name);
  while (!deadline.isRaised) {
    const changed = new Signal();
    const node = await unless("NONODE", tree.getData(path, { watch: changed.raise }));
    if (node === undefined) break;
    const { requests, pinned } = decode(response, node.data);
    if (requests.includes(id)) return pinned;
    await Promise.race([changed.raised, deadline.raised]);
  }
  return undefined;
}

/** Removes expired gateways and returns the others. `nowMs` is the time on the monitors. */
async function pruneRoster(tree: ZooKeeperClient, nowMs: number): Promise<readonly string[]> {
  const { children } = await tree.getChildren(GC_ROSTER_PATH);
  for (const path of children.map((name) => childPath(GC_ROSTER_PATH, name))) {
    const stat = await tree.exists(path);
    if (stat === undefined || nowMs - stat.mtime < ROSTER_EXPIRY_MS) continue;
    await unless("BADVERSION", unless("NONODE", tree.delete(path, stat.version)));
  }
  return (await tree.getChildren(GC_ROSTER_PATH)).children;
}

async function createDirectories(tree: ZooKeeperClient): Promise<void> {
  await ensurePath(tree, GC_REQUESTS_PATH);
  await ensurePath(tree, GC_ROSTER_PATH);
}
