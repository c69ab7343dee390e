import { type S3, S3ServiceException } from "@aws-sdk/client-s3";
import { test } from "vitest";
import { connectSdk } from "../agent/testing/sdk-client.ts";
import { checkRace, RACE, type Win } from "./lock-race.ts";

/** A 412 does not refill a client's retry quota, so a client that keeps losing stops retrying. */
const KEYS_PER_CLIENT = 10;
const TIMEOUT_MS = 120_000 + 1_000 * RACE.keys.length;

async function acquire(s3: S3, key: string): Promise<Win | undefined> {
  try {
    const request = { Bucket: RACE.bucket, Key: key, Body: RACE.body, IfNoneMatch: "*" };
    const { VersionId, $metadata } = await s3.putObject(request);
    return { key, versionId: VersionId, attempts: $metadata.attempts ?? 1 };
  } catch (error) {
    if (error instanceof S3ServiceException && error.name === "PreconditionFailed")
      return undefined;
    throw error;
  }
}

test("the AWS SDK reports one winner per key despite lost responses", { timeout: TIMEOUT_MS }, () =>
  checkRace(async (cluster) => {
    const wins: Win[] = [];
    for (let first = 0; first < RACE.keys.length; first += KEYS_PER_CLIENT) {
      const keys = RACE.keys.slice(first, first + KEYS_PER_CLIENT);
      const writers = Array.from({ length: RACE.writers }, () =>
        connectSdk(cluster, RACE.maxAttempts),
      );
      const results = await Promise.all(
        keys.flatMap((key) => writers.map((s3) => acquire(s3, key))),
      );
      wins.push(...results.filter((win) => win !== undefined));
      for (const s3 of writers) s3.destroy();
    }
    return wins;
  }),
);
