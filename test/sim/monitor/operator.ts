/** A simulated operator that keeps making random membership changes with `reconfig` requests. */
import { isClusterError } from "../../../cluster/base/error.ts";
import {
  type Prng,
  randomBetween,
  randomChance,
  randomPick,
  randomShuffle,
  randomU32,
} from "../../../cluster/base/prng.ts";
import { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { readEnsembleConfig } from "../../../cluster/zookeeper/client/ensemble-config.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import type { ServerEdits } from "../../../monitor/config/ensemble-config.ts";
import { type SimEnv, sleepRandom } from "../engine/process.ts";
import { clientAddressOf, MIN_SESSION_TIMEOUT_MS, SUPER_USER, serverLineOf } from "./member.ts";

const PAUSE_MS_MEANS = [5, 100, 400];

export interface OperatorOptions {
  /** The monitors that may become voters. */
  readonly candidates: readonly number[];
  /** A monitor that always stays an observer. */
  readonly observer: number;
  readonly minVoters: number;
  readonly isOver: () => boolean;
}

export async function runOperator(env: SimEnv<never>, options: OperatorOptions): Promise<void> {
  const { prng, clock, streams: network } = env;
  const client = new ZooKeeperClient({
    servers: options.candidates.map(clientAddressOf).join(","),
    network,
    clock,
    seed: randomU32(prng),
    sessionTimeoutMs: MIN_SESSION_TIMEOUT_MS,
    renews: true,
  });
  client.addAuth("digest", SUPER_USER).catch(() => {});
  const pauseMsMean = randomPick(prng, PAUSE_MS_MEANS);
  while (!options.isOver()) {
    try {
      const { version, servers } = readEnsembleConfig(await client.getConfig());
      const voters = servers.filter(({ isObserver }) => !isObserver).map(({ id }) => id);
      const edits = pickEdits(prng, voters, options);
      const none = { joiningServers: undefined, leavingServers: undefined, newMembers: undefined };
      if (voters.length > 0) await client.reconfigure({ ...none, ...edits, curConfigId: version });
    } catch (error) {
      if (!isClusterError(error) && !isZooKeeperError(error)) throw error;
    }
    await sleepRandom(env, pauseMsMean);
  }
  await client.close();
}

/** Adds, removes or demotes one monitor, or replaces the voters with an unrelated set. */
function pickEdits(
  prng: Prng,
  voters: readonly number[],
  { candidates, observer, minVoters }: OperatorOptions,
): ServerEdits {
  if (randomChance(prng, 0.5)) {
    const count = randomBetween(prng, minVoters, candidates.length - 1);
    const lines = randomShuffle(prng, [...candidates])
      .slice(0, count)
      .map((id) => serverLineOf(id));
    return { newMembers: [...lines, serverLineOf(observer, "observer")].join(",") };
  }
  const node = randomPick(prng, candidates);
  if (!voters.includes(node) || voters.length <= minVoters)
    return { joiningServers: serverLineOf(node) };
  return randomChance(prng, 0.3)
    ? { joiningServers: serverLineOf(node, "observer") }
    : { leavingServers: `${node}` };
}
