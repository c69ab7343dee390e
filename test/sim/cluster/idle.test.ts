/** Read leases in an idle cluster (invariant O2). */
import { expect, test } from "vitest";
import { peerName } from "../../../cluster/base/ids.ts";
import { sleep, startMonitors } from "../controller/daemons.ts";
import type { SimEnv } from "../engine/process.ts";
import { runSimulation, type Simulation, type Workload } from "../engine/simulation.ts";
import { AppliedLog } from "../monitor/applied-log.ts";
import { addressOf } from "../monitor/member.ts";
import { connect, waitForPool } from "./client.ts";
import { startController, startOsds } from "./daemons.ts";
import { runOperator } from "./operator.ts";

const TIMEOUT_MS = 60_000;
const POOL = "data";
/** Lease renewal stops after this long without reads. */
const LEASE_IDLE_MS = 20_000;
const WATCHED_MS = 20_000;
/** Allows for one round trip to each replica. */
const MAX_FIRST_READ_MS = 50;

test("idle OSDs stop renewing leases, and the next read reacquires them quickly", {
  timeout: TIMEOUT_MS,
}, async () => {
  const idle = new IdleWorkload();
  const { outcome, reason } = await runSimulation(1, {
    name: "idle",
    description: "an idle cluster",
    tolerates: [],
    faultyMs: { min: 1_000, max: 1_000 },
    intervalMs: { min: 1_000, max: 1_000 },
    driftPpm: [100, 100, 100],
    build: (simulation) => idle.build(simulation),
  });
  expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
  expect(idle.leasesWhileRead).toBeGreaterThan(0);
  expect(idle.leasesWhileIdle).toBe(0);
  expect(idle.firstReadMs).toBeLessThan(MAX_FIRST_READ_MS);
});

class IdleWorkload {
  leasesWhileRead = 0;
  leasesWhileIdle = 0;
  firstReadMs = Number.POSITIVE_INFINITY;
  #leases = 0;

  build(simulation: Simulation): Workload {
    const streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10 });
    const coordinator = addressOf(1);
    const reportViolation = (reason: string): void => simulation.reportViolation(reason);
    const appliedLog = new AppliedLog(reportViolation, { hasTokens: false });
    startMonitors(simulation, { streams, members: [1], appliedLog });
    startController(simulation, { streams, coordinator });
    const osdNodes = startOsds(simulation, {
      streams,
      coordinator,
      scrubInterval: 0,
      wrapHandler: (_, handler) => ({
        receive: (received) => handler.receive(received),
        handleRequest: (received, context) => {
          if (received.message.type === "lease") this.#leases += 1;
          return handler.handleRequest(received, context);
        },
      }),
      onCorruptStore: (_, error) => simulation.reportCrash(error),
    });
    const options = { type: "poolCreate", name: POOL, pgNum: 4, size: 3, minSize: 2 } as const;
    const start = (name: string, boot: (env: SimEnv<never>) => Promise<void>): void => {
      simulation.process<never>({ name: peerName(name), streams, boot });
    };
    start("client.operator", (env) =>
      runOperator(env, {
        coordinator,
        osds: [...osdNodes.keys()].map(({ osd }) => osd),
        pools: [{ ...options, rule: undefined, application: "", confirm: true }],
        thinkMsMean: Number.POSITIVE_INFINITY,
        isOver: () => true,
        onFinished: () => {},
      }),
    );
    start("client.reader", (env) => this.#read(env, coordinator));
    return { finish: () => {}, isConverged: () => this.firstReadMs < 1e9, check: () => {} };
  }

  async #read(env: SimEnv<never>, coordinator: string): Promise<void> {
    const cluster = connect(env, coordinator);
    const object = { pool: await waitForPool(env, cluster, POOL), object: "a" };
    const data = Buffer.from("x");
    await cluster.operate(object, [{ type: "writeFull", length: 1 }], { data });
    const read = () => cluster.operate(object, [{ type: "read", offset: 0, length: 1 }]);
    await read();
    this.leasesWhileRead = this.#leases;
    await sleep(env, LEASE_IDLE_MS);
    const before = this.#leases;
    await sleep(env, WATCHED_MS);
    this.leasesWhileIdle = this.#leases - before;
    const startMs = env.clock.nowMs();
    await read();
    this.firstReadMs = env.clock.nowMs() - startMs;
  }
}
