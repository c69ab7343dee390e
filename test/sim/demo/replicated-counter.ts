/**
 * A primary-backup replicated counter. This scenario tests the simulator itself, and is an example
 * of how to write one.
 */
import { peerName } from "../../../cluster/base/ids.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import { FAULTS, type Fault } from "../engine/swarm.ts";
import { runClient } from "./client.ts";
import { CounterHistory } from "./counter-history.ts";
import type { InjectedBug } from "./protocol.ts";
import { counterRegistry, type Entry } from "./protocol.ts";
import { bootBackup, bootPrimary } from "./replica.ts";

/** The log has no checksums and no repair, so it cannot tolerate corruption. */
const EXCLUDED_FAULTS: readonly Fault[] = ["bit-flips", "bit-rot", "lost-record"];

export function replicatedCounter(injectedBug: InjectedBug = "none"): Scenario {
  return {
    name: injectedBug === "none" ? "counter" : `counter-${injectedBug}`,
    description:
      injectedBug === "none"
        ? "a counter on a primary and its backups"
        : `the counter with the bug ${injectedBug}`,
    tolerates: FAULTS.filter((fault) => !EXCLUDED_FAULTS.includes(fault)),
    build: (simulation) => build(simulation, injectedBug),
  };
}

function build(simulation: Simulation, injectedBug: InjectedBug): Workload {
  const network = simulation.network(counterRegistry);
  const primary = peerName("counter.0");
  const backups = namesOf("counter", 1, simulation.choose("backups", 1, 3));
  const clients = namesOf("client", 0, simulation.choose("clients", 1, 5));
  const thinkMsMean = simulation.choose("think ms", 1, 40);
  const history = new CounterHistory((reason) => simulation.reportViolation(reason));
  /** The logs of the running replicas. */
  const logs = new Map<string, readonly Entry[]>();
  const finished = new Set<string>();
  let isOver = false;

  simulation.process({
    name: primary,
    network,
    boot: async (env) => {
      logs.delete(env.name);
      const state = await bootPrimary(env, { backups, injectedBug, history });
      logs.set(env.name, state.entries);
    },
  });
  for (const name of backups) {
    simulation.process({
      name,
      network,
      boot: async (env) => {
        logs.delete(env.name);
        const state = await bootBackup(env, { injectedBug, history });
        logs.set(env.name, state.entries);
      },
    });
  }
  for (const name of clients) {
    simulation.process({
      name,
      network,
      boot: async (env) => {
        await runClient(env, { primary, thinkMsMean, history, isOver: () => isOver });
        finished.add(env.name);
      },
    });
  }
  return {
    finish() {
      isOver = true;
    },
    isConverged() {
      if (finished.size < clients.length || logs.size < 1 + backups.length) return false;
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
