import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  MAX_SET_WATCHES_SIZE,
  type WatchKind,
  WatchTable,
} from "../../../../cluster/zookeeper/client/watch-table.ts";
import type { EventType } from "../../../../cluster/zookeeper/protocol/records.ts";

const PERSISTENT_KINDS = ["persistent", "recursive"] as const;
const KINDS: readonly WatchKind[] = ["data", "exist", "child", ...PERSISTENT_KINDS];

function tableOfAll(path: string): { table: WatchTable; watchers: Map<object, WatchKind> } {
  const table = new WatchTable();
  const watchers = new Map<object, WatchKind>();
  for (const kind of KINDS) {
    const watcher = {};
    watchers.set(watcher, kind);
    table.add(kind, path, watcher);
  }
  return { table, watchers };
}

describe("an event", () => {
  test.each<[EventType, string, readonly WatchKind[], readonly WatchKind[]]>([
    ["nodeCreated", "/a", ["data", "exist", ...PERSISTENT_KINDS], PERSISTENT_KINDS],
    ["nodeDataChanged", "/a", ["data", "exist", ...PERSISTENT_KINDS], PERSISTENT_KINDS],
    ["nodeDeleted", "/a", KINDS, PERSISTENT_KINDS],
    ["nodeChildrenChanged", "/a", ["child", "persistent"], ["persistent"]],
    ["nodeCreated", "/a/b", ["recursive"], ["recursive"]],
    ["nodeDeleted", "/a/b/c", ["recursive"], ["recursive"]],
    ["nodeChildrenChanged", "/a/b", [], []],
    ["nodeCreated", "/ab", [], []],
    ["nodeCreated", "/", [], []],
  ])("%s %s fires %j, and if repeated %j", (type, path, first, second) => {
    const { table, watchers } = tableOfAll("/a");
    const kinds = (): unknown[] => table.fire(type, path).map((watcher) => watchers.get(watcher));
    expect(kinds()).toEqual(first);
    expect(kinds()).toEqual(second);
  });

  test("fires a recursive watch on the root", () => {
    const { table } = tableOfAll("/");
    expect(table.fire("nodeCreated", "/x/y")).toHaveLength(1);
    expect(table.fire("nodeCreated", "/")).toHaveLength(4);
  });

  test("notifies a listener once, even if several of its watches match", () => {
    const table = new WatchTable();
    const watcher = {};
    for (const kind of KINDS) table.add(kind, "/a", watcher);
    expect(table.fire("nodeDeleted", "/a")).toEqual([watcher]);
  });
});

describe("removing watches", () => {
  test.each([
    ["data", ["data", "data"], 3],
    ["children", ["child"], 4],
    ["any", ["data", "data", "child", "persistent", "persistent"], 0],
  ] as const)("of type %s reports the removal of %j watches", (type, kinds, remainingCount) => {
    const events = kinds.map((kind) => `${kind}WatchRemoved`);
    const { table } = tableOfAll("/a");
    expect(table.remove("/a", type).map((removed) => removed.type)).toEqual(events);
    expect(table.size).toBe(remainingCount);
    expect(table.remove("/a", type)).toEqual([]);
  });

  test("with clear reports each listener once per path", () => {
    const table = new WatchTable();
    const watcher = {};
    table.add("data", "/a", watcher);
    table.add("child", "/a", watcher);
    table.add("child", "/b", watcher);
    expect(table.clear()).toEqual([
      { path: "/a", type: "none", watchers: [watcher] },
      { path: "/b", type: "none", watchers: [watcher] },
    ]);
    expect(table.size).toBe(0);
  });
});

describe("replay", () => {
  test("returns no requests if there are no watches", () => {
    expect(new WatchTable().replay(5)).toEqual([]);
  });

  test("lists each kind of watch in its own field", () => {
    const { table } = tableOfAll("/a");
    expect(table.replay(5)).toEqual([
      {
        relativeZxid: 5,
        dataWatches: ["/a"],
        existWatches: ["/a"],
        childWatches: ["/a"],
        persistentWatches: ["/a"],
        persistentRecursiveWatches: ["/a"],
      },
    ]);
  });

  test("lists every watch once, in requests within the size limit", async () => {
    const path = fc
      .tuple(fc.nat(5000), fc.constantFrom(1, 10, 2000))
      .map(([id, size]) => `/${id}${"x".repeat(size)}`);
    const watches = fc.array(fc.tuple(fc.constantFrom(...KINDS), path), { maxLength: 300 });
    await fc.assert(
      fc.property(watches, (all) => {
        const table = new WatchTable();
        for (const [kind, at] of all) table.add(kind, at, {});
        const requests = table.replay(1);
        const lists = requests.map(({ relativeZxid, ...rest }) => Object.entries(rest));
        const listedWatches = lists.flatMap((entries) =>
          entries.flatMap(([kind, paths]) => paths.map((at) => `${kind} ${at}`)),
        );
        expect(new Set(listedWatches).size).toBe(listedWatches.length);
        expect(listedWatches.length).toBe(new Set(all.map(String)).size);
        for (const entries of lists) {
          const sizes = entries.flatMap(([, paths]) => paths.map((at) => 4 + at.length));
          const size = sizes.reduce((sum, one) => sum + one, 0);
          expect(size).toBeLessThanOrEqual(MAX_SET_WATCHES_SIZE);
          expect(size).toBeGreaterThan(0);
        }
      }),
      { numRuns: 30 },
    );
  });
});
