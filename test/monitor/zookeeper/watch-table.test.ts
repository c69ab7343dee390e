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

describe("the events that each watch kind receives", () => {
  type Kind = "data" | "child" | "persistent" | "recursive";
  const cases: [kind: Kind, created: boolean, deleted: boolean, data: boolean, child: boolean][] = [
    ["data", true, true, true, false],
    ["child", false, true, false, true],
    ["persistent", true, true, true, true],
    ["recursive", true, true, true, false],
  ];
  test.each(cases)("%s", (kind, ...expected) => {
    const fired = TYPES.map((type) => {
      const table = newTable();
      if (kind === "data" || kind === "child") table.add(kind, 1, "/a");
      else table.addPersistent(1, "/a", kind === "recursive");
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
    [WATCHER_TYPES.data, true, false],
    [WATCHER_TYPES.children, false, true],
    [WATCHER_TYPES.any, true, true],
  ])("type %i", (type, data, child) => {
    const table = newTable();
    table.add("data", 1, "/a");
    expect(table.contains(type, "/a")).toBe(data);
    expect(table.remove(type, 1, "/a")).toBe(data);
    table.add("child", 1, "/b");
    expect(table.remove(type, 1, "/b")).toBe(child);
    expect(table.remove(type, 1, "/b")).toBe(false);
  });

  test("a check matches any connection's watch, as in ZooKeeper", () => {
    const table = newTable();
    table.add("data", 1, "/a");
    expect(table.contains(WATCHER_TYPES.data, "/a")).toBe(true);
    expect(table.remove(WATCHER_TYPES.data, 2, "/a")).toBe(false);
  });
});

test("unknown watcher types are rejected", () => {
  expect([0, 1, 2, 3, 4, -1].map(parseWatcherType)).toEqual([
    undefined,
    1,
    2,
    3,
    undefined,
    undefined,
  ]);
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

  test("is limited in total", () => {
    const table = newTable({ maxBytes: 2 * (WATCH_OVERHEAD + 2) });
    for (const connection of [1, 2]) expect(table.add("data", connection, "/a")).toBe(true);
    expect(table.add("data", 3, "/a")).toBe(false);
    table.removeConnection(1);
    expect(table.add("data", 3, "/a")).toBe(true);
  });
});

/** Reference model: a flat list of watches. */
class ModelTable {
  watches: { kind: "data" | "child"; connection: number; path: string; mode: string }[] = [];

  set(kind: "data" | "child", connection: number, path: string, mode: string): void {
    this.drop((w) => w.kind === kind && w.connection === connection && w.path === path);
    this.watches.push({ kind, connection, path, mode });
  }

  drop(condition: (watch: ModelTable["watches"][number]) => boolean): boolean {
    const before = this.watches.length;
    this.watches = this.watches.filter((watch) => !condition(watch));
    return this.watches.length < before;
  }

  trigger(type: TriggerType, path: string): number[] {
    const kinds =
      type === "nodeChildrenChanged"
        ? ["child"]
        : type === "nodeDeleted"
          ? ["data", "child"]
          : ["data"];
    const matches = this.watches.filter(({ kind, path: watchPath, mode }) => {
      if (!kinds.includes(kind)) return false;
      if (mode !== "recursive") return watchPath === path;
      if (type === "nodeChildrenChanged") return false;
      return watchPath === path || watchPath === "/" || path.startsWith(`${watchPath}/`);
    });
    this.drop((watch) => watch.mode === "standard" && matches.includes(watch));
    return [...new Set(matches.map(({ connection }) => connection))].sort();
  }
}

test("the table matches the reference model", async () => {
  const path = fc.constantFrom("/", "/a", "/a/b", "/a/b/c", "/ab");
  const connection = fc.integer({ min: 1, max: 3 });
  const kind = fc.constantFrom<"data" | "child">("data", "child");
  const call = fc.oneof(
    fc.record({ call: fc.constant("add" as const), kind, connection, path }),
    fc.record({ call: fc.constant("persist" as const), connection, path, recursive: fc.boolean() }),
    fc.record({
      call: fc.constant("remove" as const),
      type: fc.constantFrom<WatcherCode>(1, 2, 3),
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
          table.add(step.kind, step.connection, step.path);
          model.set(step.kind, step.connection, step.path, "standard");
        } else if (step.call === "persist") {
          table.addPersistent(step.connection, step.path, step.recursive);
          const mode = step.recursive ? "recursive" : "persistent";
          for (const each of ["data", "child"] as const) {
            model.set(each, step.connection, step.path, mode);
          }
        } else if (step.call === "remove") {
          const kinds = [[], ["child"], ["data"], ["data", "child"]][step.type] ?? [];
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
        expect(table.size).toBe(model.watches.length);
      }
    }),
    { numRuns: 500 },
  );
});

const { standard, recursive } = WATCH_MODES;

function trigger(index: WatchIndex, path: string, isChildrenChanged = false) {
  const fired = new Set<number>();
  const removed: number[] = [];
  index.trigger(path, isChildrenChanged, { fired, removed });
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

test("a recursive watch covers the subtree but not child-list changes", () => {
  const index = new WatchIndex();
  index.add(7, "/a", recursive);
  index.add(8, "/", recursive);
  expect(trigger(index, "/a/b/c").fired).toEqual([7, 8]);
  expect(trigger(index, "/a").fired).toEqual([7, 8]);
  expect(trigger(index, "/").fired).toEqual([8]);
  expect(trigger(index, "/ab").fired).toEqual([8]);
  expect(trigger(index, "/a", true).fired).toEqual([]);
  index.remove(8, "/");
  index.remove(7, "/a");
  expect(trigger(index, "/a/b/c").fired).toEqual([]);
});

test("the last call sets the mode, so a read makes a persistent watch one-shot", () => {
  const index = new WatchIndex();
  for (const other of [false, true]) {
    if (other) index.add(1, "/a", standard);
    index.add(7, "/a", recursive);
    index.add(7, "/a", standard);
    expect(trigger(index, "/a/b").fired).toEqual([]);
    expect(trigger(index, "/a").removed).toContain(7);
    expect(index.size).toBe(0);
  }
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
