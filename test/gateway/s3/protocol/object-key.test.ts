import { expect, test } from "vitest";
import { checkKey } from "../../../../gateway/s3/protocol/object-key.ts";

test.each(["a", " ", "../../etc/passwd", "/", "a//b", "\0", "\n", "🪼".repeat(256), "?versionId"])(
  "%j is a key",
  (key) => {
    expect(() => checkKey(key)).not.toThrow();
  },
);

test.each([
  ["", "InvalidArgument"],
  [`${"🪼".repeat(256)}a`, "KeyTooLongError"],
  ["\u00ae\u008a-", "InvalidURI"],
])("%j is %s", (key, code) => {
  expect(() => checkKey(key)).toThrow(expect.objectContaining({ code }));
});
