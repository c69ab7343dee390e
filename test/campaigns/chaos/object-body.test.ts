import { expect, test } from "vitest";
import { createBody, identifyWrite } from "./object-body.ts";

const SIZES = [1, 20, 127, 128, 129, 100_000];

test.each(SIZES.slice(1))("a body of %i bytes identifies its write", (size) => {
  expect(createBody("w1", size)).toHaveLength(size);
  expect(identifyWrite(createBody("w1", size))).toBe("w1");
});

test("detects mixed, reordered, truncated and corrupt bodies", () => {
  const [one, other] = [createBody("w1", 1_000), createBody("w2", 1_000)];
  const flipped = Buffer.from(one);
  flipped[700] = (flipped[700] ?? 0) ^ 1;
  const torn = [
    Buffer.concat([one.subarray(0, 512), other.subarray(512)]),
    Buffer.concat([one.subarray(0, 256), one.subarray(0, 256), one.subarray(512)]),
    one.subarray(0, 900),
    Buffer.concat([one, one]),
    flipped,
    Buffer.alloc(1_000),
    Buffer.alloc(0),
  ];
  for (const bytes of torn) expect(identifyWrite(bytes)).toBeUndefined();
});
