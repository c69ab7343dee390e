/** Kills OSDs under load, singly, in pairs and all at once. No acknowledged write may be lost. */

import { test } from "vitest";
import { createPrng, randomShuffle } from "../../cluster/base/prng.ts";
import type { OsdProcess } from "../harness/cluster/test-cluster.ts";
import { type LoadedCluster, underLoad } from "./process/under-load.ts";

/** Generous, for loaded machines. The timeouts matter only when a test fails. */
const TIMEOUT_MS = 300_000;
const LONG_TIMEOUT_MS = 1_200_000;
const { KELP_LONG } = process.env;
const isLong = KELP_LONG === "1";

/** Clients must make progress while each OSD is down. */
async function killOneByOne({ cluster, load }: LoadedCluster, kills: number): Promise<void> {
  const prng = createPrng(kills);
  let order: OsdProcess[] = [];
  for (let count = 0; count < kills; count++) {
    if (order.length === 0) order = randomShuffle(prng, [...cluster.osds.values()]);
    const osd = order.pop();
    await osd?.kill("SIGKILL");
    await load.untilAcknowledged(50);
    await osd?.start();
  }
}

async function killAtOnce(osds: readonly OsdProcess[]): Promise<void> {
  await Promise.all(osds.map((osd) => osd.kill("SIGKILL")));
  await Promise.all(osds.map((osd) => osd.start()));
}

test("killing OSDs one at a time loses no writes", { timeout: TIMEOUT_MS }, () =>
  underLoad({ osds: 4 }, (fixture) => killOneByOne(fixture, 2)),
);

test("killing all OSDs at once loses no writes", { timeout: TIMEOUT_MS }, () =>
  underLoad({ osds: 3 }, ({ cluster }) => killAtOnce([...cluster.osds.values()])),
);

test("an OSD that lost its disk is backfilled", { timeout: TIMEOUT_MS }, () =>
  underLoad({ osds: 3 }, async ({ cluster, load }) => {
    await cluster.osd(1).wipe();
    await load.untilAcknowledged(50);
    await cluster.osd(1).start();
  }),
);

test.runIf(isLong)("repeatedly killing OSDs loses no writes", { timeout: LONG_TIMEOUT_MS }, () =>
  underLoad({ osds: 5 }, (fixture) => killOneByOne(fixture, 25)),
);

test.runIf(isLong)("killing two OSDs at a time loses no writes", { timeout: LONG_TIMEOUT_MS }, () =>
  underLoad({ osds: 5 }, async ({ cluster, load }) => {
    const prng = createPrng(2);
    for (let round = 0; round < 6; round++) {
      const two = randomShuffle(prng, [...cluster.osds.values()]).slice(0, 2);
      await Promise.all(two.map((osd) => osd.kill("SIGKILL")));
      await cluster.until("both are down", ({ osds }) =>
        two.every(({ id }) => osds.get(id)?.up === false),
      );
      await Promise.all(two.map((osd) => osd.start()));
      await load.untilAcknowledged(50);
    }
  }),
);

test.runIf(isLong)(
  "repeatedly killing all OSDs loses no writes",
  { timeout: LONG_TIMEOUT_MS },
  () =>
    underLoad({ osds: 5 }, async ({ cluster, load }) => {
      for (let round = 0; round < 6; round++) {
        await killAtOnce([...cluster.osds.values()]);
        await load.untilAcknowledged(100);
      }
    }),
);
