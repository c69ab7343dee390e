import { expect, test } from "vitest";
import {
  DEFAULT_HEAP_TARGET,
  growingPercent,
  overshootsTarget,
} from "../../../cluster/runtime/gc-tuning.ts";

test.each([
  ["that is almost empty grows by the maximum percentage", 4, 400],
  ["at half the target may double", 80, 100],
  ["above the target grows by the minimum amount", 320, 20],
])("a heap %s", (_, usedMiB, percent) => {
  expect(growingPercent(usedMiB << 20, DEFAULT_HEAP_TARGET)).toBe(percent);
});

test("overshootsTarget detects a percentage that is stale after the live heap has grown", () => {
  const [before, later, muchLater] = [35, 45, 75].map((usedMiB) =>
    growingPercent(usedMiB << 20, DEFAULT_HEAP_TARGET),
  );
  expect(overshootsTarget(before ?? 0, muchLater ?? 0)).toBe(true);
  expect(overshootsTarget(later ?? 0, before ?? 0)).toBe(false);
});
