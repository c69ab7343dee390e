import { expect, test } from "vitest";
import { growingPercent, growsTooFar, USUAL_HEAP } from "../../../cluster/runtime/gc-tuning.ts";

test.each([
  ["that is almost empty grows fast, and not without bound", 4, 400],
  ["of which half is in use grows by as much again", 80, 100],
  ["that is full grows by a part", 320, 20],
])("a heap %s", (_, usedMiB, percent) => {
  expect(growingPercent(usedMiB << 20, USUAL_HEAP)).toBe(percent);
});

test("a heap of which much more is in use than before is too large for what V8 went by", () => {
  const [before, later, muchLater] = [35, 45, 75].map((usedMiB) =>
    growingPercent(usedMiB << 20, USUAL_HEAP),
  );
  expect(growsTooFar(before ?? 0, muchLater ?? 0)).toBe(true);
  expect(growsTooFar(later ?? 0, before ?? 0)).toBe(false);
});
