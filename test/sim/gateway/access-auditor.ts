/** Compares the cluster with the reference model through the S3 API, in zero simulated time. */
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { recoverSplit } from "../../../gateway/store/splitter.ts";
import {
  assembleGateway,
  callerTo,
  createUserIndex,
} from "../../gateway/http/assembled-gateway.ts";
import { ENABLE_VERSIONING, type TestGateway } from "../../gateway/s3/handlers/gateway-fixture.ts";
import {
  DATA_POOL,
  FakeClient,
  FakeClock,
  type FakeCluster,
  INDEX_POOL,
} from "../../gateway/store/fake-cluster.ts";
import { ANONYMOUS, type BucketModel, USERS, type Version } from "./access-model.ts";

export const POOLS = { index: INDEX_POOL, data: DATA_POOL };
const SETTINGS_CACHE_MS = 1_000;

export function createUsers() {
  return createUserIndex(Object.fromEntries(USERS.map((user) => [user, ""])));
}

export class Auditor {
  readonly #clock = new FakeClock();
  readonly #gateway: TestGateway;
  readonly #reportViolation: (reason: string) => void;

  constructor(cluster: FakeCluster, reportViolation: (reason: string) => void) {
    this.#reportViolation = reportViolation;
    this.#gateway = assembleGateway({
      client: new FakeClient(cluster),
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
    if (isVersioned) await caller.put(`/${name}?versioning`, ENABLE_VERSIONING);
  }

  /** Returns the key's version IDs, newest first. Also reloads the bucket's settings. */
  async listVersions(
    { spec: { name, owner } }: BucketModel,
    key: string,
  ): Promise<readonly string[]> {
    const { buckets, client } = this.#gateway;
    this.#clock.advance(SETTINGS_CACHE_MS);
    // The auditor cannot wait for a split to finish, so it finishes the split itself, as any
    // gateway may.
    const { id: bucket, index } = await buckets.get({ tenant: "", name });
    for await (const { object, header } of index.shards()) {
      if (header.state === "filling")
        await recoverSplit({ client, pool: INDEX_POOL, bucket }, object);
    }
    const listed = await callerTo(this.#gateway, owner).get(`/${name}?versions&prefix=${key}`);
    if (listed.status !== 200) this.#reportViolation(`listing ${name} failed: ${listed.outcome}`);
    return listed.all("VersionId");
  }

  checkVersions(bucket: BucketModel, key: string, ids: readonly string[]): void {
    const expected = bucket.versionsOf(key).map(({ id }) => id);
    if (ids.join() === expected.join()) return;
    this.#reportViolation(
      `${bucket.spec.name}/${key} has versions [${ids}], expected [${expected}]`,
    );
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
      const response = await callerTo(this.#gateway, user).get(path);
      const actual = response.status === 200 ? response.text : response.outcome;
      const expected = bucket.mayRead(user, version) ? version.body : "403 AccessDenied";
      if (actual !== expected)
        this.#reportViolation(`GET ${path} as "${user}" returned ${actual}, expected ${expected}`);
    }
  }
}
