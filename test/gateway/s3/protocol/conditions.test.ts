import { describe, expect, test } from "vitest";
import {
  checkCopyConditions,
  checkReadConditions,
  contentRange,
  matchesEtag,
  matchesIfRange,
  readCopyRange,
  readDeleteCondition,
  readEtags,
  readRange,
  readWriteCondition,
} from "../../../../gateway/s3/protocol/conditions.ts";
import { requestOf, withCode } from "./fixture.ts";

const [BEFORE, AT, AFTER, FUTURE] = [
  "Tue, 22 Dec 2026 06:00:00 GMT",
  "Wed, 23 Dec 2026 06:00:00 GMT",
  "Thu, 24 Dec 2026 06:00:00 GMT",
  "Fri, 25 Dec 2026 06:00:00 GMT",
];
/** Modified half a second after AT, which an HTTP date cannot express. */
const CURRENT = { etag: "abc", modifiedAtMs: Date.parse(AT) + 500, nowMs: Date.parse(AFTER) };

const CASES: readonly (readonly [Record<string, string>, number])[] = [
  [{}, 200],
  [{ "if-match": '"abc"' }, 200],
  [{ "if-match": "abc" }, 200],
  [{ "if-match": "*" }, 200],
  [{ "if-match": '"ABCORZ"' }, 412],
  [{ "if-none-match": '"abc"' }, 304],
  [{ "if-none-match": 'W/"abc", "def"' }, 304],
  [{ "if-none-match": "ABCORZ" }, 200],
  [{ "if-unmodified-since": BEFORE }, 412],
  [{ "if-unmodified-since": AT }, 200],
  [{ "if-unmodified-since": AFTER }, 200],
  [{ "if-modified-since": BEFORE }, 200],
  [{ "if-modified-since": AT }, 304],
  [{ "if-modified-since": AFTER }, 304],
  [{ "if-modified-since": FUTURE }, 200],
  [{ "if-modified-since": "yesterday", "if-unmodified-since": "" }, 200],
  // An ETag condition overrides the corresponding date condition.
  [{ "if-match": "abc", "if-unmodified-since": BEFORE }, 200],
  [{ "if-none-match": "def", "if-modified-since": AFTER }, 200],
  [{ "if-none-match": "abc", "if-modified-since": BEFORE }, 304],
  // 412 takes precedence over 304.
  [{ "if-match": "def", "if-none-match": "abc" }, 412],
];

test.each(CASES)("a read with %j returns %i", (headers, status) => {
  const read = () => checkReadConditions(headers, CURRENT);
  if (status === 200) expect(read).not.toThrow();
  else expect(read).toThrow(expect.objectContaining({ status }));
});

test.each(CASES)("a copy with %j either proceeds or fails with 412", (headers, status) => {
  const sourceHeaders = Object.fromEntries(
    Object.entries(headers).map(([name, value]) => [`x-amz-copy-source-${name}`, value]),
  );
  const copy = () => checkCopyConditions(sourceHeaders, CURRENT);
  if (status === 200) expect(copy).not.toThrow();
  else expect(copy).toThrow(withCode("PreconditionFailed"));
  expect(() => checkCopyConditions(headers, CURRENT)).not.toThrow();
});

test("a 304 includes ETag and Last-Modified", () => {
  expect(() => checkReadConditions({ "if-none-match": "abc" }, CURRENT)).toThrow(
    expect.objectContaining({ headers: { etag: '"abc"', "last-modified": AT } }),
  );
});

test("If-Modified-Since matches an object whose modification time is in the future", () => {
  const fromFuture = { ...CURRENT, nowMs: Date.parse(BEFORE) };
  const read = () => checkReadConditions({ "if-modified-since": AT }, fromFuture);
  expect(read).toThrow(expect.objectContaining({ status: 304 }));
});

test.each([
  [undefined, true],
  ['"abc"', true],
  ['W/"abc"', false],
  ['"def"', false],
  [AT, true],
  [AFTER, false],
])("If-Range %s matches: %s", (header, holds) => {
  const headers = header === undefined ? {} : { "if-range": header };
  expect(matchesIfRange(headers, CURRENT)).toBe(holds);
});

test.each([
  ['"abc"', true],
  ["abc", true],
  ['W/"abc"', true],
  ['"x", "abc"', true],
  ["*", true],
  ['"abcd"', false],
  ['"ABC"', false],
  ["", false],
])("the condition %s matches the ETag abc: %s", (header, holds) => {
  expect(matchesEtag(readEtags(header), "abc")).toBe(holds);
});

test.each([
  [{}, {}],
  [{ "if-match": '"abc"' }, { ifMatch: ["abc"] }],
  [{ "if-none-match": "*" }, { ifNoneMatch: "*" }],
  [
    { "if-match": "abc", "if-none-match": '"d", "e"' },
    { ifMatch: ["abc"], ifNoneMatch: ["d", "e"] },
  ],
])("parses the write headers %j as %j", (headers, condition) => {
  expect(readWriteCondition(requestOf("PUT /abc/a", { ...headers }))).toEqual(condition);
});

describe("delete conditions", () => {
  const [time, size] = ["x-amz-if-match-last-modified-time", "x-amz-if-match-size"];
  test.each([
    [{}, {}],
    [{ "if-match": '"abc"' }, { ifMatch: ["abc"] }],
    [{ [time]: "Wed, 23 Dec 2026 06:00:00 GMT" }, { modifiedAtMs: Date.UTC(2026, 11, 23, 6) }],
    [
      { "if-match": "*", [size]: "9999" },
      { ifMatch: "*", size: 9999 },
    ],
  ])("parses %j as %j", (headers, condition) => {
    expect(readDeleteCondition(requestOf("DELETE /abc/a", { ...headers }))).toEqual(condition);
  });

  test.each([
    [time, "yesterday"],
    [size, "-1"],
    [size, ""],
  ])("rejects %s: %j", (name, value) => {
    expect(() => readDeleteCondition(requestOf("DELETE /abc/a", { [name]: value }))).toThrow(
      withCode("InvalidArgument"),
    );
  });
});

test.each([
  ["bytes=4-7", "bytes 4-7/11"],
  ["bytes=4-", "bytes 4-10/11"],
  ["bytes=-7", "bytes 4-10/11"],
  ["bytes=-70", "bytes 0-10/11"],
  ["bytes=0-99999999999999999999999", "bytes 0-10/11"],
  ["bytes=10-10", "bytes 10-10/11"],
])("%s of 11 bytes is %s", (header, response) => {
  const range = readRange(header, 11);
  expect(range && contentRange(range, 11)).toBe(response);
});

test.each([undefined, "", "bytes=", "bytes=-", "bytes=7-4", "bytes=0-1,3-4", "items=0-1", "0-1"])(
  "the range %s selects the whole object",
  (header) => {
    expect(readRange(header, 11)).toBeUndefined();
  },
);

test.each([
  ["bytes=11-", 11],
  ["bytes=40-50", 11],
  ["bytes=-0", 11],
  ["bytes=0-", 0],
  ["bytes=-5", 0],
])("%s of %i bytes is not satisfiable", (header, size) => {
  expect(() => readRange(header, size)).toThrow(
    expect.objectContaining({
      code: "InvalidRange",
      headers: { "content-range": `bytes */${size}` },
    }),
  );
});

test("a copy range must lie within the object", () => {
  expect(readCopyRange(undefined, 5)).toBeUndefined();
  expect(readCopyRange("bytes=0-4", 5)).toEqual({ first: 0, last: 4 });
  expect(() => readCopyRange("bytes=0-21", 5)).toThrow(withCode("InvalidRange"));
});

test.each([
  "0-2",
  "bytes=0",
  "bytes=hello-world",
  "bytes=0-bar",
  "bytes=0-",
  "bytes=0-2,3-5",
  "bytes=2-0",
])("rejects the copy range %s", (header) => {
  expect(() => readCopyRange(header, 5)).toThrow(withCode("InvalidArgument"));
});
