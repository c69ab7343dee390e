/** Writers race to create each key while a fifth of the responses are dropped (invariant G53). */
import { expect, onTestFinished } from "vitest";
import { type Cluster, startCluster } from "../../agent/testing/index.ts";
import { connectSdk } from "../agent/testing/sdk-client.ts";

const { KELP_LONG } = process.env;
const KEY_COUNT = KELP_LONG ? 1_000 : 30;

export const RACE = {
  bucket: "locks",
  keys: Array.from({ length: KEY_COUNT }, (_, index) => String(index).padStart(3, "0")),
  writers: 16,
  maxAttempts: 20,
  /** All writers send this body, so only the invocation ID tells their requests apart. */
  body: "locked",
};

/** A write that an SDK has reported as successful. */
export interface Win {
  readonly key: string;
  readonly versionId: string | undefined;
  readonly attempts: number;
}

/** Checks that each key has one version and one winner. `race` returns the wins in key order. */
export async function checkRace(race: (cluster: Cluster) => Promise<readonly Win[]>) {
  const Bucket = RACE.bucket;
  const cluster = await startCluster({ behavior: "kelp" });
  onTestFinished(() => cluster.stop());
  const s3 = connectSdk(cluster, RACE.maxAttempts);
  onTestFinished(() => s3.destroy());
  await s3.createBucket({ Bucket });
  await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: "Enabled" } });
  const drop = { type: "drop-response", operation: "PutObject" } as const;
  // A small race could otherwise drop no winner's response.
  cluster.injectFault({ ...drop, key: "000", times: RACE.writers });
  cluster.injectFault({ ...drop, rate: 0.2 });
  const wins = await race(cluster);
  expect(wins.map(({ key }) => key)).toEqual(RACE.keys);
  const { Versions = [], IsTruncated } = await s3.listObjectVersions({ Bucket });
  expect(wins.map(({ versionId }) => versionId)).toEqual(Versions.map((each) => each.VersionId));
  expect(IsTruncated).toBe(false);
  expect(wins.some(({ attempts }) => attempts > 1)).toBe(true);
}
