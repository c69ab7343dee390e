import { describe, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import type { KeyValue } from "../../../cluster/kv/store.ts";
import { OPCODES } from "../../../cluster/zookeeper/protocol/records.ts";
import { TreeStateMachine } from "../../../monitor/core/tree-state-machine.ts";
import type { Entry } from "../../../monitor/tree/batch.ts";
import type { Tree } from "../../../monitor/tree/state.ts";
import { CREATE_BODY, createSession } from "./core-fixture.ts";

const WALL_MS = 1_700_000_000_000;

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
    const batches = [[], [createSession(1), createSession(2)], [createSession(3)]];
    applyAll(left, batches);
    applyAll(right, batches);
    expect(left.digest()).toBe(right.digest());
    expect(Number.isSafeInteger(left.digest())).toBe(true);
    applyAll(right, [[createSession(4)]], 2);
    expect(left.digest()).not.toBe(right.digest());
  });

  test("reports each applied entry, and none from a rejected batch", () => {
    const machine = new TreeStateMachine();
    const observed: [string, number, number][] = [];
    machine.observer = {
      entryApplied: (entry, { zxid }) =>
        observed.push([entry.type, zxid, machine.tree.sessions.count]),
      treeReplaced: () => {},
    };
    applyAll(machine, [[], [createSession(1), createSession(2)]]);
    machine.apply(3, machine.encode({ epoch: 1, index: 7, wallMs: WALL_MS }, [createSession(3)]));
    const first = 2 ** 32;
    expect(observed).toEqual([
      ["createSession", first + 1, 1],
      ["createSession", first + 2, 2],
    ]);
  });

  test.each<[string, (validBytes: number[]) => number[], boolean]>([
    ["an empty value", () => [], false],
    ["version 0", (validBytes) => [0, ...validBytes.slice(1)], false],
    ["a truncated batch", (validBytes) => validBytes.slice(0, -1), false],
    ["a batch with trailing bytes", (validBytes) => [...validBytes, 0], false],
    [
      "an unknown entry type",
      (validBytes) => [...validBytes.slice(0, 25), 1, 0, 0, 0, 99, 99],
      false,
    ],
    ["a batch with a newer version", (validBytes) => [5, ...validBytes.slice(1)], true],
    ["a newer version with a different layout", () => [7, 1], true],
  ])("is unchanged by %s", (_what, change, isNewer) => {
    const [left, right] = [new TreeStateMachine(), new TreeStateMachine()];
    for (const machine of [left, right]) applyAll(machine, [[], [createSession(1)]]);
    const digest = left.digest();
    const validBytes = left.encode({ epoch: 1, index: 2, wallMs: WALL_MS }, []);
    const invalidBytes = Uint8Array.from(change([...validBytes]));
    for (const machine of [left, right]) {
      expect(machine.apply(3, invalidBytes)).toMatchObject({ isNewer, reason: expect.any(String) });
      expect(machine.digest()).toBe(digest);
    }
    expect(left.apply(4, validBytes)).toBeUndefined();
    expect(left.digest()).not.toBe(digest);
  });

  test("counts dirty records", () => {
    const machine = new TreeStateMachine();
    machine.takeCheckpoint(0);
    expect(machine.dirtyCount).toBe(0);
    const source = {
      session: 2 ** 32 + 1,
      serverId: 9,
      connection: 1,
      sequence: 1,
      identities: [],
    };
    const request = { type: "request", ...source, op: OPCODES.create, body: CREATE_BODY } as const;
    applyAll(machine, [[], [createSession(1), request]]);
    expect(machine.tree.znodes.find("/a")).toBeDefined();
    expect(machine.dirtyCount).toBeGreaterThan(0);
    machine.takeCheckpoint(2);
    expect(machine.dirtyCount).toBe(0);
  });

  test("loads a snapshot and reports the replaced tree", () => {
    const machine = new TreeStateMachine();
    applyAll(machine, [[], [createSession(1)]]);
    const records = snapshotAt(machine, 2);
    const other = new TreeStateMachine();
    const replacedTrees: Tree[] = [];
    other.observer = { entryApplied: () => {}, treeReplaced: (tree) => replacedTrees.push(tree) };
    const loader = other.load();
    for (const record of records) loader.add(record);
    expect(loader.slot).toBe(2);
    expect(replacedTrees).toEqual([]);
    loader.finish();
    expect(replacedTrees).toEqual([other.tree]);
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
