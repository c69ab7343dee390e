import type { Command, OutputConfiguration } from "commander";
import { registerBalancer } from "./command/balancer.ts";
import { registerBench } from "./command/bench.ts";
import { registerBlocklist } from "./command/blocklist.ts";
import { registerCluster } from "./command/cluster.ts";
import { registerCompletion } from "./command/completion.ts";
import { registerConfig } from "./command/config.ts";
import { registerController } from "./command/controller.ts";
import { registerCrush } from "./command/crush.ts";
import { registerDf } from "./command/df.ts";
import { registerDown } from "./command/down.ts";
import { registerEpochs } from "./command/epochs.ts";
import { registerFlag } from "./command/flag.ts";
import { registerGateway } from "./command/gateway.ts";
import { registerMap } from "./command/map.ts";
import { registerMonitor } from "./command/monitor.ts";
import { registerObject } from "./command/object.ts";
import { registerOsd } from "./command/osd.ts";
import { registerPg } from "./command/pg.ts";
import { registerPool } from "./command/pool.ts";
import { registerQuorum } from "./command/quorum.ts";
import { registerStatus } from "./command/status.ts";
import { registerUp } from "./command/up.ts";
import { registerUpmap } from "./command/upmap.ts";
import { registerUser } from "./command/user.ts";
import { registerWatch } from "./command/watch.ts";
import { registerZnode } from "./command/znode.ts";
import { commandLine } from "./command-line.ts";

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
