/**
 * The watches of a server's connections. Given a change to the tree, it returns each connection to
 * notify once.
 *
 * As in ZooKeeper, there is a data table, which includes watches on missing znodes, and a child
 * table. A persistent watch is in both, and a deletion triggers both. Watch memory is limited per
 * connection, per principal and in total; at the limit, new watches are rejected.
 */
import { CLUSTER, Ledger } from "../../cluster/net/ledger.ts";
import { WATCHER_TYPES, type WatcherType } from "../../cluster/zookeeper/protocol/records.ts";
import type { TriggerType } from "../tree/batch.ts";

/** Memory charged per watch in addition to its path. */
export const WATCH_OVERHEAD = 128;
/** The fraction that a principal may use of the memory that the others leave (invariant R11). */
const PRINCIPAL_SHARE = 0.8;

/** The watcher type in removeWatches and checkWatches requests. */
export type WatcherCode = (typeof WATCHER_TYPES)[WatcherType];

export type WatchKind = "data" | "child";

export interface WatchLimits {
  readonly maxBytesPerConnection: number;
  readonly maxBytes: number;
  /** The fraction of `maxBytes` that a connection can fill; the rest is reserved. */
  readonly shareOf: (connection: number) => number;
  readonly principalOf: (connection: number) => string;
}

export class WatchTable {
  readonly data = new WatchIndex();
  readonly child = new WatchIndex();
  readonly #limits: WatchLimits;
  readonly #bytes = new Ledger<number>();
  readonly #fired = new Set<number>();
  readonly #removed: number[] = [];

  constructor(limits: WatchLimits) {
    this.#limits = limits;
  }

  get size(): number {
    return this.data.size + this.child.size;
  }

  /** Returns false, and changes nothing, if a watch limit is reached. */
  add(kind: WatchKind, connection: number, path: string): boolean {
    return this.#add(this[kind], { connection, path, mode: WATCH_MODES.standard });
  }

  /** Adds a persistent watch to both tables. */
  addPersistent(connection: number, path: string, isRecursive: boolean): boolean {
    const mode = isRecursive ? WATCH_MODES.recursive : WATCH_MODES.persistent;
    if (!this.#hasCapacity(connection, 2 * watchCost(path))) return false;
    this.#add(this.data, { connection, path, mode });
    this.#add(this.child, { connection, path, mode });
    return true;
  }

  /** Returns false if there was no such watch. */
  remove(type: WatcherCode, connection: number, path: string): boolean {
    const child = type !== WATCHER_TYPES.data && this.#remove(this.child, connection, path);
    const data = type !== WATCHER_TYPES.children && this.#remove(this.data, connection, path);
    return child || data;
  }

  /**
   * Whether any connection watches the path. ZooKeeper 3.8 does not check that it is the caller.
   */
  contains(type: WatcherCode, path: string): boolean {
    return (
      (type !== WATCHER_TYPES.data && this.child.has(path)) ||
      (type !== WATCHER_TYPES.children && this.data.has(path))
    );
  }

  removeConnection(connection: number): void {
    this.data.removeConnection(connection);
    this.child.removeConnection(connection);
    this.#bytes.delete(connection);
  }

  /**
   * Returns the connections to notify, and removes their one-shot watches. The set is reused by the
   * next call.
   */
  trigger(type: TriggerType, path: string): ReadonlySet<number> {
    const fired = this.#fired;
    fired.clear();
    if (type === "nodeChildrenChanged") {
      this.#trigger(this.child, path, true);
      return fired;
    }
    this.#trigger(this.data, path, false);
    if (type === "nodeDeleted") this.#trigger(this.child, path, false);
    return fired;
  }

  #trigger(index: WatchIndex, path: string, isChildrenChanged: boolean): void {
    const removed = this.#removed;
    index.trigger(path, isChildrenChanged, { fired: this.#fired, removed });
    for (const connection of removed) this.#charge(connection, -watchCost(path));
    removed.length = 0;
  }

  #add(
    index: WatchIndex,
    watch: { readonly connection: number; readonly path: string; readonly mode: WatchMode },
  ): boolean {
    const { connection, path, mode } = watch;
    const cost = watchCost(path);
    if (!this.#hasCapacity(connection, cost)) return false;
    if (index.add(connection, path, mode)) this.#charge(connection, cost);
    return true;
  }

  #remove(index: WatchIndex, connection: number, path: string): boolean {
    if (!index.remove(connection, path)) return false;
    this.#charge(connection, -watchCost(path));
    return true;
  }

  #hasCapacity(connection: number, cost: number): boolean {
    const capacity = this.#limits.maxBytes * this.#limits.shareOf(connection);
    const principal = this.#principalOf(connection);
    return (
      this.#bytes.heldBy(connection) + cost <= this.#limits.maxBytesPerConnection &&
      this.#bytes.used + cost <= capacity &&
      (principal === CLUSTER || this.#bytes.isBelowShare(principal, PRINCIPAL_SHARE, capacity))
    );
  }

  /** A connection with watches keeps its principal, or authenticating would renew its address's share. */
  #principalOf(connection: number): string {
    return this.#bytes.principalOf(connection) ?? this.#limits.principalOf(connection);
  }

  #charge(connection: number, cost: number): void {
    const bytes = this.#bytes.heldBy(connection) + cost;
    this.#bytes.set(connection, this.#principalOf(connection), bytes);
  }
}

function watchCost(path: string): number {
  return WATCH_OVERHEAD + path.length;
}

export function parseWatcherType(type: number): WatcherCode | undefined {
  const validTypes: readonly number[] = Object.values(WATCHER_TYPES);
  return validTypes.includes(type) ? (type as WatcherCode) : undefined;
}

// WatchIndex is one of the two tables, and behaves like ZooKeeper's WatchManager. A connection has
// one watch per path, and the last call sets its mode, so a read with a watch turns a persistent
// watch into a one-shot watch.
//
// Most paths have one watcher and many connections have one watch. To save memory, a collection is
// allocated only for the second element.

export const WATCH_MODES = { standard: 0, persistent: 1, recursive: 2 } as const;
export type WatchMode = (typeof WATCH_MODES)[keyof typeof WATCH_MODES];

/** One watcher packed as `connection * MODE_RADIX + mode`, or a map from connection to mode. */
type Watchers = number | Map<number, WatchMode>;
type Paths = string | Set<string>;

const MODE_RADIX = 4;

export class WatchIndex {
  readonly #byPath = new Map<string, Watchers>();
  readonly #byConnection = new Map<number, Paths>();
  #size = 0;
  /**
   * Number of recursive watches. While it is 0, `trigger` skips the walk through a path's
   * ancestors.
   */
  #recursiveCount = 0;

  /** Number of watches. */
  get size(): number {
    return this.#size;
  }

  get pathCount(): number {
    return this.#byPath.size;
  }

  get connectionCount(): number {
    return this.#byConnection.size;
  }

  /** Returns true if the connection did not already watch the path. */
  add(connection: number, path: string, mode: WatchMode): boolean {
    const previousMode = this.#setMode(connection, path, mode);
    if (mode === WATCH_MODES.recursive) this.#recursiveCount += 1;
    if (previousMode === WATCH_MODES.recursive) this.#recursiveCount -= 1;
    if (previousMode !== undefined) return false;
    this.#size += 1;
    const paths = this.#byConnection.get(connection);
    if (paths === undefined) this.#byConnection.set(connection, path);
    else if (typeof paths === "string") this.#byConnection.set(connection, new Set([paths, path]));
    else paths.add(path);
    return true;
  }

  /** Returns false if there was no such watch. */
  remove(connection: number, path: string): boolean {
    if (!this.#removeWatcher(connection, path)) return false;
    const paths = this.#byConnection.get(connection);
    if (typeof paths === "object") {
      paths.delete(path);
      if (paths.size > 0) return true;
    }
    this.#byConnection.delete(connection);
    return true;
  }

  removeConnection(connection: number): void {
    for (const path of this.pathsOf(connection)) this.#removeWatcher(connection, path);
    this.#byConnection.delete(connection);
  }

  /** Whether any connection watches the path. */
  has(path: string): boolean {
    return this.#byPath.has(path);
  }

  /**
   * Adds the connections to notify to `fired`. Removes one-shot watches and adds their connections
   * to `removed`. Recursive watches ignore child-list changes, because they fire for the child
   * itself.
   */
  trigger(
    path: string,
    isChildrenChanged: boolean,
    { fired, removed }: { readonly fired: Set<number>; readonly removed: number[] },
  ): void {
    const watchers = this.#byPath.get(path);
    if (watchers !== undefined) {
      for (const [connection, mode] of watcherEntries(watchers)) {
        if (mode === WATCH_MODES.recursive && isChildrenChanged) continue;
        fired.add(connection);
        if (mode !== WATCH_MODES.standard) continue;
        this.remove(connection, path);
        removed.push(connection);
      }
    }
    if (this.#recursiveCount === 0 || isChildrenChanged) return;
    for (let at = path; at.length > 1;) {
      const end = at.lastIndexOf("/");
      if (end < 0) return;
      at = at.slice(0, Math.max(1, end));
      this.#collectRecursive(at, fired);
    }
  }

  *pathsOf(connection: number): Iterable<string> {
    const paths = this.#byConnection.get(connection);
    if (typeof paths === "string") yield paths;
    else if (paths !== undefined) yield* paths;
  }

  *connectionsOf(path: string): Iterable<number> {
    const watchers = this.#byPath.get(path);
    if (watchers === undefined) return;
    for (const [connection] of watcherEntries(watchers)) yield connection;
  }

  paths(): Iterable<string> {
    return this.#byPath.keys();
  }

  connections(): Iterable<number> {
    return this.#byConnection.keys();
  }

  #collectRecursive(path: string, fired: Set<number>): void {
    const watchers = this.#byPath.get(path);
    if (watchers === undefined) return;
    for (const [connection, mode] of watcherEntries(watchers)) {
      if (mode === WATCH_MODES.recursive) fired.add(connection);
    }
  }

  /** Returns the previous mode, or undefined for a new watch. */
  #setMode(connection: number, path: string, mode: WatchMode): WatchMode | undefined {
    const watchers = this.#byPath.get(path);
    const packed = connection * MODE_RADIX + mode;
    if (watchers === undefined) {
      this.#byPath.set(path, packed);
      return undefined;
    }
    if (typeof watchers === "object") {
      const previousMode = watchers.get(connection);
      watchers.set(connection, mode);
      return previousMode;
    }
    const previousMode = (watchers % MODE_RADIX) as WatchMode;
    const other = (watchers - previousMode) / MODE_RADIX;
    if (other === connection) {
      this.#byPath.set(path, packed);
      return previousMode;
    }
    const both: [number, WatchMode][] = [
      [other, previousMode],
      [connection, mode],
    ];
    this.#byPath.set(path, new Map(both));
    return undefined;
  }

  #removeWatcher(connection: number, path: string): boolean {
    const watchers = this.#byPath.get(path);
    let mode: number | undefined;
    if (typeof watchers === "number") {
      if (Math.floor(watchers / MODE_RADIX) !== connection) return false;
      mode = watchers % MODE_RADIX;
      this.#byPath.delete(path);
    } else {
      mode = watchers?.get(connection);
      if (watchers === undefined || mode === undefined) return false;
      watchers.delete(connection);
      if (watchers.size === 0) this.#byPath.delete(path);
    }
    this.#size -= 1;
    if (mode === WATCH_MODES.recursive) this.#recursiveCount -= 1;
    return true;
  }
}

function watcherEntries(watchers: Watchers): Iterable<[number, WatchMode]> {
  if (typeof watchers === "object") return watchers;
  const mode = (watchers % MODE_RADIX) as WatchMode;
  return [[(watchers - mode) / MODE_RADIX, mode]];
}
