/**
 * A primary-backup replicated counter. This scenario tests the simulator itself, and is an example
 * of how to write one.
 */

import { assert } from "../../../cluster/base/assert.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { randomChance, randomU32 } from "../../../cluster/base/prng.ts";
import type { Transport } from "../../../cluster/net/transport.ts";
import { NULL_HANDLER, type SimEnv, sleepRandom } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import { FAULTS_EXCEPT_CORRUPTION } from "../engine/swarm.ts";
import { CounterHistory } from "./counter-history.ts";
import { type CounterMessage, counterRegistry, type Entry, type InjectedBug } from "./protocol.ts";
import { bootBackup, bootPrimary } from "./replica.ts";

const REQUEST_TIMEOUT_MS = 200;
const RETRY_MS_MEAN = 50;
const INCREMENT_SHARE = 0.7;
const READ: CounterMessage = { type: "read" };

type Env = SimEnv<CounterMessage>;

export function replicatedCounter(injectedBug: InjectedBug = "none"): Scenario {
  return {
    name: injectedBug === "none" ? "counter" : `counter-${injectedBug}`,
    description:
      injectedBug === "none"
        ? "a counter on a primary and its backups"
        : `the counter with the bug ${injectedBug}`,
    // The log has no checksums and no repair.
    tolerates: FAULTS_EXCEPT_CORRUPTION,
    build: (simulation) => build(simulation, injectedBug),
  };
}

function build(simulation: Simulation, injectedBug: InjectedBug): Workload {
  const network = simulation.network(counterRegistry);
  const primary = peerName("counter.0");
  const backups = namesOf("counter", 1, simulation.choose("backups", 1, 3));
  const clients = namesOf("client", 0, simulation.choose("clients", 1, 5));
  const thinkMsMean = simulation.choose("think ms", 1, 40);
  const history = new CounterHistory(simulation.reportViolation);
  /** The logs of the running replicas. */
  const logs = new Map<string, readonly Entry[]>();
  const finishedClients = new Set<string>();

  for (const name of [primary, ...backups]) {
    const bootReplica = name === primary ? bootPrimary : bootBackup;
    simulation.process({
      name,
      network,
      boot: async (env) => {
        logs.delete(env.name);
        const state = await bootReplica(env, { backups, injectedBug, history });
        logs.set(env.name, state.entries);
      },
    });
  }
  for (const name of clients) {
    simulation.process({
      name,
      network,
      boot: async (env) => {
        await runClient(env, { primary, thinkMsMean, history, isOver: simulation.isHealed });
        finishedClients.add(env.name);
      },
    });
  }
  return {
    isConverged() {
      if (finishedClients.size < clients.length || logs.size < 1 + backups.length) return false;
      const sizes = [...logs.values()].map((entries) => entries.length);
      return sizes.every((size) => size === sizes[0]);
    },
    check() {
      for (const [replica, entries] of logs) history.check(replica, entries);
    },
  };
}

function namesOf(kind: string, first: number, count: number) {
  return Array.from({ length: count }, (_, index) => peerName(`${kind}.${first + index}`));
}

/**
 * A counter client. It issues one operation at a time and retries it until it succeeds. Each
 * incarnation uses a new session.
 */
async function runClient(
  env: Env,
  options: {
    primary: PeerName;
    thinkMsMean: number;
    history: CounterHistory;
    isOver: () => boolean;
  },
): Promise<void> {
  const { primary, history } = options;
  const transport = env.attach(NULL_HANDLER);
  transport.route(primary, primary);
  const session = randomU32(env.prng);
  for (let request = 1; !options.isOver(); request++) {
    const entry = randomChance(env.prng, INCREMENT_SHARE) ? { session, request } : undefined;
    const message = entry === undefined ? READ : { type: "increment" as const, ...entry };
    const operation = history.begin(entry);
    const count = await requestWithRetry(env, transport, primary, message);
    env.log.debug(message.type, { count });
    history.end(operation, count);
    await sleepRandom(env, options.thinkMsMean);
  }
}

async function requestWithRetry(
  env: Env,
  transport: Transport<CounterMessage>,
  primary: PeerName,
  message: CounterMessage,
): Promise<number> {
  for (;;) {
    try {
      const options = { timeoutMs: REQUEST_TIMEOUT_MS };
      const response = await transport.request(primary, { message }, options);
      assert(response.message.type === "counted", "expected a counted response");
      return response.message.count;
    } catch (error) {
      if (!isClusterError(error)) throw error;
      await sleepRandom(env, RETRY_MS_MEAN);
    }
  }
}
