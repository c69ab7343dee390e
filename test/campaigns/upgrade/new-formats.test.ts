/** An older daemon rejects a new message, variant or field. See docs/internals/runtime.md. */
import { expect, test } from "vitest";
import { listNewSamples } from "./recorded-samples.ts";

test("every format is recorded", { timeout: 300_000 }, async () => {
  const advice =
    "gate the new format with the next release's feature, then run npm run record-formats";
  expect(await listNewSamples(), advice).toEqual([]);
});
