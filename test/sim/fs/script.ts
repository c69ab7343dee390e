/** Runs a directed test on the in-memory cluster, with the models' checks but no random faults. */
import type { Location } from "../../../fs/core/types.ts";
import { ROOT_INO } from "../../../fs/store/schema.ts";
import { runSeeds } from "../engine/seeds.ts";
import type { Scenario } from "../engine/simulation.ts";
import type { Request } from "../volumes/memory-backend.ts";
import { audit } from "./audit.ts";
import { MemoryFileCluster } from "./backend.ts";
import { startWorkload } from "./file-systems.ts";
import { Mount } from "./mount.ts";
import { type Server, World } from "./world.ts";

/** The inodes of /a, /a/b and /c, which exist when a script starts. The files have 300 bytes. */
export const DIRECTORY = 2;
export const FILE = 3;
export const OTHER_FILE = 4;
/** Long enough for garbage collection and a checkpoint, or for a takeover. */
export const SETTLE_MS = 6_000;

export const at = (name: string, directory = ROOT_INO): Location => ({ directory, name });

export interface Stage {
  readonly world: World;
  readonly backend: MemoryFileCluster;
  readonly mount: Mount;
  /** The active server. Another one stands by. */
  readonly server: Server;
  /** Delays the active server's matching requests until the returned function is called. */
  hold(matches: (request: Request) => boolean): () => void;
}

/** The script and the audit that follows it must finish within 60 s of virtual time. */
export async function runScript(
  script: (stage: Stage) => Promise<void>,
  cacheBytes?: number,
): Promise<void> {
  const build: Scenario["build"] = (simulation) => {
    const backend = new MemoryFileCluster(simulation);
    return startWorkload(new World(simulation, () => backend), async (world) => {
      const mount = new Mount(world, await world.createFileSystem("test"));
      const server = world.startServer(cacheBytes);
      await mount.create(at("a"), { type: "directory" });
      for (const location of [at("b", DIRECTORY), at("c")])
        await mount.write(Number(await mount.create(location, { type: "file" })), 0, 300);
      world.startServer(cacheBytes);
      await script({
        world,
        backend,
        mount,
        server,
        hold: (matches) => hold(backend, server, matches),
      });
      await audit(mount);
    });
  };
  const faultless = { tolerates: [], faultPhaseMs: { min: 0, max: 0 } };
  await runSeeds(() => ({ name: "script", description: "", build, ...faultless }), [1]);
}

function hold(
  backend: MemoryFileCluster,
  { node }: Server,
  matches: (request: Request) => boolean,
) {
  const { route } = backend;
  const held: Request[] = [];
  backend.route = (request) => {
    if (request.process === node.name && matches(request)) held.push(request);
    else route(request);
  };
  return (): void => {
    backend.route = route;
    for (const request of held) request.deliver();
  };
}
