/** Traffic, ticks and read leases (invariant O2) in an idle cluster. */
import { expect, test, vi } from "vitest";
import { peerName } from "../../../cluster/base/ids.ts";
import { FramedStream } from "../../../cluster/net/framed-stream.ts";
import { DiskWatchdog } from "../../../osd/daemon/disk-watchdog.ts";
import { MapTracker } from "../../../osd/daemon/peer-client.ts";
import { poolCreateCommand } from "../controller/daemons.ts";
import { type SimEnv, sleep } from "../engine/process.ts";
import { runSimulation, type Simulation, type Workload } from "../engine/simulation.ts";
import { connect, waitForPool } from "./client.ts";
import { SINGLE_MONITOR, startSingleMonitorCluster } from "./daemons.ts";
import { createPools } from "./operator.ts";

const POOL = "data";
/** Lease renewal stops within this time after the last map change. */
const LEASE_IDLE_MS = 20_000;
const OBSERVATION_MS = 20_000;
/** Allows for one round trip to each replica. */
const MAX_FIRST_READ_MS = 10;
const POLL_MS = 5_000;
const REPLICA_COUNT = 2;

test("idle OSDs renew no leases and tick rarely, and the next request wakes them", async () => {
  const idle = new IdleWorkload();
  const { outcome, reason } = await runSimulation(1, {
    name: "idle",
    description: "an idle cluster",
    tolerates: [],
    faultPhaseMs: { min: 1_000, max: 1_000 },
    build: (simulation) => idle.build(simulation),
  });
  expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
  expect(idle.leasesDuringReads).toBeGreaterThan(0);
  expect(idle.leasesWhileIdle).toBe(0);
  expect(idle.firstReadMs).toBeLessThan(MAX_FIRST_READ_MS);
  expect(idle.leasesPerPoll).toBe(REPLICA_COUNT);
  expect(idle.idleTicksPerSecond / idle.osdCount).toBeCloseTo(1, 0);
  // The write wakes the primary and its replicas, which then tick four times a second.
  expect(idle.ticksInSecondAfterWrite).toBeGreaterThanOrEqual(3 * (1 + REPLICA_COUNT));
  expect(idle.pgWakeupsWhileIdle).toBe(0);
  expect(idle.framesPerSecond).toBeGreaterThan(0);
  // Each OSD exchanges a heartbeat and keepalives with each peer, and a report with the controller.
  expect(idle.framesPerSecond / idle.osdCount).toBeLessThan(3.3 * (idle.osdCount - 1) + 3);
});

class IdleWorkload {
  leasesDuringReads = 0;
  leasesWhileIdle = 0;
  pgWakeupsWhileIdle = 0;
  framesPerSecond = 0;
  osdCount = 0;
  firstReadMs = Number.POSITIVE_INFINITY;
  leasesPerPoll = 0;
  idleTicksPerSecond = 0;
  ticksInSecondAfterWrite = 0;
  #leaseRequestCount = 0;
  #isDone = false;

  build(simulation: Simulation): Workload {
    const streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10 });
    const { osds } = startSingleMonitorCluster(simulation, streams, {
      wrapHandler: (_, handler) => ({
        receive: (received) => handler.receive(received),
        handleRequest: (received, context) => {
          if (received.message.type === "lease") this.#leaseRequestCount += 1;
          return handler.handleRequest(received, context);
        },
      }),
    });
    this.osdCount = osds.size;
    const start = (name: string, boot: (env: SimEnv<never>) => Promise<void>): void => {
      simulation.process<never>({ name: peerName(name), streams, boot });
    };
    start("client.operator", (env) =>
      createPools(env, SINGLE_MONITOR, [poolCreateCommand(POOL, 4)]),
    );
    start("client.reader", (env) => this.#read(env));
    return { isConverged: () => this.#isDone };
  }

  async #read(env: SimEnv<never>): Promise<void> {
    const cluster = connect(env, SINGLE_MONITOR);
    const object = { pool: await waitForPool(env, cluster, POOL), object: "a" };
    const data = Buffer.from("x");
    const write = () => cluster.operate(object, [{ type: "writeFull", length: 1 }], { data });
    await write();
    const read = () => cluster.operate(object, [{ type: "read", offset: 0, length: 1 }]);
    await read();
    this.leasesDuringReads = this.#leaseRequestCount;
    await sleep(env, LEASE_IDLE_MS);
    const before = this.#leaseRequestCount;
    const frames = vi.spyOn(FramedStream.prototype, "write");
    const wakeups = vi.spyOn(MapTracker.prototype, "waitForNextMap");
    const ticks = vi.spyOn(DiskWatchdog.prototype, "tick");
    await sleep(env, OBSERVATION_MS);
    this.idleTicksPerSecond = (1_000 * ticks.mock.calls.length) / OBSERVATION_MS;
    this.framesPerSecond = (1_000 * frames.mock.calls.length) / OBSERVATION_MS;
    this.pgWakeupsWhileIdle = wakeups.mock.calls.length;
    this.leasesWhileIdle = this.#leaseRequestCount - before;
    const startedAtMs = env.clock.nowMs();
    await read();
    this.firstReadMs = env.clock.nowMs() - startedAtMs;
    await sleep(env, POLL_MS);
    this.leasesPerPoll = this.#leaseRequestCount - before;
    await write();
    ticks.mockClear();
    await sleep(env, 1_000);
    this.ticksInSecondAfterWrite = ticks.mock.calls.length;
    vi.restoreAllMocks();
    this.#isDone = true;
  }
}
