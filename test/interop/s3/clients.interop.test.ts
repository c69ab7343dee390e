/** Runs real S3 clients against a cluster. They share one file so that they share one cluster. */
import { afterAll, beforeAll, describe, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { describeCommandLineClients } from "./command-lines.ts";
import { describeClientLibraries } from "./libraries.ts";
import { S3Cluster } from "./s3-cluster.ts";

/** Generous, because it only delays a failure on a busy machine. */
const TIMEOUT_MS = 180_000;

vi.setConfig({ testTimeout: TIMEOUT_MS, hookTimeout: TIMEOUT_MS });

describe.concurrent("S3", () => {
  let started: S3Cluster | undefined;
  beforeAll(async () => {
    started = await S3Cluster.start();
  });
  afterAll(() => started?.close());
  const cluster = (): S3Cluster => assertDefined(started, "a cluster");

  describeCommandLineClients(cluster);
  describeClientLibraries(cluster);
});
