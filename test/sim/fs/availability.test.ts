/** How long calls wait after a failure, on a full simulated cluster with default settings. */
import { expect, test } from "vitest";
import { loadConfig } from "../../../cluster/config/config.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { runSeeds } from "../engine/seeds.ts";
import type { Scenario } from "../engine/simulation.ts";
import { FullFileCluster } from "./backend.ts";
import { startWorkload } from "./file-systems.ts";
import { Mount } from "./mount.ts";
import { at } from "./script.ts";
import { World } from "./world.ts";

const FILE_COUNT = 12;

async function cutOffActiveServer(world: World): Promise<void> {
  const { scheduler } = world.simulation;
  const { osds, streams } = world.backend as FullFileCluster;
  const mount = new Mount(world, await world.createFileSystem("test"));
  const { node } = world.startServer();
  const inos: number[] = [];
  while (inos.length < FILE_COUNT)
    inos.push(Number(await mount.create(at(`${inos.length}`), { type: "file" })));
  world.startServer();
  const writeAll = () => Promise.all(inos.map((ino) => mount.write(ino, 0, 10)));
  await Promise.all([writeAll(), world.sleep(3_000)]);
  const names = [...osds.values()].slice(0, 2).map(({ name }) => name);
  streams.addRule({
    name: "the active server's link",
    action: "drop",
    matches: ({ from, to }) => from === node.name && names.includes(to),
  });
  const startMs = scheduler.nowMs;
  await writeAll();
  expect(scheduler.nowMs - startMs).toBeLessThan(15_000);
  expect(world.counts.get("evictions")).toBe(1);
}

test("calls resume within 15 s if the server is cut off from OSDs that stay up", async () => {
  const settings = {
    controllerSettings: loadConfig(controllerConfig, {}).values,
    osdSettings: loadConfig(osdConfig, {}).values,
  };
  const build: Scenario["build"] = (simulation) =>
    startWorkload(
      new World(simulation, (streams) => new FullFileCluster(simulation, streams, settings)),
      cutOffActiveServer,
    );
  const scenario = { name: "availability", description: "", build, tolerates: [] };
  await runSeeds(() => ({ ...scenario, faultPhaseMs: { min: 0, max: 0 } }), [1]);
});
