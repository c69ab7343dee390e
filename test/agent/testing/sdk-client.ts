import { S3 } from "@aws-sdk/client-s3";
import type { Cluster } from "../../../agent/testing/index.ts";

/** By default the client never retries, so that a test sees every failure. */
export function connectSdk(
  {
    endpoint,
    region,
    accessKey,
    secretKey,
  }: Pick<Cluster, "endpoint" | "region" | "accessKey" | "secretKey">,
  maxAttempts = 1,
): S3 {
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  return new S3({ endpoint, region, credentials, maxAttempts });
}
