/** Power cuts of all hosts of the chaos cluster at once, under its workload, uploads and snapshots. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type Prng, randomBetween, randomU32 } from "../../../cluster/base/prng.ts";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import {
  CODED,
  ErasureWorkload,
  FORKED,
  SnapshotWorkload,
} from "../../harness/snapshot-workload.ts";
import { findAnomalies } from "../chaos/checker.ts";
import type { ChaosCluster } from "../chaos/cluster.ts";
import { ACCESS_FLAGS, checkFileSystem } from "../chaos/file-clients.ts";
import { hasWritten, OperationLog, PROTOCOLS } from "../chaos/history.ts";
import { GENERATION_MS } from "../chaos/key-names.ts";
import { CLIENT_NAME } from "../chaos/volume-client.ts";
import { prepareStorage, type Storage, Workload } from "../chaos/workload.ts";
import { verifyStoreFiles } from "./store-files.ts";
import { Uploader } from "./uploads.ts";
import type { VolatileDisks } from "./volatile-disks.ts";

/** Every key is read after every cut, so the workload moves to new keys only rarely. */
const CUTS_PER_GENERATION = 5;
const MAX_FLUSHES = 200;
const IMAGE_MIB = 4;
const PATIENT = { timeoutMs: 240_000, intervalMs: 100 };

export class ClusterTarget {
  readonly #cluster: ChaosCluster;
  readonly #disks: VolatileDisks;
  readonly #prng: Prng;
  readonly #log = new OperationLog(() => performance.now());
  readonly #workload: Workload;
  readonly #uploaders: readonly Uploader[];
  readonly #snapshots: SnapshotWorkload;
  readonly #coded: ErasureWorkload;
  #cutCount = 0;

  static async create(cluster: ChaosCluster, disks: VolatileDisks, prng: Prng) {
    const storage = await prepareStorage(cluster);
    const { addresses, tls } = assertDefined(storage.volumes[0], "a volume");
    const site = {
      kelp: (...args: string[]) => cluster.kelp(...args),
      info: { nbd: `nbds://${addresses[0]}`, nfs: storage.mount.addresses[0] },
      directory: cluster.directory,
      credential: { name: CLIENT_NAME, tls },
    };
    const [snapshots, coded] = await Promise.all([
      SnapshotWorkload.create(site, IMAGE_MIB, randomU32(prng), ACCESS_FLAGS),
      ErasureWorkload.create(site, IMAGE_MIB, randomU32(prng), ACCESS_FLAGS),
    ]);
    return new ClusterTarget(cluster, storage, { snapshots, coded }, disks, prng);
  }

  private constructor(
    cluster: ChaosCluster,
    storage: Storage,
    { snapshots, coded }: { snapshots: SnapshotWorkload; coded: ErasureWorkload },
    disks: VolatileDisks,
    prng: Prng,
  ) {
    this.#snapshots = snapshots;
    this.#coded = coded;
    this.#cluster = cluster;
    this.#disks = disks;
    this.#prng = prng;
    const nowMs = () => (this.#cutCount / CUTS_PER_GENERATION) * GENERATION_MS;
    const seed = randomU32(prng);
    this.#workload = new Workload(cluster, { log: this.#log, seed, nowMs, ...storage });
    this.#uploaders = Uploader.createAll(cluster);
  }

  /** Writes, cuts the power, and reads before any new write can hide a loss. Returns a summary. */
  async cut(): Promise<string> {
    const [disks, { supervisor, daemons }] = [this.#disks, this.#cluster];
    const firstRecord = this.#log.records.length;
    const listWrites = () => this.#log.records.slice(firstRecord).filter(hasWritten);
    const hasAllProtocols = () =>
      new Set(listWrites().map(({ protocol }) => protocol)).size === PROTOCOLS.length;
    const hasAllSizes = () => this.#uploaders.every((each) => each.acknowledgedCount > 0);
    this.#workload.start();
    await waitFor("every protocol has written", hasAllProtocols, PATIENT);
    await Promise.all([this.#snapshots.replaceSnapshot(), this.#coded.replaceSnapshot()]);
    const uploaded = Promise.all(this.#uploaders.map((each) => each.run(() => disks.isCut)));
    await waitFor("every size has been uploaded", hasAllSizes, PATIENT);
    const pids = daemons.map(({ name }) => assertDefined(supervisor.pidOf(name), name));
    await disks.scheduleCut(randomBetween(this.#prng, 1, MAX_FLUSHES), pids);
    const written = [this.#snapshots, this.#coded].map((each) => this.#writeUntilCut(each));
    await waitFor("the power is cut", () => disks.isCut);
    // NFS and iSCSI clients repeat their last request until the servers are back.
    const ended = this.#workload.end();
    await Promise.all([uploaded, ...written, ...daemons.map(({ name }) => supervisor.kill(name))]);
    await disks.reboot();
    await this.#restart();
    await Promise.all([
      ended.then(() => this.#audit()),
      this.#snapshots.verify(),
      this.#coded.verify(),
      ...this.#uploaders.map((each) => each.verify("new")),
    ]);
    this.#cutCount += 1;
    const uploadCount = this.#uploaders.reduce((sum, each) => sum + each.acknowledgedCount, 0);
    return `after ${uploadCount} uploads and ${listWrites().length} other writes`;
  }

  /** Stops the cluster. Checks each store by itself too, because replicas could hide its damage. */
  async finish(): Promise<void> {
    const cluster = this.#cluster;
    await Promise.all(this.#uploaders.map((each) => each.verify("all")));
    await this.#workload.close();
    assert.equal(await checkFileSystem(cluster), undefined);
    // These writes replace any fork that the last cut has left unrecorded.
    await this.#snapshots.write();
    await this.#snapshots.verify();
    await this.#snapshots.assertForked();
    await cluster.kelp("check", `fs:${FORKED}`);
    await this.#coded.assertConverted();
    await this.#coded.verify();
    await cluster.kelp("check", `fs:${CODED}`);
    let problem: string | undefined;
    const isHealthy = async () => {
      problem = cluster.whyUnhealthy(await cluster.status());
      return problem === undefined;
    };
    await waitFor("the cluster is healthy", isHealthy, { ...PATIENT, details: () => `${problem}` });
    await cluster.close();
    for (const id of cluster.topology.osds)
      await verifyStoreFiles(storeDirectory(join(cluster.directory, `osd.${id}`)));
  }

  async #writeUntilCut(workload: SnapshotWorkload): Promise<void> {
    try {
      while (!this.#disks.isCut) await workload.write();
    } catch (error) {
      // The cut kills the daemons just before it is reported.
      await waitFor("the power is cut", () => this.#disks.isCut, { details: () => `${error}` });
    }
  }

  async #restart(): Promise<void> {
    const { supervisor, daemons } = this.#cluster;
    for (const daemon of daemons) supervisor.run(daemon);
    await Promise.all(
      daemons.map(async ({ name }) => {
        const failure = await supervisor.waitForStartup(name);
        assert.equal(failure, undefined, `${name} does not start: ${failure}`);
      }),
    );
  }

  async #audit(): Promise<void> {
    assert(await this.#workload.audit(), "some keys are unreadable");
    const anomalies = findAnomalies(this.#log.records).map(
      ({ kind, protocol, key, explanation }) => `${kind} of ${protocol} key ${key}: ${explanation}`,
    );
    assert.deepEqual([...anomalies, ...this.#log.problems], []);
  }
}
