import { expect, test } from "vitest";
import { HANDLERS } from "../../../../gateway/s3/handlers/operations.ts";
import { readQuery } from "../../../../gateway/s3/protocol/request.ts";
import { OPERATIONS, type Operation } from "../../../../gateway/s3/protocol/route.ts";
import { stubResponse } from "../../../../gateway/s3/protocol/unimplemented.ts";
import { expectXml } from "./fixture.ts";

const ALL = Object.values(OPERATIONS).flatMap((table) =>
  Object.values(table).flatMap((methods) => Object.values(methods ?? {}) as Operation[]),
);

/** Returns the status or error code of the stub, or undefined if the operation is implemented. */
function stubOutcome(operation: Operation, query = ""): string | number | undefined {
  try {
    return stubResponse(operation, readQuery(query)) && 200;
  } catch (error) {
    return (error as { code: string }).code;
  }
}

test("only Get operations have a stub that returns 200", () => {
  const accepted = ALL.filter((operation) => stubOutcome(operation) === 200);
  expect(accepted.filter((operation) => !operation.startsWith("Get"))).toEqual([]);
});

test("every operation without a stub is implemented", () => {
  const withoutStub = ALL.filter((operation) => stubOutcome(operation) === undefined);
  expect(withoutStub).toEqual(ALL.filter((operation) => operation in HANDLERS));
});

test.each<readonly [Operation, string, string | number]>([
  ["GetObjectTorrent", "", "NoSuchKey"],
  ["GetBucketLogging", "", 200],
  ["GetBucketMetricsConfiguration", "", 200],
  ["GetBucketMetricsConfiguration", "id=a", "NoSuchConfiguration"],
  ["DeleteBucketMetricsConfiguration", "id=a", "NoSuchConfiguration"],
])("%s (%s) returns %s", (operation, query, response) => {
  expect(stubOutcome(operation, query)).toBe(response);
});

const EMPTY_LIST = "<IsTruncated>false</IsTruncated>";

test.each<readonly [Operation, root: string, content: string]>([
  ["GetBucketAbac", "AbacStatus", "<Status>Disabled</Status>"],
  ["GetBucketAccelerateConfiguration", "AccelerateConfiguration", ""],
  ["GetBucketAnalyticsConfiguration", "ListBucketAnalyticsConfigurationsResult", EMPTY_LIST],
  [
    "GetBucketIntelligentTieringConfiguration",
    "ListIntelligentTieringConfigurationsResult",
    EMPTY_LIST,
  ],
  ["GetBucketInventoryConfiguration", "ListInventoryConfigurationsResult", EMPTY_LIST],
  ["GetBucketLogging", "BucketLoggingStatus", ""],
  ["GetBucketMetricsConfiguration", "ListMetricsConfigurationsResult", EMPTY_LIST],
  ["GetBucketRequestPayment", "RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>"],
])("%s returns the document %s (%s)", (operation, root, content) => {
  const response = stubResponse(operation, readQuery(""));
  if (response === undefined) throw new Error("expected a document");
  expectXml(response, `<${root} xmlns>${content}</${root}>`);
});
