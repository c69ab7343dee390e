/** Creates the playground's cluster with its sample data, and carries out the user's actions. */
import { type OperationContext, openOsds } from "../../admin/core/context.ts";
import { placeObject } from "../../admin/view/object-location.ts";
import { scrubPg } from "../../agent/local/scrub-pg.ts";
import type { ClusterClient } from "../../client/cluster-client.ts";
import { locate } from "../../client/routing.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { sleep } from "../../cluster/base/clock.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { createPrng, type Prng, randomBytes } from "../../cluster/base/prng.ts";
import { setCentralConfig } from "../../cluster/coordination/central-config.ts";
import { initCluster } from "../../cluster/coordination/cluster-node.ts";
import { countPgKinds } from "../../cluster/map/pg-state.ts";
import { sumBy } from "../../cluster/plan/inventory.ts";
import type { Coding } from "../../cluster/plan/layout.ts";
import { randomUuid } from "../../cluster/runtime/machine.ts";
import { controllerConfig } from "../../controller/daemon/controller-config.ts";
import { osdConfig } from "../../osd/config/osd-config.ts";
import { Files, type Upload } from "./files.ts";
import { type Hosts, start } from "./hosts.ts";
import type { LoadReport } from "./load.ts";
import { readObject, type StoredObject, writeObject } from "./objects.ts";
import { type Observation, Observer } from "./observer.ts";
import { type Run, readHardware, TICK_MS } from "./run.ts";
import { type Step, WriteTracer } from "./write-tracer.ts";

const SETTINGS = [
  // A real cluster waits for ten minutes before it rebuilds, in case the OSD returns.
  { who: "controller", name: "down-out-interval", text: "5s" },
  // Otherwise, an OSD that the user kills often would be kept down.
  { who: "controller", name: "markdown-count-max", text: "1000" },
  // Two of the seven OSDs may be rebuilt at once.
  { who: "controller", name: "min-in-ratio", text: "0.5" },
  { who: "controller", name: "autoscaler", text: "off" },
  // With the default, the logs would take hours to reach their full size in memory.
  { who: "osd", name: "pg-log-entries", text: "50" },
];
const PG_COUNTS = { replicated: 16, coded: 16 };
const SAMPLES_PER_POOL = 32;
const SAMPLE_BYTES = 128 << 10;
const SAMPLE_FILE_BYTES = 1_200_000;
const FOLLOWED_BYTES = 4 << 10;
const OBSERVER_TIMEOUT_MS = 2_000;

/** One write, from the object's name to the response. */
export interface WriteTrace {
  readonly object: string;
  readonly pg: string;
  /** The primary comes first. */
  readonly osds: readonly number[];
  readonly isCoded: boolean;
  readonly steps: readonly Step[];
}

interface ClusterParts {
  readonly hosts: Hosts;
  readonly context: OperationContext;
  readonly client: ClusterClient;
  readonly observer: Observer;
  readonly pools: { readonly replicated: PoolId; readonly coded: PoolId | undefined };
  readonly samples: readonly StoredObject[];
  readonly prng: Prng;
}

export async function openSampleCluster(hosts: Hosts, run: Run): Promise<SampleCluster> {
  const { inventory, coding } = readHardware(run);
  await hosts.startMonitors(inventory.length);
  const context = hosts.connect("client.user");
  await createCluster(context);
  const elections = hosts.monitors.map(({ controller }) => start([controller]));
  await Promise.race(elections);
  const disks = inventory.flatMap((each, host) => each.disks.map(({ bytes }) => ({ host, bytes })));
  await Promise.all(disks.map(({ host, bytes }) => hosts.addOsd(host, bytes)));

  const client = await openOsds(context);
  const pools = await createPools(context, client, coding);
  const prng = createPrng(run.seed);
  const poolIds = [pools.replicated, pools.coded].filter((pool) => pool !== undefined);
  // The samples overlap in one buffer, because generating each would delay the start.
  const noise = randomBytes(prng, SAMPLE_BYTES + 2 * SAMPLES_PER_POOL);
  const samples = Array.from({ length: 2 * SAMPLES_PER_POOL }, (_, index) => ({
    pool: poolIds[index % poolIds.length] ?? pools.replicated,
    object: `sample-${index}`,
    data: noise.subarray(index, index + SAMPLE_BYTES),
  }));
  await Promise.all(samples.map((sample) => writeObject(client, sample)));

  const observer = new Observer(hosts.connect("client.observer", OBSERVER_TIMEOUT_MS));
  const cluster = new SampleCluster({ hosts, context, client, observer, pools, samples, prng });
  for (const pool of poolIds) await cluster.files.store(pool, cluster.generate(SAMPLE_FILE_BYTES));
  // The controller's statistics lag behind the writes.
  const objectCount = samples.length + cluster.files.listObjects().length;
  const areWritesReported = ({ pgs, topics }: Observation): boolean =>
    sumBy(pgs, (pg) => pg.objects) >= objectCount &&
    sumBy(topics.osds?.rows ?? [], (osd) => osd.dataBytes) > 0;
  do {
    await sleep(hosts.clock, TICK_MS);
    await observer.poll();
  } while (!cluster.isSettled || !areWritesReported(observer.latest));
  hosts.areDisksSlow = true;
  return cluster;
}

async function createCluster({ session: { client, machine } }: OperationContext): Promise<void> {
  const prepare = async (): Promise<void> => {
    const tables = { controller: controllerConfig, osd: osdConfig };
    for (const setting of SETTINGS) await setCentralConfig(client, tables, setting);
  };
  await client.connected();
  const wallMs = Math.floor(machine.clock.wallMs());
  await initCluster(client, { id: randomUuid(machine), wallMs, prepare });
}

async function createPools(
  context: OperationContext,
  client: ClusterClient,
  { k, m }: Coding,
): Promise<ClusterParts["pools"]> {
  const create = async (name: keyof typeof PG_COUNTS, layout: object): Promise<PoolId> => {
    const common = { name, pgNum: PG_COUNTS[name], application: "playground", confirm: true };
    const { epoch } = await context.execute({ type: "poolCreate", ...common, ...layout });
    await client.waitForEpoch(epoch);
    const { poolSettings } = await client.ready();
    return assertDefined(
      [...poolSettings].find(([, pool]) => pool.name === name),
      name,
    )[0];
  };
  // This pool changes the CRUSH map. Once another exists, that would count as a cause of recovery.
  const coded = k === 1 ? undefined : await create("coded", { erasure: { k, m } });
  // Without a size, the controller chooses a layout that also fits one or two hosts.
  const replicated = await create("replicated", {});
  return { replicated, coded };
}

export class SampleCluster {
  readonly parts: ClusterParts;
  readonly files: Files;
  readonly load: LoadReport = {
    requests: 0,
    failed: 0,
    wrong: 0,
    longestWaitMs: 0,
    waitingSinceMs: undefined,
  };
  writeTrace: WriteTrace | undefined;
  /** Defined while a write is followed. */
  tracer: WriteTracer | undefined;
  #followedCount = 0;

  constructor(parts: ClusterParts) {
    this.parts = parts;
    this.files = new Files(parts.client);
  }

  get isClean(): boolean {
    const { status } = this.parts.observer.latest.topics;
    return status !== undefined && countPgKinds(status.pgStates).clean === status.pgCount;
  }

  /** Whether the controller has also reported the end of the last recovery. */
  get isSettled(): boolean {
    const episode = this.parts.observer.latest.topics.activity?.episode;
    return this.isClean && (episode === undefined || episode.event.finishedAgoMs !== undefined);
  }

  /** Returns data that takes the place of a file. It draws from no generator that the run uses. */
  generate(size: number): Upload {
    const name = `generated-${this.files.states.length + 1}.bin`;
    return { name, data: randomBytes(createPrng(size), size) };
  }

  requirePool(isCoded: boolean): PoolId {
    const { replicated, coded } = this.parts.pools;
    const pool = isCoded ? coded : replicated;
    if (pool === undefined) throw usageError("this cluster has no erasure-coded pool");
    return pool;
  }

  /**
   * Reads all objects, and returns their number and how many of them are not correct. A read uses
   * only some replicas and fragments, so a deep scrub then checks all of them.
   */
  async verify(): Promise<{ count: number; badCount: number }> {
    const { client, hosts, observer, samples } = this.parts;
    const objects = [...samples, ...this.files.listObjects()];
    const reads = await Promise.all(objects.map((object) => readObject(client, object)));
    const unreadable = objects.filter((_, index) => reads[index]?.outcome !== "correct");
    const options = { clock: hosts.clock, signal: new AbortController().signal };
    const inconsistent = await Promise.all(
      observer.latest.pgs.map(({ pg }) => scrubPg(client, pg, "deep-scrub-no-repair", options)),
    );
    const bad = new Set([...unreadable.map(({ object }) => object), ...inconsistent.flat()]);
    return { count: objects.length, badCount: bad.size };
  }

  async follow(pool: PoolId): Promise<void> {
    const { client, hosts } = this.parts;
    if (this.tracer !== undefined) throw usageError("the previous write has not finished");
    const object = `hello-${++this.#followedCount}.txt`;
    const tracer = new WriteTracer(object, hosts.clock.nowMs);
    this.tracer = tracer;
    try {
      const { pg, acting: osds } = placeObject(await client.ready(), pool, object);
      const isCoded = client.isErasureCoded(pool);
      this.writeTrace = { object, pg, osds, isCoded, steps: tracer.steps };
      await writeObject(client, { pool, object, data: this.generate(FOLLOWED_BYTES).data });
    } finally {
      this.tracer = undefined;
    }
  }

  /** Changes a byte on the OSD's disk, and returns what the cluster did about it. */
  async corrupt(osd: number): Promise<string> {
    const { client, hosts, observer, samples, pools } = this.parts;
    const { daemon, disk } = hosts.requireOsd(osd);
    if (!daemon.isRunning || observer.isStale || !this.isClean)
      throw usageError("corrupt a replica when its OSD is running and all PGs are clean");
    const map = await client.ready();
    const location = samples
      .filter(({ pool }) => pool === pools.replicated)
      .map(({ pool, object }) => locate(map, pool, object))
      .find((each) => each?.acting.osds.some((id) => id === osd));
    if (location === undefined) throw usageError(`osd.${osd} holds no replica of a sample`);
    const { name, hash, pg } = location;
    await daemon.kill();
    const wasCorrupted = await disk.corrupt({ pool: pg.pool, hash, name });
    await start([daemon]);
    assert(wasCorrupted, `osd.${osd} has no data of ${name}`);
    const options = { clock: hosts.clock, signal: new AbortController().signal };
    const found = await scrubPg(client, pg, "deep-scrub-no-repair", options);
    const change = `osd.${osd} was restarted with one changed byte in ${name}.`;
    if (!found.includes(name))
      throw new OperationError(
        "FAILED",
        `${change} A deep scrub found no damage, so a read may have repaired it first.`,
      );
    if ((await scrubPg(client, pg, "deep-scrub", options)).includes(name))
      throw new OperationError("FAILED", `${change} A deep scrub could not repair it.`);
    return `${change} A deep scrub found the wrong checksum, and repaired it from a replica.`;
  }
}
