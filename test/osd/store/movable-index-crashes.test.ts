import { test } from "vitest";
import { cutPowerAtEachEvent } from "../../sim/engine/crash-points.ts";
import { prepareMove, TwoDevices } from "./movable-index-cases.ts";

test.each(["/ssd", "/hdd"])(
  "a power loss at any step of a move to %s loses nothing",
  { timeout: 120_000 },
  (target) =>
    cutPowerAtEachEvent(
      (seed) => new TwoDevices(seed),
      (host) => prepareMove(host, target),
      [0, 0.5, 0.5, 0.5, 1],
    ),
);
