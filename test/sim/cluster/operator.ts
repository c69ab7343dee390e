/**
 * A simulated operator. It creates the pools, then changes OSD states, weights and flags at random.
 * After healing it restores them, so that all PGs can become clean.
 */
import type { OsdId } from "../../../cluster/base/ids.ts";
import { type Prng, randomBetween, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import type { Command, CommandOf } from "../../../cluster/message/command.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { connectZooKeeper, sendCommand, withRetry } from "../controller/daemons.ts";
import { type SimEnv, sleep } from "../engine/process.ts";

const FLAGS = ["noout", "nobackfill", "norecover", "norebalance"] as const;
const RETRY_MS = 300;

export interface OperatorOptions {
  readonly coordinator: string;
  readonly osds: readonly OsdId[];
  readonly pools: readonly CommandOf<"poolCreate">[];
  /** If set, some commands raise the first pool's pg_num, up to this value. */
  readonly maxPgNum?: number | undefined;
  readonly thinkMsMean: number;
  readonly isOver: () => boolean;
  readonly onFinished: () => void;
}

export async function runOperator(env: SimEnv<never>, options: OperatorOptions): Promise<void> {
  const { coordinator, osds, pools, thinkMsMean, isOver, onFinished } = options;
  const client = connectZooKeeper(env, coordinator);
  const sendUntilDone = async (command: Command): Promise<void> => {
    for (;;) {
      const response = await withRetry(env, () => sendCommand(env, client, command));
      if (response.type === "commandDone") return;
      if (response.type === "rejected" && response.code === "EXISTS") return;
      await sleep(env, RETRY_MS);
    }
  };
  for (const pool of pools) await sendUntilDone(pool);
  const { maxPgNum = 0 } = options;
  let { name = "", pgNum = maxPgNum } = pools[0] ?? {};
  const nextCommand = (): Command => {
    if (pgNum >= maxPgNum || randomChance(env.prng, 0.6)) return randomCommand(env.prng, osds);
    pgNum = randomBetween(env.prng, pgNum + 1, Math.min(maxPgNum, 3 * pgNum));
    return { type: "poolScale", name, pgNum };
  };
  while (!isOver()) {
    const thinkMs = randomExponential(env.prng, thinkMsMean);
    for (let sleptMs = 0; sleptMs < thinkMs && !isOver(); sleptMs += RETRY_MS) {
      await sleep(env, RETRY_MS);
    }
    if (isOver()) break;
    await withRetry(env, () => sendCommand(env, client, nextCommand()));
  }
  await sendUntilDone({ type: "flagUnset", flags: [...FLAGS] });
  for (const osd of osds) await sendUntilDone({ type: "osdReweight", osd, weight: 1 });
  onFinished();
}

/** Creates pools and makes no other changes. */
export function createPools(
  env: SimEnv<never>,
  coordinator: string,
  pools: OperatorOptions["pools"],
): Promise<void> {
  const noChanges = { osds: [], thinkMsMean: 0, isOver: () => true, onFinished: () => {} };
  return runOperator(env, { coordinator, pools, ...noChanges });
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
