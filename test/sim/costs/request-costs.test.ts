/**
 * Bounds the work of each kind of request. Four OSDs with real stores run in the simulator, whose
 * time stands still during disk I/O, so the counts do not depend on the speed of the machine.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { parseSpec } from "../../../block/volume/record.ts";
import { MAX_RESERVED_IDS } from "../../../client/class/bucket-index/index-class.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { MARKS } from "../../../cluster/message/object-mark.ts";
import { CLIENT_MESSAGES } from "../../../cluster/message/osd-op.ts";
import { ROOT_INO } from "../../../fs/store/schema.ts";
import { UNLIMITED_TICKET } from "../../../gateway/ticket.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { DiskSpace } from "../../../osd/store/disk-space.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { MemoryStorage, ROOT } from "../../fs/core/fixture.ts";
import {
  assembleGateway,
  callerTo,
  createUserIndex,
} from "../../gateway/http/assembled-gateway.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { connect, waitForPool } from "../cluster/client.ts";
import { CONTROLLER_SETTINGS, SINGLE_MONITOR } from "../cluster/daemons.ts";
import { createPools } from "../cluster/operator.ts";
import { poolCreateCommand } from "../controller/daemons.ts";
import { type SimEnv, sleep } from "../engine/process.ts";
import { Simulation } from "../engine/simulation.ts";
import { FullCluster } from "../volumes/backend.ts";
import { DiskMeter } from "./disk-meter.ts";

const KIB = 1 << 10;
const MIB = 1 << 20;
const DATA = Buffer.alloc(4 * MIB, "data");
const ROOMY_DISK = { totalBytes: 2 ** 40, usedBytes: 0, freeBytes: 2 ** 40, reserveBytes: 2 ** 30 };
const MAX_VIRTUAL_MS = 600_000;

/**
 * The mean cost of a request in the whole cluster, with one request in flight. It includes applying
 * the journals, and creating and sealing partitions. Replicated pools have three replicas.
 */
const BUDGETS = {
  // The disk watchdogs cause a third of these syncs, and `settle` causes the rest.
  "idle second": { count: 25, operations: 0, syncs: 1.2, bytes: 2 * KIB },
  "PUT 4 KiB": { count: 64, operations: 1, syncs: 3.5, bytes: 42 * KIB },
  // The gateway reads the bucket again after a pause.
  "PUT 4 KiB, a pause and a poll": { count: 6, operations: 2, syncs: 7.5, bytes: 46 * KIB },
  "conditional PUT, won": { count: 64, operations: 1, syncs: 3.5, bytes: 42 * KIB },
  "conditional PUT, lost": { count: 16, operations: 1, syncs: 0, bytes: 0 },
  "conditional PUT, retried": { count: 16, operations: 2, syncs: 0, bytes: 0 },
  "PUT 64 KiB": { count: 64, operations: 2, syncs: 6.7, bytes: 420 * KIB },
  "PUT 4 MiB": { count: 16, operations: 2, syncs: 3 * 4, bytes: 3 * 4 * MIB * 1.01 },
  "PUT 4 MiB, 2+2": { count: 8, operations: 2, syncs: 14, bytes: 4 * 2 * MIB * 1.01 },
  "GET 4 KiB": { count: 8, operations: 1, syncs: 0, bytes: 0 },
  "GET 64 KiB": { count: 8, operations: 2, syncs: 0, bytes: 0 },
  "GET 4 MiB": { count: 4, operations: 2, syncs: 0, bytes: 0 },
  LIST: { count: 4, operations: 1, syncs: 0, bytes: 0 },
  DELETE: { count: 64, operations: 1, syncs: 3.5, bytes: 18 * KIB },
  "volume write, 1 MiB": { count: 16, operations: 3, syncs: 14, bytes: 3 * MIB * 1.02 },
  "volume overwrite, 1 MiB": { count: 16, operations: 1, syncs: 8.5, bytes: 3 * MIB * 1.02 },
  "volume overwrite, 4 KiB": { count: 64, operations: 1, syncs: 3.5, bytes: 42 * KIB },
  "file write, 1 MiB": { count: 16, operations: 2.25, syncs: 11, bytes: 3 * MIB * 1.02 },
};

class MeteredCluster {
  readonly simulation = new Simulation(
    1,
    { name: "costs", description: "", tolerates: [], build: () => ({ isConverged: () => true }) },
    {},
  );
  readonly backend: FullCluster;
  readonly #directory = temporaryDirectory();
  readonly #disk = new DiskMeter();
  readonly #stores: ObjectStore[] = [];
  #operations = 0;

  constructor() {
    // The size of partitions depends on the disk.
    const usage = vi.spyOn(DiskSpace.prototype, "readUsage").mockResolvedValue(ROOMY_DISK);
    onTestFinished(() => usage.mockRestore());
    const streams = this.simulation.streamNetwork({ maxSegmentBytes: 4 * MIB });
    this.backend = new FullCluster(this.simulation, streams, {
      osdCount: 4,
      controllerSettings: { ...CONTROLLER_SETTINGS, balancer: "off", autoscaler: "off" },
      osdSettings: { ...loadConfig(osdConfig, {}).values, scrubInterval: 0, deepScrubInterval: 0 },
      openStore: ({ name }) => this.#openStore(join(this.#directory, name)),
      wrapHandler: (_, handler) => ({
        receive: (received) => handler.receive(received),
        handleRequest: (received, context) => {
          const { type } = received.message;
          // The only listings are this test's polls.
          if (type in CLIENT_MESSAGES && type !== "listObjects") this.#operations += 1;
          return handler.handleRequest(received, context);
        },
      }),
    });
  }

  async run(client: (env: SimEnv<never>) => Promise<void>): Promise<void> {
    const { simulation, backend } = this;
    const crashes = vi.spyOn(simulation, "reportCrash");
    let isDone = false;
    const boot = async (env: SimEnv<never>) => {
      await client(env).catch((error: unknown) => simulation.reportCrash(error));
      isDone = true;
    };
    simulation.process<never>({ name: peerName("client.1"), streams: backend.streams, boot });
    while (!isDone && simulation.scheduler.nowMs < MAX_VIRTUAL_MS) {
      await simulation.scheduler.run(() => isDone || this.#disk.isBusy, MAX_VIRTUAL_MS);
      while (this.#disk.isBusy) await delay(1);
    }
    await Promise.all(this.#stores.map((store) => store.close()));
    expect([crashes.mock.calls, isDone]).toEqual([[], true]);
  }

  /** Request 0 is not counted: it fills caches, takes locks and reserves IDs. */
  async check(name: keyof typeof BUDGETS, request: (index: number) => Promise<unknown>) {
    const { count, ...budget } = BUDGETS[name];
    await request(0);
    const before = await this.#settle();
    for (let index = 1; index <= count; index++) await request(index);
    const after = await this.#settle();
    for (const counter of ["operations", "syncs", "bytes"] as const) {
      const cost = (after[counter] - before[counter]) / count;
      // The gateway's cached copy of the bucket may expire during any series.
      const slack = counter === "operations" ? 1 / count : 0;
      expect.soft(cost, `${name}: ${counter}`).toBeLessThanOrEqual(budget[counter] + slack);
      // A much lower count means that the budget is stale, or that the meter misses some work.
      expect.soft(cost, `${name}: ${counter}`).toBeGreaterThanOrEqual(0.6 * budget[counter]);
    }
  }

  /** Completes the deferred work, and returns the totals. */
  async #settle() {
    await new Promise<void>((resolve) => this.simulation.scheduler.after(20, resolve));
    for (const store of this.#stores) await store.sweep();
    return { operations: this.#operations, syncs: this.#disk.syncs, bytes: this.#disk.bytes };
  }

  async #openStore(directory: string): Promise<ObjectStore> {
    mkdirSync(directory);
    const store = await openLevelObjectStore({ directory, create: true });
    store.space = async () => ROOMY_DISK;
    this.#stores.push(store);
    return store;
  }
}

test("S3 requests and idle OSDs stay within their budgets", async () => {
  const cluster = new MeteredCluster();
  await cluster.run(async (env) => {
    const coded = { size: undefined, minSize: undefined, erasure: { k: 2, m: 2 } };
    await createPools(env, SINGLE_MONITOR, [
      poolCreateCommand("index", 1),
      poolCreateCommand("data", 1),
      { ...poolCreateCommand("coded", 1), ...coded },
    ]);
    const client = connect(env, SINGLE_MONITOR);
    const findPool = (name: string) => waitForPool(env, client, name);
    const pools = { index: await findPool("index"), data: await findPool("data") };
    const gateway = assembleGateway({
      ...env,
      name: "gateway",
      client,
      pools,
      users: createUserIndex({ alice: "" }),
      classPools: new Map([["STANDARD_IA", await findPool("coded")]]),
      reservedIds: MAX_RESERVED_IDS,
    });
    const s3 = callerTo(gateway, "alice", UNLIMITED_TICKET);
    const succeed = async (response: Promise<{ status: number }>) =>
      expect((await response).status).toBeLessThan(300);
    const put =
      (prefix: string, size: number, headers = {}) =>
      (index: number) =>
        succeed(s3.put(`/bucket/${prefix}${index}`, DATA.subarray(0, size), headers));
    const get = (prefix: string) => (index: number) => succeed(s3.get(`/bucket/${prefix}${index}`));
    const pollAfter = async (delayMs: number) => {
      await sleep(env, delayMs);
      for (const mark of MARKS) await client.list(pools.index, { mark });
    };
    await succeed(s3.put("/bucket"));
    // The first write to a PG leads to a new map, which every OSD stores (invariant O15).
    for (const pool of [pools.data, await findPool("coded")])
      await client.operate({ pool, object: "first" }, [{ type: "writeFull", length: 0 }]);
    await sleep(env, 10_000);
    await cluster.check("idle second", () => pollAfter(1_000));
    await cluster.check("PUT 4 KiB, a pause and a poll", (index) =>
      put("rare", 4 * KIB)(index).then(() => pollAfter(5_000)),
    );
    await cluster.check("PUT 4 KiB", put("small", 4 * KIB));
    await cluster.check("PUT 64 KiB", put("medium", 64 * KIB));
    await cluster.check("PUT 4 MiB", put("large", 4 * MIB));
    await cluster.check(
      "PUT 4 MiB, 2+2",
      put("coded", 4 * MIB, { "x-amz-storage-class": "STANDARD_IA" }),
    );
    await cluster.check("GET 4 KiB", get("small"));
    await cluster.check("GET 64 KiB", get("medium"));
    await cluster.check("GET 4 MiB", get("large"));
    await cluster.check("LIST", () => succeed(s3.get("/bucket?list-type=2")));
    await cluster.check("DELETE", (index) => succeed(s3.delete(`/bucket/small${index}`)));
    const acquire = (id: string, status: number) => async (index: number) => {
      const headers = { "if-none-match": "*", "amz-sdk-invocation-id": id };
      const response = await s3.put(`/bucket/lock${index}`, DATA.subarray(0, 4 * KIB), headers);
      expect(response.status).toBe(status);
    };
    await cluster.check("conditional PUT, won", acquire("winner", 200));
    await cluster.check("conditional PUT, lost", acquire("loser", 412));
    await cluster.check("conditional PUT, retried", acquire("winner", 200));
  });
});

test("volume and file writes stay within their budgets", async () => {
  const cluster = new MeteredCluster();
  await cluster.run(async (env) => {
    let idCount = 0;
    const newId = () => `id${idCount++}`;
    const { volumes, client, pool } = await cluster.backend.open(env, { log: env.log, newId });
    await sleep(env, 10_000);
    await volumes.create("disk", { size: 64 * MIB });
    const disk = await volumes.attach(parseSpec("disk"));
    const write =
      (size: number, stride = size) =>
      (index: number) =>
        disk.write(index * stride, DATA.subarray(0, size));
    await cluster.check("volume write, 1 MiB", write(MIB));
    await cluster.check("volume overwrite, 1 MiB", write(MIB));
    await cluster.check("volume overwrite, 4 KiB", write(4 * KIB, 100 * KIB));
    await disk.close();

    const layout = { id: "files", metadataPool: pool, dataPool: pool };
    const files = await new MemoryStorage().open({ client, layout, clock: env.clock });
    const location = { directory: ROOT_INO, name: "file" };
    const { value: ino } = await files.create(ROOT, location, { type: "file", attributes: {} });
    await cluster.check("file write, 1 MiB", (index) =>
      files.write(ROOT, ino, index * MIB, DATA.subarray(0, MIB)),
    );
  });
});
