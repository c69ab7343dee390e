import { expect, test } from "vitest";
import { AdaptiveTimeout, TIMEOUT_RECOVERY_MS } from "../../../cluster/base/adaptive-timeout.ts";

test.each([
  ["ordinary delays", [0, 50], 100],
  ["a near miss", [51], 200],
  ["one long pause", [700], 200],
  ["a repeated delay", [150, 150, 150, 150], 400],
  ["repeated long pauses", [700, 700, 700, 700, 700], 800],
  ["an outage", [801, Number.POSITIVE_INFINITY], 100],
])("the timeout after %s", (_, delaysMs, expectedMs) => {
  const timeout = new AdaptiveTimeout(100, 800);
  for (const delayMs of delaysMs) timeout.observe(delayMs, 0);
  expect(timeout.currentMs(0)).toBe(expectedMs);
});

test("the timeout recovers as far as the delays allow", () => {
  const timeout = new AdaptiveTimeout(100, 800);
  for (const delayMs of [700, 700, 700]) timeout.observe(delayMs, 0);
  const endMs = 10 * TIMEOUT_RECOVERY_MS;
  for (let nowMs = 0; nowMs <= endMs; nowMs += 1_000) timeout.observe(60, nowMs);
  expect(timeout.currentMs(endMs)).toBe(200);
  expect(timeout.currentMs(endMs + TIMEOUT_RECOVERY_MS)).toBe(100);
});
