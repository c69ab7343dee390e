import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { WATCHER_TYPES } from "../../../cluster/zookeeper/protocol/records.ts";
import type { TriggerType } from "../../../monitor/tree/batch.ts";
import {
  parseWatcherType,
  WATCH_MODES,
  WATCH_OVERHEAD,
  type WatcherCode,
  WatchIndex,
  WatchTable,
} from "../../../monitor/zookeeper/watch-table.ts";

const newTable = (limits: { maxBytesPerConnection?: number; maxBytes?: number } = {}): WatchTable =>
  new WatchTable({
    maxBytesPerConnection: 1e6,
    maxBytes: 1e6,
    shareOf: () => 1,
    principalOf: String,
    ...limits,
  });

const TYPES: readonly TriggerType[] = [
  "nodeCreated",
  "nodeDeleted",
  "nodeDataChanged",
  "nodeChildrenChanged",
];

const KINDS = ["data", "child", "persistent", "recursive"] as const;
type Kind = (typeof KINDS)[number];

interface Watch {
  readonly kind: Kind;
  readonly connection: number;
  readonly path: string;
}

function addWatch(table: WatchTable, { kind, connection, path }: Watch): boolean {
  if (kind === "data" || kind === "child") return table.add(kind, connection, path);
  return table.addPersistent(connection, path, kind === "recursive");
}

describe("the events that each watch kind receives", () => {
  const cases: [kind: Kind, created: boolean, deleted: boolean, data: boolean, child: boolean][] = [
    ["data", true, true, true, false],
    ["child", false, true, false, true],
    ["persistent", true, true, true, true],
    ["recursive", true, true, true, false],
  ];
  test.each(cases)("%s", (kind, ...expected) => {
    const fired = TYPES.map((type) => {
      const table = newTable();
      addWatch(table, { kind, connection: 1, path: "/a" });
      return table.trigger(type, "/a").has(1);
    });
    expect(fired).toEqual(expected);
  });
});

test("a deletion notifies once and removes both the data and the child watch", () => {
  const table = newTable();
  table.add("data", 1, "/a");
  table.add("child", 1, "/a");
  expect([...table.trigger("nodeDeleted", "/a")]).toEqual([1]);
  expect(table.size).toBe(0);
});

describe("removing and checking", () => {
  test.each([
    ["data", ["data"]],
    ["children", ["child"]],
    ["persistent", ["persistent"]],
    ["persistentRecursive", ["recursive"]],
    ["any", KINDS],
  ] as const)("type %s matches %j", (name, expected) => {
    const type = WATCHER_TYPES[name];
    const matched = KINDS.filter((kind) => {
      const table = newTable();
      addWatch(table, { kind, connection: 1, path: "/a" });
      expect([table.contains(type, 2, "/a"), table.remove(type, 2, "/a")]).toEqual([false, false]);
      const isPresent = table.contains(type, 1, "/a");
      expect(table.remove(type, 1, "/a")).toBe(isPresent);
      expect(table.size === 0).toBe(isPresent);
      return isPresent;
    });
    expect(matched).toEqual(expected);
  });
});

test("unknown watcher types are rejected", () => {
  const types = [-1, 0, 1, 2, 3, 4, 5, 6];
  expect(types.filter((type) => parseWatcherType(type) === type)).toEqual([1, 2, 3, 4, 5]);
});

describe("watch memory", () => {
  test("is limited per connection", () => {
    const table = newTable({ maxBytesPerConnection: 2 * (WATCH_OVERHEAD + 2) });
    expect(table.add("data", 1, "/a")).toBe(true);
    expect(table.add("data", 1, "/a")).toBe(true);
    expect(table.addPersistent(1, "/b", false)).toBe(false);
    expect(table.add("child", 1, "/a")).toBe(true);
    expect(table.add("data", 1, "/c")).toBe(false);
    expect(table.add("data", 2, "/c")).toBe(true);
    table.trigger("nodeDataChanged", "/a");
    expect(table.add("data", 1, "/c")).toBe(true);
  });

  test("stays charged until the last watch on a path is gone", () => {
    const table = newTable({ maxBytesPerConnection: 2 * (WATCH_OVERHEAD + 2) });
    table.add("data", 1, "/a");
    table.addPersistent(1, "/a", true);
    expect(table.add("data", 1, "/b")).toBe(true);
    table.trigger("nodeDataChanged", "/a");
    expect(table.add("data", 1, "/c")).toBe(false);
    table.remove(WATCHER_TYPES.persistentRecursive, 1, "/a");
    expect(table.add("data", 1, "/c")).toBe(true);
  });

  test("is limited in total", () => {
    const table = newTable({ maxBytes: 2 * (WATCH_OVERHEAD + 2) });
    for (const connection of [1, 2]) expect(table.add("data", connection, "/a")).toBe(true);
    expect(table.add("data", 3, "/a")).toBe(false);
    table.removeConnection(1);
    expect(table.add("data", 3, "/a")).toBe(true);
  });
});

const KINDS_BY_TYPE: Readonly<Record<WatcherCode, readonly Kind[]>> = {
  1: ["child"],
  2: ["data"],
  3: KINDS,
  4: ["persistent"],
  5: ["recursive"],
};

function isTriggered(watch: Watch, type: TriggerType, path: string): boolean {
  const isChildEvent = type === "nodeChildrenChanged";
  const isSamePath = watch.path === path;
  if (watch.kind === "persistent") return isSamePath;
  if (watch.kind === "data") return isSamePath && !isChildEvent;
  if (watch.kind === "child") return isSamePath && (isChildEvent || type === "nodeDeleted");
  return !isChildEvent && (isSamePath || watch.path === "/" || path.startsWith(`${watch.path}/`));
}

/** Reference model: a flat list of watches. */
class ModelTable {
  watches: Watch[] = [];

  /** ZooKeeper counts a connection and path once in each of its two tables. */
  get size(): number {
    const count = (...kinds: Kind[]): number => {
      const watches = this.watches.filter(({ kind }) => kinds.includes(kind));
      return new Set(watches.map(({ connection, path }) => `${connection} ${path}`)).size;
    };
    return count("data", "persistent", "recursive") + count("child", "persistent");
  }

  drop(condition: (watch: Watch) => boolean): boolean {
    const before = this.watches.length;
    this.watches = this.watches.filter((watch) => !condition(watch));
    return this.watches.length < before;
  }

  trigger(type: TriggerType, path: string): number[] {
    const matches = this.watches.filter((watch) => isTriggered(watch, type, path));
    this.drop((watch) => ["data", "child"].includes(watch.kind) && matches.includes(watch));
    return [...new Set(matches.map(({ connection }) => connection))].sort();
  }
}

test("the table matches the reference model", async () => {
  const path = fc.constantFrom("/", "/a", "/a/b", "/a/b/c", "/ab");
  const connection = fc.integer({ min: 1, max: 3 });
  const kind = fc.constantFrom(...KINDS);
  const call = fc.oneof(
    fc.record({ call: fc.constant("add" as const), kind, connection, path }),
    fc.record({
      call: fc.constant("remove" as const),
      type: fc.constantFrom<WatcherCode>(1, 2, 3, 4, 5),
      connection,
      path,
    }),
    fc.record({ call: fc.constant("close" as const), connection }),
    fc.record({ call: fc.constant("trigger" as const), type: fc.constantFrom(...TYPES), path }),
  );
  await fc.assert(
    fc.property(fc.array(call, { maxLength: 60 }), (calls) => {
      const table = newTable();
      const model = new ModelTable();
      for (const step of calls) {
        if (step.call === "add") {
          addWatch(table, step);
          model.watches.push(step);
        } else if (step.call === "remove") {
          const kinds = KINDS_BY_TYPE[step.type];
          const expected = model.drop(
            (w) =>
              kinds.includes(w.kind) && w.connection === step.connection && w.path === step.path,
          );
          expect(table.remove(step.type, step.connection, step.path)).toBe(expected);
        } else if (step.call === "close") {
          table.removeConnection(step.connection);
          model.drop((watch) => watch.connection === step.connection);
        } else {
          expect([...table.trigger(step.type, step.path)].sort()).toEqual(
            model.trigger(step.type, step.path),
          );
        }
        expect(table.size).toBe(model.size);
      }
    }),
    { numRuns: 500 },
  );
});

const { standard, recursive } = WATCH_MODES;

function trigger(index: WatchIndex, path: string) {
  const fired = new Set<number>();
  const removed: number[] = [];
  index.trigger(path, { fired, removed });
  return { fired: [...fired], removed };
}

test("a one-shot watch fires once, and only for its own path", () => {
  const index = new WatchIndex();
  expect(index.add(7, "/a", standard)).toBe(true);
  expect(index.add(7, "/a", standard)).toBe(false);
  expect(trigger(index, "/a/b")).toEqual({ fired: [], removed: [] });
  expect(trigger(index, "/a")).toEqual({ fired: [7], removed: [7] });
  expect(trigger(index, "/a")).toEqual({ fired: [], removed: [] });
  expect([index.size, index.pathCount, index.connectionCount]).toEqual([0, 0, 0]);
});

test("a recursive watch covers the subtree", () => {
  const index = new WatchIndex();
  index.add(7, "/a", recursive);
  index.add(8, "/", recursive);
  expect(trigger(index, "/a/b/c").fired).toEqual([7, 8]);
  expect(trigger(index, "/a").fired).toEqual([7, 8]);
  expect(trigger(index, "/").fired).toEqual([8]);
  expect(trigger(index, "/ab").fired).toEqual([8]);
  index.remove(8, "/", recursive);
  index.remove(7, "/a", recursive);
  expect(trigger(index, "/a/b/c").fired).toEqual([]);
});

test.each([false, true])("a recursive watch outlives a one-shot watch (shared: %s)", (isShared) => {
  const index = new WatchIndex();
  if (isShared) index.add(1, "/a", standard);
  index.add(7, "/a", recursive);
  index.add(7, "/a", standard);
  expect(trigger(index, "/a").removed).not.toContain(7);
  expect(trigger(index, "/a/b").fired).toEqual([7]);
  expect([index.size, index.modesOf(7, "/a")]).toEqual([1, recursive]);
});

test("removing a connection removes all its watches", () => {
  const index = new WatchIndex();
  for (const path of ["/a", "/b", "/c"]) index.add(1, path, recursive);
  index.add(2, "/b", standard);
  index.removeConnection(1);
  index.removeConnection(3);
  expect([index.size, [...index.paths()], [...index.connectionsOf("/b")]]).toEqual([
    1,
    ["/b"],
    [2],
  ]);
  expect([...index.pathsOf(2), ...index.pathsOf(1), ...index.connectionsOf("/a")]).toEqual(["/b"]);
});

test("a path without a slash has no ancestors", () => {
  const index = new WatchIndex();
  index.add(1, "", recursive);
  index.add(1, "/x", recursive);
  expect(trigger(index, "odd").fired).toEqual([]);
  expect(trigger(index, "").fired).toEqual([1]);
});
