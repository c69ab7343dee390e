/** The workload of a chaos run: S3 and ZooKeeper clients, all in this process. */
import { setTimeout as delay } from "node:timers/promises";
import { assertDefined } from "../../cluster/base/assert.ts";
import { createPrng, forkPrng } from "../../cluster/base/prng.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import type { ChaosCluster } from "./cluster.ts";
import type { OperationLog } from "./history.ts";
import { BUCKET, S3Client, S3Worker } from "./s3-worker.ts";
import { withTimeout } from "./timeout.ts";
import { ROOT_PATH, ZnodeWorker } from "./znode-worker.ts";

const S3_WORKERS = 6;
const ZNODE_WORKERS = 3;
/** Generous, so that a busy machine does not cause false failures. */
const AUDIT_TIMEOUT_MS = 240_000;
const START_TIMEOUT_MS = 60_000;
const CLOSE_TIMEOUT_MS = 5_000;
const RETRY_MS = 100;

interface WorkloadOptions {
  readonly log: OperationLog;
  readonly seed: number;
  readonly nowMs: () => number;
}

export class Workload {
  readonly #workers: readonly (S3Worker | ZnodeWorker)[];
  readonly #running: readonly Promise<void>[];
  readonly #clients: readonly S3Client[];
  readonly #sessions: readonly ZooKeeperClient[];
  #isOver = false;

  private constructor(
    workers: readonly (S3Worker | ZnodeWorker)[],
    clients: readonly S3Client[],
    sessions: readonly ZooKeeperClient[],
  ) {
    this.#workers = workers;
    this.#clients = clients;
    this.#sessions = sessions;
    this.#running = workers.map((worker) => worker.run(() => this.#isOver));
  }

  static async start(
    cluster: ChaosCluster,
    { seed, ...shared }: WorkloadOptions,
  ): Promise<Workload> {
    const prng = createPrng(seed);
    const { gateways } = cluster;
    const clients = Array.from(
      { length: S3_WORKERS },
      (_, index) => new S3Client(gateways, cluster.connectionInfo.s3, index),
    );
    await withTimeout(START_TIMEOUT_MS, createBucket(assertDefined(clients[0], "a client")));
    const sessions = Array.from({ length: ZNODE_WORKERS }, () => cluster.openSession());
    for (const session of sessions) await ensurePath(session, ROOT_PATH);
    const writeIdsByEtag = new Map<string, string>();
    const workers = [
      ...clients.map((client, index) => {
        const name = `s3-${index}`;
        return new S3Worker({ ...shared, name, client, writeIdsByEtag, prng: forkPrng(prng) });
      }),
      ...sessions.map(
        (client, index) =>
          new ZnodeWorker({ ...shared, name: `zk-${index}`, client, prng: forkPrng(prng) }),
      ),
    ];
    return new Workload(workers, clients, sessions);
  }

  /** Stops the clients and waits for their in-flight operations. */
  async end(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#running);
  }

  /** Reads every key with one S3 and one ZooKeeper client. Returns false on timeout. */
  async audit(): Promise<boolean> {
    const auditors = [this.#workers[0], this.#workers.at(-1)];
    const done = Promise.all(auditors.map((worker) => worker?.audit()));
    return await withTimeout(AUDIT_TIMEOUT_MS, done).then(
      () => true,
      () => false,
    );
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.close();
    const closed = Promise.all(this.#sessions.map((session) => session.close()));
    await withTimeout(CLOSE_TIMEOUT_MS, closed).catch(() => {});
  }
}

async function createBucket(client: S3Client): Promise<void> {
  for (;;) {
    const response = await client.send("PUT", `/${BUCKET}`).catch(() => undefined);
    if (response?.status === 200) return;
    await delay(RETRY_MS);
  }
}
