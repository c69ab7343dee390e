/**
 * Client-side watch registry. It maps events to listeners and restores the watches after a
 * reconnect. The kinds of watch are:
 *
 *   data         set by getData, or by exists on an existing znode
 *   exist        set by exists on a missing znode
 *   child        set by getChildren
 *   persistent   set by addWatch; not removed when it fires
 *   recursive    like persistent, and also covers descendants
 *
 * A listener is notified at most once per event.
 */
import { parentOf, ROOT_PATH } from "../protocol/path.ts";
import type { EventType, SetWatches2, WatcherType } from "../protocol/records.ts";

export type WatchKind = "data" | "exist" | "child" | "persistent" | "recursive";

/** Opaque listener. The table only compares identities. */
export type Watcher = object;

export interface RemovedWatch {
  readonly path: string;
  readonly type: EventType;
  readonly watchers: readonly Watcher[];
}

type WatchersByPath = Map<string, Set<Watcher>>;

/** The one-shot watch kinds that each event type triggers. */
const TRIGGERED_KINDS: Readonly<Partial<Record<EventType, readonly WatchKind[]>>> = {
  nodeCreated: ["data", "exist"],
  nodeDataChanged: ["data", "exist"],
  nodeDeleted: ["data", "exist", "child"],
  nodeChildrenChanged: ["child"],
};

const REMOVED_BY: Readonly<Record<WatcherType, readonly WatchKind[]>> = {
  data: ["data", "exist"],
  children: ["child"],
  any: ["data", "exist", "child", "persistent", "recursive"],
  persistent: ["persistent"],
  persistentRecursive: ["recursive"],
};

const REMOVAL_EVENTS: Readonly<Record<WatchKind, EventType>> = {
  data: "dataWatchRemoved",
  exist: "dataWatchRemoved",
  child: "childWatchRemoved",
  persistent: "persistentWatchRemoved",
  recursive: "persistentWatchRemoved",
};

const FIELDS: Readonly<Record<WatchKind, Exclude<keyof SetWatches2, "relativeZxid">>> = {
  data: "dataWatches",
  exist: "existWatches",
  child: "childWatches",
  persistent: "persistentWatches",
  recursive: "persistentRecursiveWatches",
};
const KINDS = Object.keys(FIELDS) as WatchKind[];

/** Maximum path bytes per setWatches request, to stay below the server's packet limit. */
export const MAX_SET_WATCHES_SIZE = 128 * 1024;
/** Upper bound on a path's encoded size. */
const pathSize = (path: string): number => 4 + 3 * path.length;

export class WatchTable {
  readonly #kinds: Readonly<Record<WatchKind, WatchersByPath>> = {
    data: new Map(),
    exist: new Map(),
    child: new Map(),
    persistent: new Map(),
    recursive: new Map(),
  };

  /** Number of distinct (path, kind) pairs. */
  get size(): number {
    return KINDS.reduce((sum, kind) => sum + this.#kinds[kind].size, 0);
  }

  add(kind: WatchKind, path: string, watcher: Watcher): void {
    const paths = this.#kinds[kind];
    const watchers = paths.get(path);
    if (watchers === undefined) paths.set(path, new Set([watcher]));
    else watchers.add(watcher);
  }

  /** Returns the listeners for an event, and removes the one-shot watches that it triggers. */
  fire(type: EventType, path: string): Watcher[] {
    const matched = new Set<Watcher>();
    for (const kind of TRIGGERED_KINDS[type] ?? []) {
      for (const watcher of this.#kinds[kind].get(path) ?? []) matched.add(watcher);
      this.#kinds[kind].delete(path);
    }
    for (const watcher of this.#kinds.persistent.get(path) ?? []) matched.add(watcher);
    // Recursive watches skip nodeChildrenChanged, because they get the child's own event.
    if (type !== "nodeChildrenChanged") this.#matchRecursive(path, matched);
    return [...matched];
  }

  #matchRecursive(path: string, matched: Set<Watcher>): void {
    const { recursive } = this.#kinds;
    if (recursive.size === 0) return;
    for (let at = path; ; at = parentOf(at)) {
      for (const watcher of recursive.get(at) ?? []) matched.add(watcher);
      if (at === ROOT_PATH || at === "") return;
    }
  }

  remove(path: string, type: WatcherType): RemovedWatch[] {
    return REMOVED_BY[type].flatMap((kind) => {
      const watchers = this.#kinds[kind].get(path);
      if (watchers === undefined) return [];
      this.#kinds[kind].delete(path);
      return [{ path, type: REMOVAL_EVENTS[kind], watchers: [...watchers] }];
    });
  }

  /** Removes all watches. Returns one "none" event per watched path. */
  clear(): RemovedWatch[] {
    const byPath = new Map<string, Set<Watcher>>();
    for (const kind of KINDS) {
      for (const [path, watchers] of this.#kinds[kind]) {
        const all = byPath.get(path) ?? new Set();
        for (const watcher of watchers) all.add(watcher);
        byPath.set(path, all);
      }
      this.#kinds[kind].clear();
    }
    return [...byPath].map(([path, all]) => ({ path, type: "none", watchers: [...all] }));
  }

  /** Builds the setWatches requests that restore all watches as of `relativeZxid`. */
  replay(relativeZxid: number): SetWatches2[] {
    const requests: SetWatches2[] = [];
    let request = emptyRequest(relativeZxid);
    let size = 0;
    for (const kind of KINDS) {
      for (const path of this.#kinds[kind].keys()) {
        if (size > 0 && size + pathSize(path) > MAX_SET_WATCHES_SIZE) {
          requests.push(request);
          request = emptyRequest(relativeZxid);
          size = 0;
        }
        request[FIELDS[kind]].push(path);
        size += pathSize(path);
      }
    }
    return size === 0 ? requests : [...requests, request];
  }
}

type MutableSetWatches = { relativeZxid: number } & Record<(typeof FIELDS)[WatchKind], string[]>;

function emptyRequest(relativeZxid: number): MutableSetWatches {
  return {
    relativeZxid,
    dataWatches: [],
    existWatches: [],
    childWatches: [],
    persistentWatches: [],
    persistentRecursiveWatches: [],
  };
}
