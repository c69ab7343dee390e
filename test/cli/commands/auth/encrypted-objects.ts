/** One object for each kind of server-side encryption, in the bucket `photos`. */
import { Agent } from "node:https";
import { S3 } from "@aws-sdk/client-s3";
import { expect } from "vitest";
import type { ConnectionInfo } from "../../../../agent/local/local-cluster.ts";

const CUSTOMER_KEY = { SSECustomerAlgorithm: "AES256", SSECustomerKey: "*".repeat(32) };
const MODES = {
  s3: { ServerSideEncryption: "AES256" },
  kms: { ServerSideEncryption: "aws:kms", SSEKMSKeyId: "payroll" },
  customer: CUSTOMER_KEY,
} as const;

export function openS3({ endpoint, accessKey, secretKey }: ConnectionInfo["s3"], ca: string): S3 {
  return new S3({
    endpoint,
    region: "us-east-1",
    forcePathStyle: true,
    credentials: { accessKeyId: accessKey, secretAccessKey: secretKey },
    requestHandler: { httpsAgent: new Agent({ ca }) },
  });
}

/** Needs the master key `payroll`. */
export async function putEncryptedObjects(s3: S3): Promise<void> {
  await s3.createBucket({ Bucket: "photos" });
  for (const [Key, mode] of Object.entries(MODES))
    await s3.putObject({ Bucket: "photos", Key, Body: Key, ...mode });
}

export async function expectEncryptedObjects(s3: S3): Promise<void> {
  for (const Key of Object.keys(MODES)) {
    const { Body } = await s3.getObject({
      Bucket: "photos",
      Key,
      ...(Key === "customer" && CUSTOMER_KEY),
    });
    expect(await Body?.transformToString()).toBe(Key);
  }
}
