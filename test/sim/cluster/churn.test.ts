/** Kills and adds OSDs in a cluster with the layout and settings of `kelp up` (invariant C28). */
import { expect, test } from "vitest";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { type OsdId, osdId, peerName, poolId } from "../../../cluster/base/ids.ts";
import { randomInt } from "../../../cluster/base/prng.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import { emptiestHost } from "../../../cluster/map/osd-hosts.ts";
import { countPgKinds } from "../../../cluster/map/pg-state.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { drawVictim } from "../../harness/churn.ts";
import {
  connectZooKeeper,
  createControllerMessenger,
  osdName,
  startMonitors,
} from "../controller/daemons.ts";
import { type SimEnv, type SimNode, sleep } from "../engine/process.ts";
import { IS_LONG_RUN, runSeeds, seedsUpTo } from "../engine/seeds.ts";
import type { Simulation } from "../engine/simulation.ts";
import { connect, waitForPool } from "./client.ts";
import { runOsd, SINGLE_MONITOR, startController } from "./daemons.ts";
import { createPools } from "./operator.ts";

const STEPS = 20;
const MAX_STEP_MS = 120_000;
const PG_NUM = 32;
const pool = poolId(1);
const SETTINGS = { ...loadConfig(controllerConfig, {}).values, downOutInterval: 20_000 };

class Churn {
  readonly #simulation: Simulation;
  readonly #streams;
  readonly #controllerNode: SimNode;
  readonly #osds: { id: OsdId; host: string; node: SimNode }[] = [];
  /** The host of each OSD that has not been killed. */
  readonly #living = new Map<OsdId, string>();
  #env!: SimEnv<never>;
  #client!: ClusterClient;
  #controller!: ControllerClient;
  #objectCount = 0;
  #isDone = false;

  constructor(simulation: Simulation) {
    const streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10, resetsOnReboot: true });
    this.#simulation = simulation;
    this.#streams = streams;
    startMonitors(simulation, streams, [1]);
    this.#controllerNode = startController(
      simulation,
      { streams, coordinator: SINGLE_MONITOR },
      SETTINGS,
    );
    for (const host of ["h0", "h1", "h2", "h3"]) this.#addOsd(host);
    // An uncaught ClusterError, such as a timeout, would only restart the client.
    const boot = (env: SimEnv<never>) =>
      this.#run(env).catch((error: unknown) => simulation.reportCrash(error));
    simulation.process<never>({ name: peerName("client.1"), streams, boot });
  }

  isConverged(): boolean {
    return this.#isDone;
  }

  async #run(env: SimEnv<never>): Promise<void> {
    this.#env = env;
    this.#client = connect(env, SINGLE_MONITOR);
    this.#controller = new ControllerClient({
      client: connectZooKeeper(env, SINGLE_MONITOR),
      transport: createControllerMessenger(env),
      path: PATHS.controller,
      clock: env.clock,
    });
    while ((await this.#listProblems()).length > 0) await sleep(env, 500);
    const settings = { name: "data", pgNum: PG_NUM, application: "test", confirm: false };
    await createPools(env, SINGLE_MONITOR, [{ type: "poolCreate", ...settings }]);
    await waitForPool(env, this.#client, "data");
    await this.#workUntilHealthy();
    for (let step = 1; step <= STEPS; step++) {
      const victim = drawVictim(env.prng, this.#living);
      if (victim === undefined) this.#addOsd(emptiestHost(this.#osds, this.#client.map));
      else this.#killOsd(victim);
      if (step % 7 === 0) {
        this.#controllerNode.crash("reset");
        this.#controllerNode.start();
      }
      await this.#workUntilHealthy();
    }
    for (let index = 0; index < this.#objectCount; index++) await this.#verify(`${index}`);
    this.#isDone = true;
  }

  #addOsd(host: string): void {
    const id = osdId(this.#osds.length);
    this.#living.set(id, host);
    const boot = async (env: SimEnv<never>) => {
      if (!this.#living.has(id)) return;
      await runOsd(env, {
        osdNode: { osd: id, host, running: undefined, diskCount: 0, usedRatio: 0 },
        coordinator: SINGLE_MONITOR,
        settings: loadConfig(osdConfig, {}).values,
        onCorruptStore: (_, error) => env.exit(error),
      });
    };
    const node = this.#simulation.process<never>({
      name: osdName(id),
      streams: this.#streams,
      boot,
    });
    this.#osds.push({ id, host, node });
  }

  /** The node restarts without its OSD, because a simulation ends only if every node is running. */
  #killOsd(id: OsdId): void {
    this.#living.delete(id);
    this.#osds[id]?.node.crash("reset");
    this.#osds[id]?.node.start();
  }

  async #workUntilHealthy(): Promise<void> {
    const { clock, prng } = this.#env;
    const deadlineMs = clock.nowMs() + MAX_STEP_MS;
    let problems: string[];
    do {
      const object = `${this.#objectCount++}`;
      const steps = [{ type: "writeFull", length: object.length }] as const;
      const result = await this.#client.operate({ pool, object }, steps, {
        data: Buffer.from(object),
      });
      expect(result.type).toBe("done");
      await this.#verify(`${randomInt(prng, this.#objectCount)}`);
      await sleep(this.#env, 2_000);
      problems = await this.#listProblems();
    } while (problems.length > 0 && clock.nowMs() < deadlineMs);
    expect(problems, problems.join("; ")).toEqual([]);
  }

  async #verify(object: string): Promise<void> {
    const result = await this.#client.operate({ pool, object }, [
      { type: "read", offset: 0, length: 8 },
    ]);
    expect(result.type === "done" && Buffer.from(result.data).toString()).toBe(object);
  }

  async #listProblems(): Promise<string[]> {
    const response = await this.#controller.request({ type: "queryStatus" });
    if (response.type !== "status") return [response.type];
    const { health, osds, pgStates, pgCount } = response.status;
    expect(health.checks.find(({ code }) => code === "RECOVERY_BLOCKED")?.summary).toBeUndefined();
    const problems = health.checks.map(({ summary }) => summary);
    if (osds.up !== this.#living.size || osds.in !== osds.up)
      problems.push(`${osds.up} up, ${osds.in} in`);
    if (countPgKinds(pgStates).clean < pgCount) problems.push("some PGs are not clean");
    return problems;
  }
}

test.each(seedsUpTo(IS_LONG_RUN ? 8 : 2))(
  "twenty kills and additions each end healthy, with no failed request (seed %i)",
  { timeout: 600_000 },
  async (seed) => {
    const scenario = {
      name: "churn",
      description: "OSDs are killed and added",
      tolerates: [],
      faultPhaseMs: { min: 1, max: 1 },
      convergeMs: STEPS * MAX_STEP_MS,
      build: (simulation: Simulation) => new Churn(simulation),
    };
    await runSeeds(() => scenario, [seed]);
  },
);
