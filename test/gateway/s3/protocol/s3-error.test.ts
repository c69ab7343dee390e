import { expect, test } from "vitest";
import { S3Error } from "../../../../gateway/s3/protocol/s3-error.ts";

test("an error has the status and the words of its code, unless somebody knows better", () => {
  const cause = new Error("why");
  expect(new S3Error("NoSuchKey")).toMatchObject({
    status: 404,
    message: "The specified key does not exist.",
    details: {},
    headers: {},
  });
  const known = new S3Error("InvalidRange", "Too far.", { cause, headers: { a: "b" } });
  expect(known).toMatchObject({ status: 416, message: "Too far.", cause, headers: { a: "b" } });
});
