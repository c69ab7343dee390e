/**
 * Checks ZooKeeper's ordering guarantees for one session, from its wire traffic:
 *
 * - Reply zxids never decrease, even across servers.
 * - A watch event arrives before any reply that reflects the change. This also holds across
 *   reconnects, where the client re-registers its watches.
 * - No event arrives without a matching watch.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { TypeOf } from "../../../cluster/wire/codec.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import { ERRORS } from "../../../cluster/zookeeper/protocol/errors.ts";
import {
  getDataRequest,
  OPCODES,
  setWatches,
} from "../../../cluster/zookeeper/protocol/records.ts";
import type { AppliedLog, Change } from "./applied-log.ts";
import type { WireListener, WireReply, WireRequest } from "./wire-tap.ts";

type WatchKind = "data" | "exist" | "child";

/** The event types that trigger each kind of watch. */
const FIRED_BY: Readonly<Record<WatchKind, readonly string[]>> = {
  data: ["nodeDataChanged", "nodeDeleted"],
  exist: ["nodeCreated"],
  child: ["nodeChildrenChanged", "nodeDeleted"],
};
const CONSUMED_WATCHES: Readonly<Record<string, readonly WatchKind[]>> = {
  nodeCreated: ["data", "exist"],
  nodeDataChanged: ["data", "exist"],
  nodeDeleted: ["data", "exist", "child"],
  nodeChildrenChanged: ["child"],
};

interface Watch {
  readonly kind: WatchKind;
  readonly path: string;
  /** The server's zxid when the watch was set. */
  readonly sinceZxid: number;
}

export class WatchChecker implements WireListener {
  readonly #client: string;
  readonly #appliedLog: AppliedLog;
  readonly #reportViolation: (reason: string) => void;
  readonly #watches = new Map<string, Watch>();
  #lastZxid = 0;
  #server = "no server";
  #eventCount = 0;

  constructor(client: string, appliedLog: AppliedLog, reportViolation: (reason: string) => void) {
    this.#client = client;
    this.#appliedLog = appliedLog;
    this.#reportViolation = reportViolation;
  }

  get eventCount(): number {
    return this.#eventCount;
  }

  /**
   * Resets the expected zxid to the one the client sent, because it may have discarded replies when
   * it disconnected.
   */
  connecting(lastZxid: number): void {
    this.#lastZxid = lastZxid;
  }

  requested({ op, body }: WireRequest): void {
    if (op === OPCODES.setWatches) this.#reregister(setWatches.decode(new Reader(body)));
  }

  connected(server: string): void {
    this.#server = server;
  }

  replied({ zxid, error, request }: WireReply): void {
    if (zxid < this.#lastZxid) {
      this.#fail(`returned zxid ${hex(zxid)} after ${hex(this.#lastZxid)}`);
    }
    this.#lastZxid = Math.max(this.#lastZxid, zxid);
    if (request?.op === OPCODES.setWatches) this.#excuseExistWatches(zxid);
    for (const watch of this.#watches.values()) this.#checkNotMissed(watch, zxid);
    const kind = request && kindOf(request, error);
    if (request !== undefined && kind !== undefined) this.#set(kind, request, zxid);
  }

  notified(type: string, path: string): void {
    this.#eventCount += 1;
    const kinds = assertDefined(CONSUMED_WATCHES[type], `the watch kinds for ${type}`);
    const used = kinds.filter((kind) => this.#watches.delete(keyOf(kind, path)));
    if (used.length === 0) this.#fail(`sent ${type} for ${path}, which was not watched`);
  }

  #set(kind: WatchKind, { body }: WireRequest, zxid: number): void {
    const { path, watch } = getDataRequest.decode(new Reader(body));
    const key = keyOf(kind, path);
    if (watch && !this.#watches.has(key)) {
      this.#watches.set(key, { kind, path, sinceZxid: zxid });
    }
  }

  /** Adopts the client's list of watches, keeping the zxid at which each was first set. */
  #reregister(request: TypeOf<typeof setWatches>): void {
    const before = new Map(this.#watches);
    this.#watches.clear();
    const set = (kind: WatchKind, paths: readonly string[]): void => {
      for (const path of paths) {
        const key = keyOf(kind, path);
        const watch = before.get(key) ?? { kind, path, sinceZxid: request.relativeZxid };
        this.#watches.set(key, watch);
      }
    };
    set("data", request.dataWatches);
    set("exist", request.existWatches);
    set("child", request.childWatches);
  }

  #checkNotMissed({ kind, path, sinceZxid }: Watch, replyZxid: number): void {
    const missed = this.#appliedLog
      .changesOf(path)
      .find(
        ({ type, zxid }) => zxid > sinceZxid && zxid <= replyZxid && FIRED_BY[kind].includes(type),
      );
    if (missed === undefined) return;
    const what = `${missed.type} ${path} at ${hex(missed.zxid)}`;
    this.#fail(`returned zxid ${hex(replyZxid)} before the event for ${what}`);
  }

  /**
   * As in ZooKeeper, an exists watch misses a znode that is created and deleted during a
   * disconnection.
   */
  #excuseExistWatches(zxid: number): void {
    for (const [key, { kind, path }] of this.#watches) {
      if (kind !== "exist") continue;
      const isAbsent = lastCreateOrDelete(this.#appliedLog.changesOf(path), zxid) !== "nodeCreated";
      if (isAbsent) this.#watches.set(key, { kind, path, sinceZxid: zxid });
    }
  }

  #fail(what: string): void {
    this.#reportViolation(`${this.#server} ${what} (to ${this.#client})`);
  }
}

/** Returns the type of the last create or delete event up to a zxid. */
function lastCreateOrDelete(changes: readonly Change[], upTo: number): string | undefined {
  const types = ["nodeCreated", "nodeDeleted"];
  return changes.findLast(({ type, zxid }) => zxid <= upTo && types.includes(type))?.type;
}

function kindOf({ op }: WireRequest, error: number): WatchKind | undefined {
  if (op === OPCODES.exists && error === ERRORS.NONODE) return "exist";
  if (error !== ERRORS.OK) return undefined;
  if (op === OPCODES.exists || op === OPCODES.getData) return "data";
  return op === OPCODES.getChildren || op === OPCODES.getChildren2 ? "child" : undefined;
}

function keyOf(kind: WatchKind, path: string): string {
  return `${kind} ${path}`;
}

function hex(zxid: number): string {
  return `0x${zxid.toString(16)}`;
}
