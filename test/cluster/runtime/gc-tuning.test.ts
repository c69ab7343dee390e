import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import {
  chooseBufferFlag,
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

test.each([
  [240, /^--external/],
  [241, /^--no-external/],
])("chooses how to limit buffers that could grow by %i MiB", (growthMiB, flag) => {
  expect(chooseBufferFlag(growthMiB << 20, DEFAULT_HEAP_TARGET)).toMatch(flag);
});

test("this version of Node accepts the buffer flags that it is given", () => {
  const flags = [0, Infinity].map((bytes) => chooseBufferFlag(bytes, DEFAULT_HEAP_TARGET));
  for (const flag of flags) expect(spawnSync(process.execPath, [flag, "-e", "0"]).status).toBe(0);
});
