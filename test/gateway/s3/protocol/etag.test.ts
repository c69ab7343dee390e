import { expect, test } from "vitest";
import { matchesEtag, readEtags } from "../../../../gateway/s3/protocol/etag.ts";

test.each([
  ['"abc"', true],
  ["abc", true],
  ['W/"abc"', true],
  ['"x", "abc"', true],
  ["*", true],
  ['"abcd"', false],
  ['"ABC"', false],
  ["", false],
])("the condition %s on the tag abc holds: %s", (header, holds) => {
  expect(matchesEtag(readEtags(header), "abc")).toBe(holds);
});
