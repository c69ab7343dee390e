/** Detects a change of a record or message. See docs/internals/formats.md. */
import { expect, test } from "vitest";
import { SUPPORTED_PROTOCOL } from "../../../cluster/wire/handshake.ts";
import { RULES_VERSION } from "../../../monitor/tree/state.ts";
import { readSamples, reencodeSamples } from "./recorded-samples.ts";

test("the recorded samples decode to the same values, and encode to the same bytes", async () => {
  expect(await reencodeSamples()).toEqual(readSamples());
}, 90_000);

test("daemons of the baseline for rolling upgrades can connect", () => {
  expect(SUPPORTED_PROTOCOL).toMatchObject({ minVersion: 16, requiredFeatures: [] });
});

test("the monitors' apply logic keeps its version until an ensemble can negotiate one", () => {
  expect(RULES_VERSION).toBe(1);
});
