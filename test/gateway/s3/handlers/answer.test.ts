import { expect, test } from "vitest";
import { document } from "../../../../gateway/s3/handlers/answer.ts";

test("a document says what it is, unless its operation knows better", () => {
  const answer = document(["Root", [["Name", "a<b"]]], { etag: "x" });
  expect(answer.headers).toEqual({ "content-type": "application/xml", etag: "x" });
  expect(String(answer.body)).toMatch(/^<\?xml .*<Name>a&lt;b<\/Name>/s);
});
