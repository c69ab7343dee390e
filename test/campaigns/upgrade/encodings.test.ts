/** Detects a change of a record or message. See docs/internals/runtime.md. */
import { readdirSync } from "node:fs";
import { expect, test } from "vitest";
import { SUPPORTED_PROTOCOL } from "../../../cluster/wire/handshake.ts";
import { RULES_VERSION } from "../../../monitor/tree/state.ts";
import { listAcceptedFutureSamples, readSamples, reencodeSamples } from "./recorded-samples.ts";
import { isReleased, listFormatReleases, RELEASES } from "./releases.ts";

test("the recorded samples decode to the same values, and encode to the same bytes", async () => {
  expect(await reencodeSamples()).toEqual(readSamples());
}, 90_000);

test("a later version of a record, or a longer one, is refused instead of misread", async () => {
  expect(await listAcceptedFutureSamples()).toEqual([]);
}, 90_000);

test("one feature gates all formats of a release", () => {
  const releases = listFormatReleases();
  // A second feature needs the first one to be released.
  expect(releases.slice(0, -1).filter((version) => !isReleased(version))).toEqual([]);
  const files = readdirSync(RELEASES).filter((name) => name.endsWith(".tsv"));
  expect(releases.map((version) => `${version}.tsv`)).toEqual(expect.arrayContaining(files));
});

test("daemons of the baseline for rolling upgrades can connect", () => {
  expect(SUPPORTED_PROTOCOL).toMatchObject({ minVersion: 16, requiredFeatures: [] });
});

test("the monitors' apply logic keeps its version until an ensemble can negotiate one", () => {
  expect(RULES_VERSION).toBe(1);
});
