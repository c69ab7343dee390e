/** All who use the cluster while harm is done to it. They are in this process. */
import { setTimeout as delay } from "node:timers/promises";
import { present } from "../../cluster/base/assert.ts";
import { createPrng, forkPrng } from "../../cluster/base/prng.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import type { ActLog } from "./act-log.ts";
import type { ChaosCluster } from "./chaos-cluster.ts";
import { S3Client } from "./s3-client.ts";
import { BUCKET, S3User } from "./s3-user.ts";
import { within } from "./within.ts";
import { FOLDER, ZnodeUser } from "./znode-user.ts";

const S3_USERS = 6;
const ZNODE_USERS = 3;
/** Generous: it only decides how long a failure takes on a machine with much else to do. */
const AUDIT_MS_MAX = 240_000;
const START_MS_MAX = 60_000;
const GOODBYE_MS_MAX = 5_000;
const AGAIN_MS = 100;

interface LoadOptions {
  readonly log: ActLog;
  readonly seed: number;
  readonly nowMs: () => number;
}

export class Load {
  readonly #users: readonly (S3User | ZnodeUser)[];
  readonly #running: readonly Promise<void>[];
  readonly #clients: readonly S3Client[];
  readonly #sessions: readonly ZooKeeperClient[];
  #isOver = false;

  private constructor(
    users: readonly (S3User | ZnodeUser)[],
    clients: readonly S3Client[],
    sessions: readonly ZooKeeperClient[],
  ) {
    this.#users = users;
    this.#clients = clients;
    this.#sessions = sessions;
    this.#running = users.map((user) => user.run(() => this.#isOver));
  }

  static async start(cluster: ChaosCluster, { seed, ...shared }: LoadOptions): Promise<Load> {
    const prng = createPrng(seed);
    const { gateways } = cluster;
    const clients = Array.from(
      { length: S3_USERS },
      (_, index) => new S3Client(gateways, cluster.ready.s3, index),
    );
    await within(START_MS_MAX, makeBucket(present(clients[0], "a client")));
    const sessions = Array.from({ length: ZNODE_USERS }, () => cluster.openSession());
    for (const session of sessions) await ensurePath(session, FOLDER);
    const writes = new Map<string, string>();
    const users = [
      ...clients.map((client, index) => {
        const name = `s3-${index}`;
        return new S3User({ ...shared, name, client, writes, prng: forkPrng(prng) });
      }),
      ...sessions.map((client, index) => {
        return new ZnodeUser({ ...shared, name: `zk-${index}`, client, prng: forkPrng(prng) });
      }),
    ];
    return new Load(users, clients, sessions);
  }

  /** Finishes what was begun. */
  async end(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#running);
  }

  /** One of each kind looks at everything. False if that comes to no end. */
  async audit(): Promise<boolean> {
    const auditors = [this.#users[0], this.#users.at(-1)];
    const done = Promise.all(auditors.map((user) => user?.audit()));
    return await within(AUDIT_MS_MAX, done).then(
      () => true,
      () => false,
    );
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.close();
    const goodbyes = Promise.all(this.#sessions.map((session) => session.close()));
    await within(GOODBYE_MS_MAX, goodbyes).catch(() => {});
  }
}

async function makeBucket(client: S3Client): Promise<void> {
  for (;;) {
    const answer = await client.ask("PUT", `/${BUCKET}`).catch(() => undefined);
    if (answer?.status === 200) return;
    await delay(AGAIN_MS);
  }
}
