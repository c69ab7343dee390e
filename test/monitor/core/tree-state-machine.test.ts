import { describe, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import type { KeyValue } from "../../../cluster/kv/store.ts";
import { TreeStateMachine } from "../../../monitor/core/tree-state-machine.ts";
import type { Entry } from "../../../monitor/tree/batch.ts";
import type { Tree } from "../../../monitor/tree/state.ts";

const WALL_MS = 1_700_000_000_000;

function session(connection: number): Entry {
  const password = new Uint8Array(16).fill(connection);
  return { type: "createSession", server: 1, connection, timeoutMs: 4_000, password };
}

/** Applies the first batches of an epoch, one per slot. */
function applyAll(
  machine: TreeStateMachine,
  batches: readonly (readonly Entry[])[],
  epoch = 1,
): void {
  for (const [index, entries] of batches.entries()) {
    machine.apply(index + 1, machine.encode({ epoch, index, wallMs: WALL_MS }, entries));
  }
}

function snapshotAt(machine: TreeStateMachine, slot: number): KeyValue[] {
  return machine
    .takeCheckpoint(slot)
    .flatMap((write): KeyValue[] => (write.type === "put" ? [[write.key, write.value]] : []))
    .sort(([left], [right]) => Buffer.compare(left, right));
}

describe("the tree state machine", () => {
  test("has the same safe-integer digest after the same batches", () => {
    const [left, right] = [new TreeStateMachine(), new TreeStateMachine()];
    const batches = [[], [session(1), session(2)], [session(3)]];
    applyAll(left, batches);
    applyAll(right, batches);
    expect(left.digest()).toBe(right.digest());
    expect(Number.isSafeInteger(left.digest())).toBe(true);
    applyAll(right, [[session(4)]], 2);
    expect(left.digest()).not.toBe(right.digest());
  });

  test("reports each applied entry, and none from a rejected batch", () => {
    const machine = new TreeStateMachine();
    const seen: [string, number, number][] = [];
    machine.observer = {
      entryApplied: (entry, { zxid }) => seen.push([entry.type, zxid, machine.tree.sessions.count]),
      treeReplaced: () => {},
    };
    applyAll(machine, [[], [session(1), session(2)]]);
    machine.apply(3, machine.encode({ epoch: 1, index: 7, wallMs: WALL_MS }, [session(3)]));
    const first = 2 ** 32;
    expect(seen).toEqual([
      ["createSession", first + 1, 1],
      ["createSession", first + 2, 2],
    ]);
  });

  test.each<[string, (good: number[]) => number[], boolean]>([
    ["an empty value", () => [], false],
    ["version 0", (good) => [0, ...good.slice(1)], false],
    ["a truncated batch", (good) => good.slice(0, -1), false],
    ["a batch with trailing bytes", (good) => [...good, 0], false],
    ["an unknown entry type", (good) => [...good.slice(0, 25), 1, 0, 0, 0, 99, 99], false],
    ["a batch with a newer version", (good) => [3, ...good.slice(1)], true],
    ["a newer version with a different layout", () => [7, 1], true],
  ])("is unchanged by %s", (_what, change, isNewer) => {
    const [left, right] = [new TreeStateMachine(), new TreeStateMachine()];
    for (const machine of [left, right]) applyAll(machine, [[], [session(1)]]);
    const digest = left.digest();
    const good = left.encode({ epoch: 1, index: 2, wallMs: WALL_MS }, []);
    const bad = Uint8Array.from(change([...good]));
    for (const machine of [left, right]) {
      expect(machine.apply(3, bad)).toMatchObject({ isNewer, reason: expect.any(String) });
      expect(machine.digest()).toBe(digest);
    }
    expect(left.apply(4, good)).toBeUndefined();
    expect(left.digest()).not.toBe(digest);
  });

  test("counts dirty records", () => {
    const machine = new TreeStateMachine();
    machine.takeCheckpoint(0);
    expect(machine.dirtyCount).toBe(0);
    const create = Buffer.from("\0\0\0\u0002/a\0\0\0\0\0\0\0\u0001", "latin1");
    const acl = Buffer.from("\0\0\0\u001f\0\0\0\u0005world\0\0\0\u0006anyone\0\0\0\0", "latin1");
    const source = { session: 2 ** 32 + 1, server: 1, connection: 1, sequence: 1, identities: [] };
    const body = Buffer.concat([create, acl]);
    applyAll(machine, [[], [session(1), { type: "request", ...source, op: 1, body }]]);
    expect(machine.tree.znodes.find("/a")).toBeDefined();
    expect(machine.dirtyCount).toBeGreaterThan(0);
    machine.takeCheckpoint(2);
    expect(machine.dirtyCount).toBe(0);
  });

  test("loads a snapshot and reports the replaced tree", () => {
    const machine = new TreeStateMachine();
    applyAll(machine, [[], [session(1)]]);
    const records = snapshotAt(machine, 2);
    const other = new TreeStateMachine();
    const replaced: Tree[] = [];
    other.observer = { entryApplied: () => {}, treeReplaced: (tree) => replaced.push(tree) };
    const loader = other.load();
    for (const record of records) loader.add(record);
    expect(loader.slot).toBe(2);
    expect(replaced).toEqual([]);
    loader.finish();
    expect(replaced).toEqual([other.tree]);
    expect(other.digest()).toBe(machine.digest());
  });

  test("ignores an empty snapshot and rejects a corrupt record", () => {
    const machine = new TreeStateMachine();
    const { tree } = machine;
    const loader = machine.load();
    expect(loader.slot).toBe(0);
    loader.finish();
    expect(machine.tree).toBe(tree);
    expect(() => machine.load().add([Uint8Array.of(0x7a), Uint8Array.of(9)])).toThrow(ClusterError);
  });
});
