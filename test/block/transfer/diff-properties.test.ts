import { expect, test } from "vitest";
import { importDiff } from "../../../block/transfer/import-diff.ts";
import { createPrng, randomPick, randomShuffle } from "../../../cluster/base/prng.ts";
import { digest, fileOf, OBJECT, pipeOf, TransferFixture } from "./fixture.ts";
import { createHistory } from "./history.ts";

const { KELP_LONG } = process.env;
const SEEDS = Array.from({ length: KELP_LONG ? 2_000 : 24 }, (_, seed) => seed);

test.each(SEEDS)("a chain of diffs reproduces every snapshot (seed %i)", async (seed) => {
  const prng = createPrng(seed);
  // Only objects above 64 KiB can be exported as a mix of data and zeros.
  const fixture = new TransferFixture(seed % 8 === 0 ? 256 << 10 : OBJECT << (seed % 3));
  const { volumes, options } = fixture;
  await fixture.run(async () => {
    const snapshots = await createHistory(fixture, prng, 8);
    await volumes.create("b", { size: 512, objectSize: 2 * options.objectSize });
    let from: string | undefined;
    for (const name of seed % 2
      ? [...snapshots.keys()]
      : randomShuffle(prng, [...snapshots.keys()])) {
      const diff = await fixture.exportDiff(`a@${name}`, from);
      await importDiff(volumes, "b", randomPick(prng, [fileOf, pipeOf])(diff), options);
      from = name;
    }
    for (const [name, content] of snapshots) {
      expect(digest(await fixture.read(`b@${name}`)), name).toBe(digest(content));
      expect(digest(await fixture.exportImage(`a@${name}`)), name).toBe(digest(content));
    }
  });
});
