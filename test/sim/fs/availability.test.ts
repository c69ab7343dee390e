/** How long calls wait after a failure, on a full simulated cluster with default settings. */
import { expect, test } from "vitest";
import type { PeerName } from "../../../cluster/base/ids.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { osdName } from "../controller/daemons.ts";
import { runSeeds } from "../engine/seeds.ts";
import type { Scenario } from "../engine/simulation.ts";
import type { ClusterOptions } from "../volumes/backend.ts";
import { FullFileCluster } from "./backend.ts";
import { startWorkload } from "./file-systems.ts";
import { Mount } from "./mount.ts";
import { at } from "./script.ts";
import { World } from "./world.ts";

const FILE_COUNT = 12;

/** `primaries` receives the name of each OSD that handles a client's operation. */
async function cutOffActiveServer(world: World, primaries: Set<PeerName>): Promise<void> {
  const { scheduler } = world.simulation;
  const { streams } = world.backend as FullFileCluster;
  const mount = new Mount(world, await world.createFileSystem("test"));
  const { node } = world.startServer();
  const inos: number[] = [];
  while (inos.length < FILE_COUNT)
    inos.push(Number(await mount.create(at(`${inos.length}`), { type: "file" })));
  world.startServer();
  const writeAll = () => Promise.all(inos.map((ino) => mount.write(ino, 0, 10)));
  await Promise.all([writeAll(), world.sleep(3_000)]);
  // Only a link to an OSD that the writes need makes them wait.
  primaries.clear();
  await writeAll();
  const names = [...primaries].slice(0, 2);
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
  const primaries = new Set<PeerName>();
  const settings: ClusterOptions = {
    controllerSettings: loadConfig(controllerConfig, {}).values,
    osdSettings: loadConfig(osdConfig, {}).values,
    wrapHandler: ({ osd }, handler) => ({
      ...handler,
      handleRequest: (received, context) => {
        if (received.message.type === "operate") primaries.add(osdName(osd));
        return handler.handleRequest(received, context);
      },
    }),
  };
  const build: Scenario["build"] = (simulation) =>
    startWorkload(
      new World(simulation, (streams) => new FullFileCluster(simulation, streams, settings)),
      (world) => cutOffActiveServer(world, primaries),
    );
  const scenario = { name: "availability", description: "", build, tolerates: [] };
  await runSeeds(() => ({ ...scenario, faultPhaseMs: { min: 0, max: 0 } }), [1]);
});
