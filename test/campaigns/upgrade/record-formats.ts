/** `npm run record-formats`: appends samples of this build's new formats to the next release's file. */
import { appendFileSync } from "node:fs";
import { listNewSamples } from "./recorded-samples.ts";
import { isReleased, listFormatReleases, RELEASES } from "./releases.ts";

const samples = await listNewSamples();
if (samples.length > 0) {
  const next = listFormatReleases().find((version) => !isReleased(version));
  if (next === undefined)
    throw new Error("every feature has been released; append one to FEATURES for the next release");
  appendFileSync(`${RELEASES}/${next}.tsv`, samples.join(""));
}
process.stdout.write(`recorded ${samples.length} samples\n`);
