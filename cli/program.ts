import type { Command, OutputConfiguration } from "commander";
import { commandLine } from "./args/command-line.ts";
import { registerBench } from "./commands/bench/bench.ts";
import { registerBlocklist } from "./commands/cluster/blocklist.ts";
import { registerCluster } from "./commands/cluster/cluster.ts";
import { registerConfig } from "./commands/cluster/config.ts";
import { registerController } from "./commands/cluster/controller.ts";
import { registerDown } from "./commands/cluster/down.ts";
import { registerFlag } from "./commands/cluster/flag.ts";
import { registerUp } from "./commands/cluster/up.ts";
import { registerCompletion } from "./commands/completion/completion.ts";
import { registerCrush } from "./commands/crush/crush.ts";
import { registerGateway } from "./commands/gateway/gateway.ts";
import { registerUser } from "./commands/gateway/user.ts";
import { registerBalancer } from "./commands/map/balancer.ts";
import { registerEpochs } from "./commands/map/epochs.ts";
import { registerMap } from "./commands/map/map.ts";
import { registerUpmap } from "./commands/map/upmap.ts";
import { registerMonitor } from "./commands/monitor/monitor.ts";
import { registerQuorum } from "./commands/monitor/quorum.ts";
import { registerObject } from "./commands/object/object.ts";
import { registerOsd } from "./commands/osd/osd.ts";
import { registerPg } from "./commands/pg/pg.ts";
import { registerDf } from "./commands/pool/df.ts";
import { registerPool } from "./commands/pool/pool.ts";
import { registerStatus } from "./commands/status/status.ts";
import { registerWatch } from "./commands/status/watch.ts";
import { registerZnode } from "./commands/znode/znode.ts";

const COMMANDS = [
  registerBalancer,
  registerBench,
  registerBlocklist,
  registerCluster,
  registerCompletion,
  registerConfig,
  registerController,
  registerCrush,
  registerDf,
  registerDown,
  registerEpochs,
  registerFlag,
  registerGateway,
  registerMap,
  registerMonitor,
  registerObject,
  registerOsd,
  registerPg,
  registerPool,
  registerQuorum,
  registerStatus,
  registerUp,
  registerUpmap,
  registerUser,
  registerWatch,
  registerZnode,
];

/** The whole command line. */
export function createProgram(version: string, output: OutputConfiguration = {}): Command {
  return commandLine(version, output, COMMANDS);
}
