import { expect, test } from "vitest";
import { escapePath, unescapePath } from "../../../fs/snapshots/files.ts";

const bytesOf = (text: string) => Buffer.from(text).toString("latin1");

test.each([
  [bytesOf("/é/日本 語"), "/é/日本 語"],
  [bytesOf("\x1b[2J\n\u009b\u202e"), String.raw`\x1b[2J\x0a\xc2\x9b\xe2\x80\xae`],
  [bytesOf("\ufeffa"), String.raw`\xef\xbb\xbfa`],
  [`${bytesOf("é")}/\xff\\`, "é/\\xff\\x5c"],
  [String.raw`\x41`, String.raw`\x5cx41`],
])("escapes a path reversibly (%#)", (bytes, text) => {
  expect(escapePath(bytes)).toBe(text);
  expect(unescapePath(text)).toBe(bytes);
});
