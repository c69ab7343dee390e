/**
 * The command line with as much of it as one call needs. Reading the code of all commands takes several times as long as most of
 * them have to do.
 */
import type { Command } from "commander";
import { commandLine } from "./args/command-line.ts";

type Register = (program: Command) => void;

const status = async () => (await import("./commands/status/status.ts")).registerStatus;

/** By the word that is typed. Completion is not among them: it knows all the others. */
const ALONE: ReadonlyMap<string, () => Promise<Register>> = new Map([
  ["balancer", async () => (await import("./commands/map/balancer.ts")).registerBalancer],
  ["bench", async () => (await import("./commands/bench/bench.ts")).registerBench],
  ["blocklist", async () => (await import("./commands/cluster/blocklist.ts")).registerBlocklist],
  ["cluster", async () => (await import("./commands/cluster/cluster.ts")).registerCluster],
  ["config", async () => (await import("./commands/cluster/config.ts")).registerConfig],
  ["controller", async () => (await import("./commands/cluster/controller.ts")).registerController],
  ["crush", async () => (await import("./commands/crush/crush.ts")).registerCrush],
  ["df", async () => (await import("./commands/pool/df.ts")).registerDf],
  ["down", async () => (await import("./commands/cluster/down.ts")).registerDown],
  ["epochs", async () => (await import("./commands/map/epochs.ts")).registerEpochs],
  ["flag", async () => (await import("./commands/cluster/flag.ts")).registerFlag],
  ["gateway", async () => (await import("./commands/gateway/gateway.ts")).registerGateway],
  ["map", async () => (await import("./commands/map/map.ts")).registerMap],
  ["monitor", async () => (await import("./commands/monitor/monitor.ts")).registerMonitor],
  ["object", async () => (await import("./commands/object/object.ts")).registerObject],
  ["osd", async () => (await import("./commands/osd/osd.ts")).registerOsd],
  ["pg", async () => (await import("./commands/pg/pg.ts")).registerPg],
  ["pool", async () => (await import("./commands/pool/pool.ts")).registerPool],
  ["quorum", async () => (await import("./commands/monitor/quorum.ts")).registerQuorum],
  ["status", status],
  ["health", status],
  ["progress", status],
  ["log", status],
  ["up", async () => (await import("./commands/cluster/up.ts")).registerUp],
  ["upmap", async () => (await import("./commands/map/upmap.ts")).registerUpmap],
  ["user", async () => (await import("./commands/gateway/user.ts")).registerUser],
  ["watch", async () => (await import("./commands/status/watch.ts")).registerWatch],
  ["znode", async () => (await import("./commands/znode/znode.ts")).registerZnode],
]);

/** `words` are those behind `kelp`. Whatever does not begin with the name of a command is for the whole. */
export async function programFor(words: readonly string[], version: string): Promise<Command> {
  const load = ALONE.get(words[0] ?? "");
  if (load !== undefined) return commandLine(version, {}, [await load()]);
  const { createProgram } = await import("./program.ts");
  return createProgram(version);
}
