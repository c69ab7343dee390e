import { expect, test } from "vitest";
import {
  checkCopyConditions,
  checkReadConditions,
  holdsIfRange,
} from "../../../../gateway/s3/protocol/read-condition.ts";

const [BEFORE, AT, AFTER, TO_COME] = [
  "Tue, 22 Dec 2026 06:00:00 GMT",
  "Wed, 23 Dec 2026 06:00:00 GMT",
  "Thu, 24 Dec 2026 06:00:00 GMT",
  "Fri, 25 Dec 2026 06:00:00 GMT",
];
/** Half a second after the time that a header can say. */
const CURRENT = { etag: "abc", modifiedMs: Date.parse(AT) + 500, nowMs: Date.parse(AFTER) };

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
  [{ "if-modified-since": TO_COME }, 200],
  [{ "if-modified-since": "yesterday", "if-unmodified-since": "" }, 200],
  // The tag decides where both are given.
  [{ "if-match": "abc", "if-unmodified-since": BEFORE }, 200],
  [{ "if-none-match": "def", "if-modified-since": AFTER }, 200],
  [{ "if-none-match": "abc", "if-modified-since": BEFORE }, 304],
  // What must hold comes before what would spare the answer.
  [{ "if-match": "def", "if-none-match": "abc" }, 412],
];

test.each(CASES)("a read with %j answers %i", (headers, status) => {
  const read = () => checkReadConditions(headers, CURRENT);
  if (status === 200) expect(read).not.toThrow();
  else expect(read).toThrow(expect.objectContaining({ status }));
});

test.each(CASES)("a copy with the same, %j, goes ahead or is refused", (headers, status) => {
  const ofSource = Object.fromEntries(
    Object.entries(headers).map(([name, value]) => [`x-amz-copy-source-${name}`, value]),
  );
  const copy = () => checkCopyConditions(ofSource, CURRENT);
  if (status === 200) expect(copy).not.toThrow();
  else expect(copy).toThrow(expect.objectContaining({ code: "PreconditionFailed" }));
  expect(() => checkCopyConditions(headers, CURRENT)).not.toThrow();
});

test("who has the object already hears which version it is", () => {
  expect(() => checkReadConditions({ "if-none-match": "abc" }, CURRENT)).toThrow(
    expect.objectContaining({ headers: { etag: '"abc"', "last-modified": AT } }),
  );
});

test("an object from a clock that is fast is still known by its time", () => {
  const made = { ...CURRENT, nowMs: Date.parse(BEFORE) };
  const read = () => checkReadConditions({ "if-modified-since": AT }, made);
  expect(read).toThrow(expect.objectContaining({ status: 304 }));
});

test.each([
  [undefined, true],
  ['"abc"', true],
  ['W/"abc"', false],
  ['"def"', false],
  [AT, true],
  [AFTER, false],
])("a range if the object is still %s: %s", (header, holds) => {
  const headers = header === undefined ? {} : { "if-range": header };
  expect(holdsIfRange(headers, CURRENT)).toBe(holds);
});
