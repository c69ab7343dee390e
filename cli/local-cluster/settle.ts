/** From what is asked for and what is there already to what will run: with a key, and with ports that are free. */
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { createKeyFile } from "../../cluster/coordination/key-file.ts";
import { EXIT_CODE } from "../args/exit-code.ts";
import { CommandError } from "../args/failure.ts";
import { formatBytes, formatNumberOf } from "../output/amount.ts";
import { busy, runningAgent } from "./agent-client.ts";
import {
  createDirectory,
  emptyDirectory,
  hasCluster,
  readLayout,
  usable,
  writeLayout,
} from "./data-directory.ts";
import { freePorts } from "./free-ports.ts";
import { keyPath, type Layout, newLayout, resumed, resumeProblem, type Wanted } from "./layout.ts";
import { leastMemory } from "./memory.ts";

const MIB = 1 << 20;

export interface Settling extends Wanted {
  /** Whatever is there goes. */
  readonly fresh?: true;
}

/** `claim` is for whoever keeps others away from the directory. */
export async function settle(
  directory: string,
  wanted: Settling,
  tell: (text: string) => void,
  claim: (directory: string) => Promise<boolean> = async () => true,
): Promise<Layout> {
  const running = await runningAgent(directory).catch((error: unknown) => {
    // What nobody can read runs nowhere.
    if (wanted.fresh === true) return undefined;
    throw error;
  });
  if (running !== undefined) {
    const hint = `kelp down --dir ${directory} ends it`;
    throw refused(`the cluster in ${directory} runs already, by process ${running.pid}`, hint);
  }
  const known = wanted.fresh === true ? undefined : readLayout(directory);
  const problem = known === undefined ? undefined : resumeProblem(known, wanted);
  if (problem !== undefined) {
    const hint = "without that option kelp up goes on with it; --fresh deletes all and begins anew";
    throw refused(`there is a cluster in ${directory}: ${problem}`, hint);
  }
  const layout = known === undefined ? newLayout(randomUUID(), wanted) : resumed(known, wanted);
  requireMemory(layout);
  // From here on it changes what is there.
  const isThere = hasCluster(directory);
  if (!isThere) await createDirectory(directory);
  if (!(await claim(directory))) throw busy(directory);
  if (isThere && wanted.fresh === true) await usable(directory, () => emptyDirectory(directory));
  if (!existsSync(keyPath(directory))) await createKeyFile(keyPath(directory));
  const { ports, moved } = await freePorts(layout.ports);
  // What daemons alone use is nobody's business.
  const told = moved.filter(({ what }) => /^(?:mon|gateway)\.\d+$/.test(what));
  const list = (ports: readonly number[]): string => ports.join(", ");
  if (told.length > 0) {
    const taken = list(told.map(({ from }) => from)); // Or forbidden, as low ones are to most users.
    tell(`not free: port ${taken}; uses ${list(told.map(({ to }) => to))} instead`);
  }
  const settled = { ...layout, ports };
  await writeLayout(directory, settled);
  return settled;
}

function requireMemory(layout: Layout): void {
  const { memory, osds } = layout;
  const least = leastMemory(layout);
  if (memory === undefined || memory >= least) return;
  const what = `${formatBytes(memory)} of memory are too little for ${formatNumberOf(osds.length, "OSD")}`;
  throw refused(what, `--memory ${Math.ceil(least / MIB)}MiB is the least, or take fewer --osds`);
}

function refused(problem: string, hint: string): CommandError {
  return new CommandError(EXIT_CODE.refused, `${problem}\n  ${hint}`);
}
