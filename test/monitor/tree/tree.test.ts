import { describe, expect, test } from "vitest";
import {
  type Batch,
  type Entry,
  MAX_EPOCH,
  MAX_ZXID_COUNTER,
} from "../../../monitor/tree/batch.ts";
import { lastZxid } from "../../../monitor/tree/state.ts";
import { applyBatch, computeDigest, createTree } from "../../../monitor/tree/tree.ts";
import { TreeFixture } from "./tree-fixture.ts";

const CREATE_SESSION: Entry = {
  type: "createSession",
  serverId: 1,
  connection: 1,
  timeoutMs: 4000,
  password: new Uint8Array(16),
};

function batch(epoch: number, index: number, entries: readonly Entry[] = []): Batch {
  return { epoch, index, wallMs: 1, entries };
}

describe("batch ordering", () => {
  test.each([
    ["applies the first batch of epoch 1", [], [1, 0], false],
    ["applies the first batch of any epoch", [], [7, 0], false],
    ["rejects a batch when the first is missing", [], [1, 1], true],
    ["applies the next batch", [[1, 0]], [1, 1], false],
    ["rejects a duplicate", [[1, 0]], [1, 0], true],
    ["rejects a batch after a gap", [[1, 0]], [1, 2], true],
    ["applies the first batch of a later epoch", [[1, 0]], [2, 0], false],
    ["rejects a non-first batch of a later epoch", [[1, 0]], [2, 1], true],
    ["rejects the first batch of an earlier epoch", [[2, 0]], [1, 0], true],
    [
      "rejects the next batch of an earlier epoch",
      [
        [1, 0],
        [2, 0],
      ],
      [1, 1],
      true,
    ],
    ["rejects a batch of epoch 0", [], [0, 1], true],
  ] as [string, [number, number][], [number, number], boolean][])(
    "%s",
    (_, before, last, isRejected) => {
      const tree = createTree();
      for (const [epoch, index] of before) {
        expect(applyBatch(tree, batch(epoch, index)).isRejected).toBe(false);
      }
      const digest = computeDigest(tree);
      expect(applyBatch(tree, batch(...last, [CREATE_SESSION])).isRejected).toBe(isRejected);
      expect(computeDigest(tree) === digest, "a rejected batch changes nothing at all").toBe(
        isRejected,
      );
    },
  );

  test("the applied part of a deposed leader's batches is a prefix", () => {
    const tree = createTree();
    applyBatch(tree, batch(1, 0));
    // Index 1 was lost with its leader. Index 2 survived and must not be applied.
    expect(applyBatch(tree, batch(1, 2, [CREATE_SESSION]))).toEqual({ isRejected: true });
    expect(applyBatch(tree, batch(2, 0, [CREATE_SESSION])).isRejected).toBe(false);
    expect(tree.sessions.count).toBe(1);
  });
});

describe("zxids", () => {
  test("have the epoch as their upper half and restart at 1 in each epoch", () => {
    const tree = createTree();
    applyBatch(tree, batch(3, 0, [CREATE_SESSION]));
    expect(lastZxid(tree)).toBe(3 * 2 ** 32 + 1);
    applyBatch(tree, batch(MAX_EPOCH, 0));
    expect(lastZxid(tree)).toBe(MAX_EPOCH * 2 ** 32);
    expect(Number.isSafeInteger(lastZxid(tree) + MAX_ZXID_COUNTER)).toBe(true);
    expect(() => applyBatch(tree, batch(MAX_EPOCH + 1, 0))).toThrow("exceeds the maximum");
  });

  test("can run out, so batches are rejected until a new epoch starts", () => {
    const tree = createTree();
    applyBatch(tree, batch(1, 0));
    tree.counter = MAX_ZXID_COUNTER - 1;
    const two = [CREATE_SESSION, { ...CREATE_SESSION, connection: 2 }];
    expect(applyBatch(tree, batch(1, 1, two))).toEqual({ isRejected: true });
    expect(applyBatch(tree, batch(1, 1, [CREATE_SESSION])).isRejected).toBe(false);
    expect(lastZxid(tree)).toBe(2 ** 33 - 1);
    expect(applyBatch(tree, batch(1, 2, [CREATE_SESSION]))).toEqual({ isRejected: true });
    expect(applyBatch(tree, batch(2, 0, two)).isRejected).toBe(false);
  });
});

describe("the digest", () => {
  test.each<[string, (fixture: TreeFixture) => unknown]>([
    ["a node", (fixture) => fixture.create(fixture.connect(), "/a")],
    ["a session", (fixture) => fixture.connect()],
    ["settings", (fixture) => fixture.settings({ skipAcl: true })],
    ["an empty batch", (fixture) => fixture.batch()],
  ])("changes with %s", (_, change) => {
    const fixture = new TreeFixture();
    fixture.batch();
    const before = computeDigest(fixture.tree);
    change(fixture);
    expect(computeDigest(fixture.tree)).not.toBe(before);
  });
});
