/** Runs a directed test in the simulator, with the model's checks but without random faults. */
import { expect } from "vitest";
import { peerName } from "../../../cluster/base/ids.ts";
import type { SimEnv, SimNode } from "../engine/process.ts";
import { runSimulation, type Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { Actor, createWorld } from "./actor.ts";
import { audit } from "./audit.ts";
import type { Backend } from "./backend.ts";
import { MemoryBackend } from "./memory-backend.ts";

export interface Process {
  readonly actor: Actor;
  readonly node: SimNode;
}

export interface Stage<B extends Backend> {
  readonly simulation: Simulation;
  readonly backend: B;
  start(name: string): Promise<Process>;
  sleep(durationMs: number): Promise<void>;
}

/** The script and the audit that follows it must finish within 60 s of virtual time. */
export async function runScript<B extends Backend>(
  createBackend: (simulation: Simulation, streams: SimStreamNetwork) => B,
  script: (stage: Stage<B>) => Promise<void>,
): Promise<void> {
  const build = (simulation: Simulation) => {
    const streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10, resetsOnReboot: true });
    const backend = createBackend(simulation, streams);
    const world = createWorld(simulation, backend);
    const start = (name: string) =>
      new Promise<Process>((resolve) => {
        const boot = async (env: SimEnv<never>) =>
          resolve({ actor: await Actor.start(env, world), node });
        const node: SimNode = simulation.process({ name: peerName(name), streams, boot });
      });
    const sleep = (durationMs: number) =>
      new Promise<void>((resolve) => simulation.scheduler.after(durationMs, resolve));
    let isDone = false;
    const run = async (): Promise<void> => {
      await script({ simulation, backend, start, sleep });
      const { actor } = await start("client.audit");
      await audit(actor);
      isDone = true;
    };
    run().catch((error: unknown) => simulation.reportCrash(error));
    return { isConverged: () => isDone };
  };
  const faultless = { tolerates: [], faultPhaseMs: { min: 0, max: 0 } };
  const { reason } = await runSimulation(1, {
    name: "script",
    description: "",
    build,
    ...faultless,
  });
  expect(reason).toBe("");
}

export function runInMemory(script: (stage: Stage<MemoryBackend>) => Promise<void>): Promise<void> {
  return runScript((simulation) => new MemoryBackend(simulation), script);
}
