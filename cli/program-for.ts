/**
 * The command line with as much of it as one call needs. Reading the code of all commands takes several times as long as most of
 * them have to do.
 */
import type { Command } from "commander";
import { commandLine } from "./command-line.ts";

type Register = (program: Command) => void;

const status = async () => (await import("./command/status.ts")).registerStatus;

/** By the word that is typed. Completion is not among them: it knows all the others. */
const ALONE: ReadonlyMap<string, () => Promise<Register>> = new Map([
  ["balancer", async () => (await import("./command/balancer.ts")).registerBalancer],
  ["bench", async () => (await import("./command/bench.ts")).registerBench],
  ["blocklist", async () => (await import("./command/blocklist.ts")).registerBlocklist],
  ["cluster", async () => (await import("./command/cluster.ts")).registerCluster],
  ["config", async () => (await import("./command/config.ts")).registerConfig],
  ["controller", async () => (await import("./command/controller.ts")).registerController],
  ["crush", async () => (await import("./command/crush.ts")).registerCrush],
  ["df", async () => (await import("./command/df.ts")).registerDf],
  ["down", async () => (await import("./command/down.ts")).registerDown],
  ["epochs", async () => (await import("./command/epochs.ts")).registerEpochs],
  ["flag", async () => (await import("./command/flag.ts")).registerFlag],
  ["gateway", async () => (await import("./command/gateway.ts")).registerGateway],
  ["map", async () => (await import("./command/map.ts")).registerMap],
  ["monitor", async () => (await import("./command/monitor.ts")).registerMonitor],
  ["object", async () => (await import("./command/object.ts")).registerObject],
  ["osd", async () => (await import("./command/osd.ts")).registerOsd],
  ["pg", async () => (await import("./command/pg.ts")).registerPg],
  ["pool", async () => (await import("./command/pool.ts")).registerPool],
  ["quorum", async () => (await import("./command/quorum.ts")).registerQuorum],
  ["status", status],
  ["health", status],
  ["progress", status],
  ["log", status],
  ["up", async () => (await import("./command/up.ts")).registerUp],
  ["upmap", async () => (await import("./command/upmap.ts")).registerUpmap],
  ["user", async () => (await import("./command/user.ts")).registerUser],
  ["watch", async () => (await import("./command/watch.ts")).registerWatch],
  ["znode", async () => (await import("./command/znode.ts")).registerZnode],
]);

/** `words` are those behind `kelp`. Whatever does not begin with the name of a command is for the whole. */
export async function programFor(words: readonly string[], version: string): Promise<Command> {
  const load = ALONE.get(words[0] ?? "");
  if (load !== undefined) return commandLine(version, {}, [await load()]);
  const { createProgram } = await import("./program.ts");
  return createProgram(version);
}
