import { expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { epoch, poolId } from "../../../cluster/base/ids.ts";
import {
  compareVersions,
  formatVersion,
  isSameVersion,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../cluster/message/object-version.ts";
import {
  type ClientMessage,
  clientRegistry,
  type Failure,
  OPERATION_FAILURES,
} from "../../../cluster/message/osd-op.ts";
import { Writer } from "../../../cluster/wire/writer.ts";

function roundTrip(message: ClientMessage): ClientMessage {
  const out = new Writer();
  const id = clientRegistry.encode(out, message);
  return clientRegistry.decode(id, out.finish());
}

test("operations and their errors round-trip", () => {
  const operation: ClientMessage = {
    type: "operate",
    pg: { pool: poolId(1), seed: 3 },
    epoch: epoch(7),
    object: "a",
    sequence: 9,
    oldestInFlight: 8,
    steps: [
      { type: "compareOmapValue", key: utf8("k"), value: undefined },
      { type: "setAttributes", attributes: new Map([["x", utf8("1")]]) },
      { type: "call", class: "lock", method: "lock", input: utf8("i") },
    ],
  };
  expect(roundTrip(operation)).toEqual(operation);
  for (const code of Object.keys(OPERATION_FAILURES) as Failure["code"][]) {
    const failed: ClientMessage = { type: "failed", code, step: 2, detail: "why" };
    expect(roundTrip(failed)).toEqual(failed);
  }
});

const version = (inEpoch: number, number: number): ObjectVersion => ({
  epoch: epoch(inEpoch),
  number,
});

test("versions are ordered by epoch, then by counter", () => {
  const sorted = [VERSION_ZERO, version(3, 8), version(3, 9), version(4, 8), version(12, 1)];
  expect([...sorted].reverse().sort(compareVersions)).toEqual(sorted);
  expect(sorted.map(formatVersion)).toEqual(["0'0", "3'8", "3'9", "4'8", "12'1"]);
  expect(isSameVersion(version(3, 8), version(3, 8))).toBe(true);
  expect(isSameVersion(version(3, 8), version(4, 8))).toBe(false);
  expect(isSameVersion(version(3, 8), version(3, 9))).toBe(false);
});
