/** The workload of a chaos run: clients of every protocol, all in this process. */
import { setTimeout as delay } from "node:timers/promises";
import type { IscsiAccess } from "../../../block/volume/initiators.ts";
import { createPrng, forkPrng } from "../../../cluster/base/prng.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import type { ChaosCluster } from "./cluster.ts";
import { createFileSystem, FileClient, ImageClient, type Mount } from "./file-clients.ts";
import type { OperationLog, WorkerOptions } from "./history.ts";
import { LockClient } from "./lock-client.ts";
import { createTargets, MultipathClient } from "./multipath-client.ts";
import { RegisterWorker } from "./register-worker.ts";
import { BUCKET, GatewayClient, S3Worker } from "./s3-worker.ts";
import { SwiftClient } from "./swift-client.ts";
import { withTimeout } from "./timeout.ts";
import { createVolumes, type Volume, VolumeClient } from "./volume-client.ts";
import { ROOT_PATH, ZnodeWorker } from "./znode-worker.ts";

/** Clients per kind. The NBD count is per volume. */
const CLIENTS = { s3: 4, swift: 2, nbd: 2, files: 2, image: 2, locks: 2, znodes: 3 };
/** Generous, so that a busy machine does not cause false failures. */
const AUDIT_TIMEOUT_MS = 240_000;
const PREPARE_TIMEOUT_MS = 240_000;
const CLOSE_TIMEOUT_MS = 5_000;
const RETRY_MS = 100;

export interface Storage {
  readonly volumes: readonly Volume[];
  readonly targets: readonly IscsiAccess[];
  readonly mount: Mount;
}

interface WorkloadOptions extends Storage {
  readonly log: OperationLog;
  readonly seed: number;
  readonly nowMs: () => number;
}

interface Worker {
  run(isOver: () => boolean): Promise<void>;
  audit(): Promise<void>;
}

interface Client {
  close(): unknown;
}

/** Creates the volumes, file system, bucket and parent znode that the clients use. */
export async function prepareStorage(cluster: ChaosCluster): Promise<Storage> {
  const created = Promise.all([
    createVolumes(cluster),
    createTargets(cluster),
    createFileSystem(cluster),
    createBucket(cluster),
    createParentZnode(cluster),
  ]);
  const [volumes, targets, mount] = await withTimeout(PREPARE_TIMEOUT_MS, created);
  return { volumes, targets, mount };
}

export class Workload {
  /** The workers of one group use the same keys through the same protocol. */
  readonly #groups: Worker[][] = [];
  readonly #clients: Client[] = [];
  #running: readonly Promise<void>[] = [];
  #isOver = false;

  constructor(
    cluster: ChaosCluster,
    { seed, volumes, targets, mount, ...shared }: WorkloadOptions,
  ) {
    const prng = createPrng(seed);
    const optionsOf = <C extends Client>(name: string, client: C): WorkerOptions<C> => {
      this.#clients.push(client);
      return { ...shared, name, client, prng: forkPrng(prng) };
    };
    const gateways = cluster.addressesOf("gateway");
    const { s3, swift: credentials } = cluster.connectionInfo;
    const writeIdsByEtag = new Map<string, string>();
    this.#addGroup(CLIENTS.s3, (index) => {
      const client = new GatewayClient(gateways, s3, index);
      return new S3Worker({ ...optionsOf(`s3-${index}`, client), writeIdsByEtag });
    });
    this.#addGroup(CLIENTS.swift, (index) => {
      const gateway = new GatewayClient(gateways, undefined, index);
      const client = new SwiftClient({ gateway, credentials, writeIdsByEtag });
      return new RegisterWorker(optionsOf(`swift-${index}`, client));
    });
    for (const volume of volumes) {
      this.#addGroup(
        CLIENTS.nbd,
        (index) =>
          new RegisterWorker(optionsOf(`${volume.name}-${index}`, new VolumeClient(volume))),
      );
    }
    for (const [index, access] of targets.entries()) {
      const options = optionsOf(`iscsi-${index}`, new MultipathClient(access));
      this.#addGroup(1, () => new RegisterWorker(options));
    }
    this.#addGroup(
      CLIENTS.files,
      (index) => new RegisterWorker(optionsOf(`files-${index}`, new FileClient(mount, index))),
    );
    this.#addGroup(
      CLIENTS.image,
      (index) => new RegisterWorker(optionsOf(`image-${index}`, new ImageClient(mount, index))),
    );
    this.#addGroup(
      CLIENTS.locks,
      (index) => new RegisterWorker(optionsOf(`locks-${index}`, new LockClient(mount, index))),
    );
    this.#addGroup(
      CLIENTS.znodes,
      (index) => new ZnodeWorker(optionsOf(`zk-${index}`, cluster.openSession())),
    );
  }

  /** Starts the clients, or resumes them after `end`. */
  start(): void {
    this.#isOver = false;
    this.#running = this.#groups.flat().map((worker) => worker.run(() => this.#isOver));
  }

  /** Stops the clients and waits for their in-flight operations. */
  async end(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#running);
  }

  /** Reads every key with one client of each group. Returns false on timeout. */
  async audit(): Promise<boolean> {
    const done = Promise.all(this.#groups.map(([worker]) => worker?.audit()));
    return await withTimeout(AUDIT_TIMEOUT_MS, done).then(
      () => true,
      () => false,
    );
  }

  async close(): Promise<void> {
    const closed = Promise.all(this.#clients.map((client) => client.close()));
    await withTimeout(CLOSE_TIMEOUT_MS, closed).catch(() => {});
  }

  #addGroup(count: number, createWorker: (index: number) => Worker): void {
    this.#groups.push(Array.from({ length: count }, (_, index) => createWorker(index)));
  }
}

async function createBucket(cluster: ChaosCluster): Promise<void> {
  const client = new GatewayClient(cluster.addressesOf("gateway"), cluster.connectionInfo.s3, 0);
  for (;;) {
    const response = await client.send("PUT", `/${BUCKET}`).catch(() => undefined);
    if (response?.status === 200) return client.close();
    await delay(RETRY_MS);
  }
}

async function createParentZnode(cluster: ChaosCluster): Promise<void> {
  const session = cluster.openSession();
  await ensurePath(session, ROOT_PATH);
  await session.close();
}
