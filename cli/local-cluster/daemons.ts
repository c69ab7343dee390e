/** The daemons of a cluster on this machine: each is `kelp` with these words, and says with its first line that it serves. */
import { join } from "node:path";
import {
  addressOf,
  coordinatorOf,
  gatewayIds,
  hostAddressOf,
  keyPath,
  type Layout,
  monitorIds,
  type OsdPlace,
  osdDirectory,
} from "./layout.ts";
import { osdMemory } from "./memory.ts";

/** So that a daemon that is gone is missed soon; a machine of its own has no busy network. */
export const SESSION_MS = 4_000;
const SESSION_TIMEOUT = `${SESSION_MS}ms`;

/** Who stands on whom: the highest layer ends first. */
export const LAYER = { monitor: 0, osd: 1, gateway: 2 } as const;

export interface Daemon {
  readonly name: string;
  readonly layer: number;
  /** Behind `kelp`. */
  readonly words: readonly string[];
}

/** All that are to run. */
export function daemonsOf(layout: Layout, directory: string): Daemon[] {
  return [
    ...monitorIds(layout).map((id) => monitorDaemon(id, directory)),
    ...layout.osds
      .filter(({ isKilled }) => !isKilled)
      .map((osd) => osdDaemon(osd, layout, directory)),
    ...gatewayIds(layout).map((id) => gatewayDaemon(id, layout, directory)),
  ];
}

export function osdDaemon({ id, host }: OsdPlace, layout: Layout, directory: string): Daemon {
  const name = `osd.${id}`;
  const own = osdDirectory(directory, id);
  const words = ["osd", "run", "--dir", own, "--osd", `${id}`, "--host", host];
  words.push("--listen", `${hostAddressOf(layout, name)}:0`);
  const { memory } = layout;
  if (memory !== undefined) words.push("--memory", `${osdMemory(memory, layout)}`);
  return { name, layer: LAYER.osd, words: [...words, ...placeWords(layout, directory)] };
}

function monitorDaemon(id: number, directory: string): Daemon {
  const name = `mon.${id}`;
  const words = ["monitor", "--config", join(directory, name, "zoo.cfg")];
  return { name, layer: LAYER.monitor, words: [...words, "--session-timeout", SESSION_TIMEOUT] };
}

function gatewayDaemon(id: number, layout: Layout, directory: string): Daemon {
  const name = `gateway.${id}`;
  const listen = [
    "--listen",
    addressOf(layout, name),
    "--admin",
    addressOf(layout, `${name} admin`),
  ];
  const words = ["gateway", "run", ...listen, ...placeWords(layout, directory)];
  return { name, layer: LAYER.gateway, words };
}

function placeWords(layout: Layout, directory: string): string[] {
  const place = ["--coordinator", coordinatorOf(layout), "--key-file", keyPath(directory)];
  return [...place, "--session-timeout", SESSION_TIMEOUT];
}

/** The controller runs in the monitors' processes: three that stand for election, and no further process. */
export function zooCfg(id: number, layout: Layout, directory: string): string {
  const { ports } = layout;
  const address = hostAddressOf(layout, `mon.${id}`);
  const servers = monitorIds(layout).map((each) => {
    const peers = ports[`mon.${each} peers`] ?? 0;
    const host = hostAddressOf(layout, `mon.${each}`);
    // Nobody listens at the second port, which ZooKeeper has for elections.
    return `server.${each}=${host}:${peers}:${peers + 1_000};${addressOf(layout, `mon.${each}`)}`;
  });
  return [
    "# Written anew by every start of kelp up.",
    `dataDir=${join(directory, `mon.${id}`)}`,
    `kelp.clusterKeyFile=${keyPath(directory)}`,
    `kelp.controllerAddress=${address}`,
    `kelp.controllerPort=${ports[`mon.${id} controller`]}`,
    ...(servers.length > 1
      ? servers
      : [`clientPortAddress=${address}`, `clientPort=${ports[`mon.${id}`]}`]),
    "",
  ].join("\n");
}
