/** An operator who makes the pools, and then marks, weighs and flags OSDs at random moments. At the end data has a place again. */
import type { OsdId } from "../../../cluster/base/ids.ts";
import {
  type Prng,
  randomBetween,
  randomExponential,
  randomPick,
} from "../../../cluster/base/prng.ts";
import type { Command, CommandOf } from "../../../cluster/message/command.ts";
import { commanded, pause, retried, treeOf } from "../controller/daemon.ts";
import type { SimEnv } from "../process.ts";

const FLAGS = ["noout", "nobackfill", "norecover", "norebalance"] as const;
const AGAIN_MS = 300;

export interface OperatorOptions {
  readonly coordinator: string;
  readonly osds: readonly OsdId[];
  readonly pools: readonly CommandOf<"poolCreate">[];
  /** Infinity: changes nothing. */
  readonly thinkMsMean: number;
  readonly isOver: () => boolean;
  readonly rests: () => void;
}

export async function runOperator(env: SimEnv<never>, options: OperatorOptions): Promise<void> {
  const { coordinator, osds, pools, thinkMsMean, isOver, rests } = options;
  const client = treeOf(env, coordinator);
  const insist = async (command: Command): Promise<void> => {
    for (;;) {
      const answer = await retried(env, () => commanded(env, client, command));
      if (answer.type === "commandDone") return;
      if (answer.type === "refused" && answer.code === "EXISTS") return;
      await pause(env, AGAIN_MS);
    }
  };
  for (const pool of pools) await insist(pool);
  while (!isOver()) {
    const thinkMs = randomExponential(env.prng, thinkMsMean);
    for (let sleptMs = 0; sleptMs < thinkMs && !isOver(); sleptMs += AGAIN_MS) {
      await pause(env, AGAIN_MS);
    }
    if (isOver()) break;
    await retried(env, () => commanded(env, client, randomCommand(env.prng, osds)));
  }
  await insist({ type: "flagUnset", flags: [...FLAGS] });
  for (const osd of osds) await insist({ type: "osdReweight", osd, weight: 1 });
  rests();
}

function randomCommand(prng: Prng, osds: readonly OsdId[]): Command {
  const osd = randomPick(prng, osds);
  return randomPick<Command>(prng, [
    { type: "osdOut", osds: [osd] },
    { type: "osdOut", osds: [osd] },
    { type: "osdIn", osds: [osd] },
    { type: "osdIn", osds: [osd] },
    { type: "osdDown", osds: [osd] },
    { type: "osdReweight", osd, weight: randomBetween(prng, 1, 100) / 100 },
    { type: "osdPrimaryAffinity", osd, affinity: randomBetween(prng, 0, 100) / 100 },
    { type: "crushReweight", item: `osd.${osd}`, weight: randomBetween(prng, 5, 20) / 10 },
    { type: "flagSet", flags: [randomPick(prng, FLAGS)] },
    { type: "flagUnset", flags: [...FLAGS] },
  ]);
}
