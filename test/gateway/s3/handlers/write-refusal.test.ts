import { expect, test } from "vitest";
import { writeRefusal } from "../../../../gateway/s3/handlers/write-refusal.ts";
import { IndexRefused } from "../../../../gateway/store/operation.ts";

test.each([
  ["NO_KEY", "NoSuchKey"],
  ["PRECONDITION", "PreconditionFailed"],
  ["CLOSING", "NoSuchBucket"],
  ["GONE", "NoSuchBucket"],
  ["NO_INTENT", "RequestTimeout"],
] as const)("clients hear of %s as %s", (refusal, code) => {
  const refused = new IndexRefused(refusal, "");
  expect(writeRefusal(refused, "a")).toMatchObject({ code, cause: refused });
});

test("what the index did not refuse stays what it is", () => {
  const error = new Error("a bad disk");
  expect(writeRefusal(error, "a")).toBe(error);
});
