/**
 * The `fs-erasure` and `fs-erasure-memory` scenarios. An owner changes large files, takes and restores
 * snapshots, and moves the file system between two erasure-coded pools and replicas, while servers
 * fail over. Every file and snapshot must equal the model, and no object may leak (F28, F29).
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { randomChance, randomInt, randomPick, randomShuffle } from "../../../cluster/base/prng.ts";
import { FS_POOL_NAME } from "../../../cluster/map/pool-info.ts";
import type { FileSystemEnvironment } from "../../../fs/catalog/environment.ts";
import { FileSystems } from "../../../fs/catalog/file-systems.ts";
import { ReadAheadBudget } from "../../../fs/core/read-ahead.ts";
import { DirectSource } from "../../../fs/core/snapshot-source.ts";
import { SnapshotView } from "../../../fs/core/snapshot-view.ts";
import { readUsage } from "../../../fs/store/journal.ts";
import { PageCache } from "../../../fs/store/page-cache.ts";
import type { Snapshot } from "../../../fs/store/schema.ts";
import { sleep } from "../engine/process.ts";
import type { Scenario, Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { expectConsistent, expectEmpty, findObject, waitForCollection } from "./audit.ts";
import {
  type ErasureBackend,
  FullErasureCluster,
  MemoryErasureCluster,
  PROFILES,
} from "./erasure-backend.ts";
import { fileSystems, fileSystemsInMemory, startServers, startWorkload } from "./file-systems.ts";
import { type Contents, FILE_NAMES, LargeFiles, readNamedFile } from "./large-files.ts";
import { Mount } from "./mount.ts";
import { call, expireSnapshots, takeSnapshot } from "./snapshots.ts";
import { isExpected, World } from "./world.ts";

const NAME = "coded";
const POOL_NAMES = [...Object.keys(PROFILES), FS_POOL_NAME];
const MAX_SNAPSHOTS = 3;
const POLL_MS = 250;
const READ_PERIOD_MS = 3_000;
const CHECK_PERIOD_MS = 6_000;
/** Covers the cooling of an extent after a failover, and the first retries of a postponed one. */
const CONVERSION_TIMEOUT_MS = 10 * 60_000;

export function fileErasure(): Scenario {
  return {
    ...fileSystems(),
    name: "fs-erasure",
    description:
      "a file system that converts between pools, on a full cluster that loses two disks",
    convergeMs: 2 * CONVERSION_TIMEOUT_MS,
    build: (simulation) =>
      build(simulation, (streams) => new FullErasureCluster(simulation, streams), [0, 0, 2_500]),
  };
}

export function fileErasureInMemory(): Scenario {
  return {
    ...fileSystemsInMemory(),
    name: "fs-erasure-memory",
    description: "a file system that converts between pools, on an in-memory cluster",
    faultPhaseMs: { min: 50_000, max: 100_000 },
    convergeMs: 2 * CONVERSION_TIMEOUT_MS,
    build: (simulation) =>
      build(simulation, () => new MemoryErasureCluster(simulation), [0, 100, 3_000, 10_000]),
  };
}

/** After each step, the owner pauses for up to one of `pausesMs`. */
function build(
  simulation: Simulation,
  createBackend: (streams: SimStreamNetwork) => ErasureBackend,
  pausesMs: readonly number[],
) {
  const world = new World(simulation, createBackend);
  return startWorkload(world, async () => {
    startServers(world);
    const pool = randomPick(simulation.prng, POOL_NAMES);
    const record = await world.runCommand(async (environment) => {
      const each = new FileSystems(environment);
      return (await each.catalog.read(NAME)) ?? (await each.create(NAME, { pool }));
    });
    await new Owner(new Mount(world, record), world.backend, pool).run(pausesMs);
  });
}

class Owner {
  readonly #mount: Mount;
  readonly #world: World;
  readonly #backend: ErasureBackend;
  readonly #files: LargeFiles;
  readonly #snapshots = new Map<Snapshot, Contents>();
  #poolName: string;
  #isOver = false;

  constructor(mount: Mount, backend: ErasureBackend, poolName: string) {
    this.#mount = mount;
    this.#world = mount.world;
    this.#backend = backend;
    this.#files = new LargeFiles(mount);
    this.#poolName = poolName;
  }

  async run(pausesMs: readonly number[]): Promise<void> {
    const world = this.#world;
    const { prng } = world.simulation;
    this.#backend.setNearlyFull(randomChance(prng, 0.7));
    void this.#backend.runPoolFaults(world).then(() => {
      this.#isOver = true;
    });
    const observers = Promise.all([this.#runDirectReader(), this.#runChecks()]);
    while (!this.#isOver) {
      await this.#step();
      await world.sleep(randomInt(prng, 1 + randomPick(prng, pausesMs)));
    }
    await observers;
    await this.#audit();
  }

  async #step(): Promise<void> {
    const { prng } = this.#world.simulation;
    const names = randomShuffle(prng, [...FILE_NAMES]).slice(randomInt(prng, FILE_NAMES.length));
    await Promise.all(names.map((name) => this.#files.changeRandomly(name)));
    const name = randomPick(prng, FILE_NAMES);
    const withSnapshot = (body: (snapshot: Snapshot, saved: Contents) => unknown) => () =>
      this.#snapshots.size > 0 && body(...randomPick(prng, [...this.#snapshots]));
    const take = () => this.#snapshots.size < MAX_SNAPSHOTS && this.#take();
    const restore = withSnapshot(
      (snapshot, saved) =>
        saved.has(name) &&
        this.#files.restore(snapshot, saved, name, randomPick(prng, [name, ...FILE_NAMES])),
    );
    await randomPick(prng, [
      ...[take, take, restore, restore],
      withSnapshot((snapshot) => this.#drop(snapshot)),
      withSnapshot((snapshot, saved) => this.#files.verify(name, snapshot, saved)),
      () => this.#files.verify(name),
      () => this.#files.verify(name),
      () => this.#switchPool(),
      () => this.#backend.setNearlyFull(randomChance(prng, 0.6)),
    ])();
  }

  async #take(): Promise<void> {
    const name = this.#world.newId();
    const snapshot = await call(this.#mount, (fs) => takeSnapshot(fs, name));
    if (snapshot !== undefined) this.#snapshots.set(snapshot, new Map(this.#files.contents));
  }

  async #drop(snapshot: Snapshot): Promise<void> {
    await this.#verifyAll(snapshot);
    this.#snapshots.delete(snapshot);
    await call(this.#mount, (fs) => fs.snapshots.delete(snapshot.id));
    this.#world.count("snapshots");
  }

  async #verifyAll(snapshot?: Snapshot): Promise<void> {
    const saved = snapshot && this.#snapshots.get(snapshot);
    for (const name of FILE_NAMES) await this.#files.verify(name, snapshot, saved);
  }

  #switchPool(): Promise<PoolId> {
    const others = POOL_NAMES.filter((name) => name !== this.#poolName);
    const name = randomPick(this.#world.simulation.prng, others);
    this.#poolName = name;
    this.#world.count("pool changes");
    return this.#world.runCommand(async (environment) => {
      const pool = await environment.ensurePools(environment.label, name);
      await new FileSystems(environment).setPool(await readRecord(environment), pool);
      return pool;
    });
  }

  /** Keeps its caches across conversions, as a backup does. */
  #runDirectReader(): Promise<void> {
    const world = this.#world;
    const { prng } = world.simulation;
    return world.runCommand(async (environment) => {
      const views = new Map<Snapshot, SnapshotView>();
      for (; !this.#isOver; await sleep(environment, randomInt(prng, READ_PERIOD_MS))) {
        if (this.#snapshots.size === 0) continue;
        const [snapshot, saved] = randomPick(prng, [...this.#snapshots]);
        const name = randomPick(prng, FILE_NAMES);
        try {
          const view = views.get(snapshot) ?? (await this.#openDirectly(environment, snapshot));
          views.set(snapshot, view);
          const data = await readNamedFile(view, name);
          this.#files.compare(`${name} in ${snapshot.name}, read directly,`, data, saved.get(name));
        } catch (error) {
          if (this.#snapshots.has(snapshot) && !isExpected(error)) throw error;
        }
      }
    });
  }

  async #openDirectly({ client, clock }: FileSystemEnvironment, snapshot: Snapshot) {
    const { record: layout } = this.#mount;
    const source = new DirectSource(client, layout);
    await source.listSnapshots();
    const counting = {
      client,
      listSnapshots: () => source.listSnapshots(),
      readPage: source.readPage.bind(source),
      refresh: () => {
        this.#world.count("stale direct reads");
        return source.refresh();
      },
    };
    const caches = { cache: new PageCache(), readAhead: new ReadAheadBudget() };
    return new SnapshotView(counting, snapshot, { layout, clock, ...caches });
  }

  #runChecks(): Promise<void> {
    const world = this.#world;
    return world.runCommand(async (environment) => {
      while (!this.#isOver) {
        await sleep(environment, POLL_MS + randomInt(world.simulation.prng, CHECK_PERIOD_MS));
        await expectConsistent({ world, record: await readRecord(environment) }, environment);
      }
    });
  }

  /** Converts everything once more, reads it from the OSDs, and then deletes it. */
  async #audit(): Promise<void> {
    const world = this.#world;
    this.#backend.setNearlyFull(false);
    const pool = await this.#switchPool();
    const subject = { world, record: await world.runCommand(readRecord) };
    const formerPools = subject.record.basePools?.filter((each) => each !== pool) ?? [];
    await world.runCommand((environment) => {
      const findLeak = () => findObject(subject, environment, formerPools);
      return waitForCollection(subject, findLeak, CONVERSION_TIMEOUT_MS);
    });
    await Promise.all(world.servers.map((server) => server.restart()));
    for (const snapshot of [undefined, ...this.#snapshots.keys()]) await this.#verifyAll(snapshot);
    await world.runCommand((environment) => expectConsistent(subject, environment));
    for (const name of FILE_NAMES) await this.#files.remove(name);
    await expireSnapshots(this.#mount);
    await expectEmpty(subject);
    await world.runCommand(({ client }) =>
      waitForCollection(subject, async () => {
        const { baseBytes } = await readUsage(client, subject.record);
        return baseBytes && "the count of a base's bytes";
      }),
    );
  }
}

async function readRecord(environment: FileSystemEnvironment) {
  return assertDefined(await new FileSystems(environment).catalog.read(NAME), "the record");
}
