import { expect, test } from "vitest";
import { fixedAnswer } from "../../../../gateway/s3/protocol/fixed-answer.ts";
import { OPERATIONS, type Operation } from "../../../../gateway/s3/protocol/operation.ts";
import { readQuery } from "../../../../gateway/s3/protocol/uri.ts";
import { expectXml } from "./expect-xml.ts";

const ALL = Object.values(OPERATIONS).flatMap((table) =>
  Object.values(table).flatMap((methods) => Object.values(methods ?? {}) as Operation[]),
);

/** Whether the operation says by a fixed answer that there is nothing, or that it is refused. */
function answerTo(operation: Operation, query = ""): string | number | undefined {
  try {
    return fixedAnswer(operation, readQuery(query))?.status;
  } catch (error) {
    return (error as { code: string }).code;
  }
}

test("of what is not built, nothing that would change something is accepted", () => {
  const accepted = ALL.filter((operation) => answerTo(operation) === 200);
  expect(accepted.filter((operation) => !operation.startsWith("Get"))).toEqual([]);
});

const BUILT = `
  AbortMultipartUpload CompleteMultipartUpload CreateBucket CreateMultipartUpload DeleteBucket
  DeleteBucketCors DeleteBucketLifecycle DeleteBucketOwnershipControls DeleteBucketPolicy
  DeleteBucketTagging DeleteObject DeleteObjectTagging DeleteObjects DeletePublicAccessBlock
  GetBucketAcl GetBucketCors GetBucketLifecycleConfiguration GetBucketLocation
  GetBucketOwnershipControls GetBucketPolicy GetBucketPolicyStatus GetBucketTagging
  GetBucketVersioning GetObject GetObjectAcl GetObjectAttributes GetObjectTagging
  GetPublicAccessBlock GetUsage HeadBucket HeadObject ListBuckets ListMultipartUploads
  ListObjectVersions ListObjects ListParts PostObject PutBucketAcl PutBucketCors
  PutBucketLifecycleConfiguration PutBucketOwnershipControls PutBucketPolicy PutBucketTagging
  PutBucketVersioning PutObject PutObjectAcl PutObjectTagging PutPublicAccessBlock UploadPart
`;

test("everything else is built", () => {
  expect(ALL.filter((operation) => answerTo(operation) === undefined).toSorted()).toEqual(
    BUILT.trim().split(/\s+/),
  );
});

test.each<readonly [Operation, string, string | number]>([
  ["GetBucketEncryption", "", "ServerSideEncryptionConfigurationNotFoundError"],
  ["GetObjectLockConfiguration", "", "ObjectLockConfigurationNotFoundError"],
  ["PutObjectLockConfiguration", "", "InvalidBucketState"],
  ["PutObjectRetention", "", "InvalidRequest"],
  ["GetObjectTorrent", "", "NoSuchKey"],
  ["PutBucketWebsite", "", "NotImplemented"],
  ["DeleteBucketWebsite", "", 204],
  ["GetBucketLogging", "", 200],
  ["GetBucketMetricsConfiguration", "", 200],
  ["GetBucketMetricsConfiguration", "id=a", "NoSuchConfiguration"],
  ["DeleteBucketMetricsConfiguration", "id=a", "NoSuchConfiguration"],
])("%s (%s) is answered by %s", (operation, query, answer) => {
  expect(answerTo(operation, query)).toBe(answer);
});

const NO_LIST = "<IsTruncated>false</IsTruncated>";

test.each<readonly [Operation, root: string, content: string]>([
  ["GetBucketAbac", "AbacStatus", "<Status>Disabled</Status>"],
  ["GetBucketAccelerateConfiguration", "AccelerateConfiguration", ""],
  ["GetBucketAnalyticsConfiguration", "ListBucketAnalyticsConfigurationsResult", NO_LIST],
  [
    "GetBucketIntelligentTieringConfiguration",
    "ListIntelligentTieringConfigurationsResult",
    NO_LIST,
  ],
  ["GetBucketInventoryConfiguration", "ListInventoryConfigurationsResult", NO_LIST],
  ["GetBucketLogging", "BucketLoggingStatus", ""],
  ["GetBucketMetricsConfiguration", "ListMetricsConfigurationsResult", NO_LIST],
  ["GetBucketNotificationConfiguration", "NotificationConfiguration", ""],
  ["GetBucketRequestPayment", "RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>"],
])("%s is answered by the document %s (%s)", (operation, root, content) => {
  const answer = fixedAnswer(operation, readQuery(""));
  if (answer?.status !== 200) throw new Error("it has no document");
  expectXml(answer.document, `<${root} xmlns>${content}</${root}>`);
});
