import { expect, test } from "vitest";
import { PayloadReader } from "../../../osd/op/payload-reader.ts";

test("steps take their bytes one after the other, without copies", () => {
  const payload = Uint8Array.of(1, 2, 3);
  const reader = new PayloadReader(payload);
  expect(reader.take(2)).toEqual(Uint8Array.of(1, 2));
  expect(reader.take(0)).toEqual(Uint8Array.of());
  expect(reader.take(1).buffer).toBe(payload.buffer);
  expect(() => reader.finish()).not.toThrow();
});

test("what is missing or left over is refused", () => {
  const reader = new PayloadReader(Uint8Array.of(1, 2, 3));
  reader.take(1);
  expect(() => reader.take(3)).toThrow("writes 3 bytes, and the payload has 2 left");
  expect(() => reader.finish()).toThrow("2 bytes that no step writes");
});
