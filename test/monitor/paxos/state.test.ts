import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { majorityOf } from "../../../monitor/paxos/membership.ts";
import { type RecoveredConsensus, splitPayload } from "../../../monitor/paxos/state.ts";
import { createMember, THREE } from "./builders.ts";

function entries(...slots: number[]): RecoveredConsensus["entries"] {
  return slots.map((slot) => ({ slot, entry: { round: 1, value: utf8(`${slot}`) } }));
}

describe("createConsensus", () => {
  test("sorts the members", () => {
    expect(createMember([3, 1, 2])).toMatchObject({
      membership: { voters: [1, 2, 3] },
      others: [2, 3],
    });
  });

  test.each([
    [1, 1],
    [2, 2],
    [3, 2],
    [4, 3],
    [5, 3],
    [7, 4],
  ])("gives %i members a quorum of %i", (count, majority) => {
    const members = Array.from({ length: count }, (_, index) => index + 1);
    expect(majorityOf(createMember(members).membership)).toBe(majority);
  });

  test.each([[[2, 3]], [[1, 2, 2]]])("rejects the members %j", (members) => {
    expect(() => createMember(members)).toThrow(AssertionError);
  });

  test("starts as an empty follower on an empty disk", () => {
    const state = createMember(THREE);
    expect(state).toMatchObject({ memberState: "empty", ensembleId: undefined, commit: 0 });
    expect(state.role.type).toBe("follower");
    expect(state.promise.round).toBe(0);
  });

  test("restores the disk state and commits up to the snapshot", () => {
    const identity = { ensembleId: 5, node: 1, memberState: "acceptor" } as const;
    const promise = { round: 4, node: 3 };
    const state = createMember(THREE, {
      identity,
      promise,
      entries: entries(2, 3, 4, 5),
      applied: 3,
    });
    expect(state).toMatchObject({ memberState: "acceptor", ensembleId: 5, promise, commit: 3 });
    expect([state.log.first, state.log.last]).toEqual([2, 5]);
    expect(state.accepting).toEqual({ round: 0, upTo: 3 });
  });

  test.each<[string, RecoveredConsensus["entries"], number, [number, number]]>([
    ["an empty log", [], 3, [4, 3]],
    ["a log that ends at the snapshot", entries(2, 3), 3, [2, 3]],
    ["a log that ends before the snapshot", entries(1, 2), 5, [6, 5]],
    ["a log that starts right after the snapshot", entries(4, 5), 3, [4, 5]],
  ])("recovers %s", (_what, found, applied, expected) => {
    const { log } = createMember(THREE, { entries: found, applied });
    expect([log.first, log.last]).toEqual(expected);
  });

  test("rejects a gap between the snapshot and the log", () => {
    expect(() => createMember(THREE, { entries: entries(5, 6), applied: 3 })).toThrow(
      AssertionError,
    );
  });
});

describe("splitPayload", () => {
  test("splits values at their sizes", async () => {
    await fc.assert(
      fc.property(fc.array(fc.uint8Array({ maxLength: 30 })), (values) => {
        const payload = new Uint8Array(Buffer.concat(values));
        const sizes = values.map(({ byteLength }) => byteLength);
        expect(splitPayload(sizes, payload)?.map(toHex)).toEqual(values.map(toHex));
      }),
    );
  });

  test.each([
    [[], 1],
    [[1], 0],
    [[1, 2], 2],
    [[1, 2], 4],
    [[2 ** 32 - 1], 3],
  ])("rejects the sizes %j for %i bytes", (sizes, bytes) => {
    expect(splitPayload(sizes, new Uint8Array(bytes))).toBeUndefined();
  });
});
