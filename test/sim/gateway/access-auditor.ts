/** Compares the cluster with the reference model through the S3 API, in zero simulated time. */
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { mendSplit } from "../../../gateway/store/splitter.ts";
import { assembleGateway, callerTo, usersNamed } from "../../gateway/http/assembled-gateway.ts";
import { type ToyGateway, VERSIONED } from "../../gateway/s3/handlers/gateway-fixture.ts";
import {
  DATA_POOL,
  INDEX_POOL,
  ToyClient,
  ToyClock,
  type ToyCluster,
} from "../../gateway/store/toy-cluster.ts";
import { ANONYMOUS, type BucketModel, USERS, type Version } from "./access-model.ts";

export const POOLS = { index: INDEX_POOL, data: DATA_POOL };
const SETTINGS_CACHE_MS = 1_000;

export function createUsers() {
  return usersNamed(Object.fromEntries(USERS.map((user) => [user, ""])));
}

export class Auditor {
  readonly #clock = new ToyClock();
  readonly #gateway: ToyGateway;
  readonly #violated: (reason: string) => void;

  constructor(cluster: ToyCluster, violated: (reason: string) => void) {
    this.#violated = violated;
    this.#gateway = assembleGateway({
      client: new ToyClient(cluster),
      clock: this.#clock,
      log: SILENT_LOG,
      pools: POOLS,
      name: "auditor0",
      users: createUsers(),
    });
  }

  async createBucket({ spec: { name, owner, isVersioned } }: BucketModel): Promise<void> {
    const caller = callerTo(this.#gateway, owner);
    await caller.put(`/${name}`);
    if (isVersioned) await caller.put(`/${name}?versioning`, VERSIONED);
  }

  /** Returns the key's version IDs, newest first. Also reloads the bucket's settings. */
  async listVersions(
    { spec: { name, owner } }: BucketModel,
    key: string,
  ): Promise<readonly string[]> {
    const { buckets, client } = this.#gateway;
    this.#clock.pass(SETTINGS_CACHE_MS);
    // The auditor cannot wait for a split's last step, so it takes that step, as any gateway may.
    const { id: bucket, index } = await buckets.get({ tenant: "", name });
    for await (const { object, header } of index.shards()) {
      if (header.state === "filling") await mendSplit({ client, pool: INDEX_POOL, bucket }, object);
    }
    const listed = await callerTo(this.#gateway, owner).get(`/${name}?versions&prefix=${key}`);
    if (listed.status !== 200) this.#violated(`listing ${name} failed: ${listed.outcome}`);
    return listed.all("VersionId");
  }

  checkVersions(bucket: BucketModel, key: string, ids: readonly string[]): void {
    const expected = bucket.versionsOf(key).map(({ id }) => id);
    if (ids.join() === expected.join()) return;
    this.#violated(`${bucket.spec.name}/${key} has versions [${ids}], expected [${expected}]`);
  }

  /** Exactly the users whom the model allows can read the version, and they get its content. */
  async checkReaders(
    bucket: BucketModel,
    key: string,
    version: Version | undefined,
  ): Promise<void> {
    if (version?.body === undefined) return;
    const path = `/${bucket.spec.name}/${key}?versionId=${version.id}`;
    for (const user of [ANONYMOUS, ...USERS]) {
      const answer = await callerTo(this.#gateway, user).get(path);
      const actual = answer.status === 200 ? answer.text : answer.outcome;
      const expected = bucket.mayRead(user, version) ? version.body : "403 AccessDenied";
      if (actual !== expected)
        this.#violated(`GET ${path} as "${user}" returned ${actual}, expected ${expected}`);
    }
  }
}
