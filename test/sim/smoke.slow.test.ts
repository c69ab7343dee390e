/** One seed of each main scenario. The *.long.test.ts files and .ci/run try many more. */

import { test } from "vitest";
import { cluster } from "./cluster/cluster.ts";
import { controllers } from "./controller/controllers.ts";
import { runSeeds } from "./engine/seeds.ts";
import { monitors } from "./monitor/monitors.ts";

test.each(Object.entries({ cluster, controllers, monitors }))(
  "the %s scenario passes seed 1",
  async (_, createScenario) => {
    await runSeeds(createScenario, [1]);
  },
  120_000,
);
