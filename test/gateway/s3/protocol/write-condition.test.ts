import { describe, expect, test } from "vitest";
import {
  readDeleteCondition,
  readWriteCondition,
} from "../../../../gateway/s3/protocol/write-condition.ts";
import { requestOf } from "./request-of.ts";

test.each([
  [{}, {}],
  [{ "if-match": '"abc"' }, { ifMatch: ["abc"] }],
  [{ "if-none-match": "*" }, { ifNoneMatch: "*" }],
  [
    { "if-match": "abc", "if-none-match": '"d", "e"' },
    { ifMatch: ["abc"], ifNoneMatch: ["d", "e"] },
  ],
])("a write with %j depends on %j", (headers, condition) => {
  expect(readWriteCondition(requestOf("PUT /abc/a", { ...headers }))).toEqual(condition);
});

describe("a deletion", () => {
  const [time, size] = ["x-amz-if-match-last-modified-time", "x-amz-if-match-size"];
  test.each([
    [{}, {}],
    [{ "if-match": '"abc"' }, { ifMatch: ["abc"] }],
    [{ [time]: "Wed, 23 Dec 2026 06:00:00 GMT" }, { modifiedMs: Date.UTC(2026, 11, 23, 6) }],
    [
      { "if-match": "*", [size]: "9999" },
      { ifMatch: "*", size: 9999 },
    ],
  ])("with %j depends on %j", (headers, condition) => {
    expect(readDeleteCondition(requestOf("DELETE /abc/a", { ...headers }))).toEqual(condition);
  });

  test.each([
    [time, "yesterday"],
    [size, "-1"],
    [size, ""],
  ])("whose condition cannot be read is refused (%s: %j)", (name, value) => {
    expect(() => readDeleteCondition(requestOf("DELETE /abc/a", { [name]: value }))).toThrow(
      expect.objectContaining({ code: "InvalidArgument" }),
    );
  });
});
