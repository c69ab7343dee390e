/** What a cluster does whose clients do nothing for a while, and what the first of them finds that comes back. */
import { expect, test } from "vitest";
import { peerName } from "../../../cluster/base/ids.ts";
import { startMonitors } from "../controller/coordination.ts";
import { pause } from "../controller/daemon.ts";
import { Journal } from "../monitor/journal.ts";
import { addressOf } from "../monitor/member.ts";
import type { SimEnv } from "../process.ts";
import { runSimulation, type Simulation, type Workload } from "../simulation.ts";
import { connect, poolOf } from "./client.ts";
import { startController, startOsds } from "./daemons.ts";
import { runOperator } from "./operator.ts";

const TIMEOUT_MS = 60_000;
const POOL = "data";
/** After it, nobody renews leases for reads that may not come. */
const UNUSED_MS = 20_000;
const WATCHED_MS = 20_000;
/** One question to each member, and the answer. */
const FIRST_READ_MS_MAX = 50;

test("OSDs that nobody reads from let their leases end, and the first read gets new ones", {
  timeout: TIMEOUT_MS,
}, async () => {
  const idle = new Idle();
  const { outcome, reason } = await runSimulation(1, {
    name: "idle",
    about: "a cluster without work",
    tolerates: [],
    faultyMs: { min: 1_000, max: 1_000 },
    intervalMs: { min: 1_000, max: 1_000 },
    driftPpm: [100, 100, 100],
    build: (simulation) => idle.build(simulation),
  });
  expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
  expect(idle.leasesWhileRead).toBeGreaterThan(0);
  expect(idle.leasesWhileIdle).toBe(0);
  expect(idle.firstReadMs).toBeLessThan(FIRST_READ_MS_MAX);
});

class Idle {
  leasesWhileRead = 0;
  leasesWhileIdle = 0;
  firstReadMs = Number.POSITIVE_INFINITY;
  #leases = 0;

  build(simulation: Simulation): Workload {
    const streams = simulation.streamNetwork({ pieceBytesMax: 64 << 10 });
    const coordinator = addressOf(1);
    const violated = (reason: string): void => simulation.violated(reason);
    const journal = new Journal(violated, { hasTokens: false });
    startMonitors(simulation, { streams, members: [1], journal });
    startController(simulation, { streams, coordinator });
    const seats = startOsds(simulation, {
      streams,
      coordinator,
      scrubInterval: 0,
      heard: (_, handler) => ({
        receive: (received) => handler.receive(received),
        answer: (received, context) => {
          if (received.message.type === "lease") this.#leases += 1;
          return handler.answer(received, context);
        },
      }),
      refused: (_, error) => simulation.crashed(error),
    });
    const options = { type: "poolCreate", name: POOL, pgNum: 4, size: 3, minSize: 2 } as const;
    const start = (name: string, boot: (env: SimEnv<never>) => Promise<void>): void => {
      simulation.process<never>({ name: peerName(name), streams, boot });
    };
    start("client.operator", (env) =>
      runOperator(env, {
        coordinator,
        osds: [...seats.keys()].map(({ osd }) => osd),
        pools: [{ ...options, rule: undefined, application: "", confirm: true }],
        thinkMsMean: Number.POSITIVE_INFINITY,
        isOver: () => true,
        rests: () => {},
      }),
    );
    start("client.reader", (env) => this.#read(env, coordinator));
    return { finish: () => {}, isConverged: () => this.firstReadMs < 1e9, check: () => {} };
  }

  async #read(env: SimEnv<never>, coordinator: string): Promise<void> {
    const cluster = connect(env, coordinator);
    const object = { pool: await poolOf(env, cluster, POOL), object: "a" };
    const data = Buffer.from("x");
    await cluster.operate(object, [{ type: "writeFull", length: 1 }], { data });
    const read = () => cluster.operate(object, [{ type: "read", offset: 0, length: 1 }]);
    await read();
    this.leasesWhileRead = this.#leases;
    await pause(env, UNUSED_MS);
    const before = this.#leases;
    await pause(env, WATCHED_MS);
    this.leasesWhileIdle = this.#leases - before;
    const askedMs = env.clock.nowMs();
    await read();
    this.firstReadMs = env.clock.nowMs() - askedMs;
  }
}
