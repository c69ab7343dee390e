import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  digestId,
  formatPerms,
  PERMS,
  parsePerms,
} from "../../../../cluster/zookeeper/protocol/acl.ts";
import {
  childPath,
  nameOf,
  parentOf,
  sequenceOf,
  sequentialPath,
  validatePath,
} from "../../../../cluster/zookeeper/protocol/path.ts";

describe("paths", () => {
  const good = ["/", "/a", "/a/b", "/...", "/a..", "/..a", "/.a/b.", "/a.b", "/\u007e", "/\u00a0"];
  test.each([...good, "/é/漢", "/\uf900", "/\uffef", "/ "])("%j is valid", (path) => {
    expect(validatePath(path)).toBeUndefined();
  });

  const bad: [string, string][] = [
    ["", "path must not be empty"],
    ["a", "path must start with /"],
    ["/a/", "path must not end with /"],
    ["//", "path must not end with /"],
    ["//a", "empty node name at index 1"],
    ["/a//b", "empty node name at index 3"],
    ["/.", "relative node name at index 1 is not allowed"],
    ["/..", "relative node name at index 1 is not allowed"],
    ["/a/./b", "relative node name at index 3 is not allowed"],
    ["/a/../b", "relative node name at index 3 is not allowed"],
    ["/a/..", "relative node name at index 3 is not allowed"],
    ["/a\u0000b", "character U+0000 at index 2 is not allowed"],
    ["/\u001f", "character U+001F at index 1 is not allowed"],
    ["/\u007f", "character U+007F at index 1 is not allowed"],
    ["/\u009f", "character U+009F at index 1 is not allowed"],
    ["/\ud800", "character U+D800 at index 1 is not allowed"],
    ["/\u{1f600}", "character U+D83D at index 1 is not allowed"],
    ["/\uf8ff", "character U+F8FF at index 1 is not allowed"],
    ["/\ufff0", "character U+FFF0 at index 1 is not allowed"],
    ["/\uffff", "character U+FFFF at index 1 is not allowed"],
  ];
  test.each(bad)("%j is invalid: %s", (path, problem) => {
    expect(validatePath(path)).toBe(problem);
  });

  const prefixes: [string, string | undefined][] = [
    ["/a/", undefined],
    ["/", undefined],
    ["/a/.", undefined],
    ["/a/..", undefined],
    ["/a/./", "relative node name at index 3 is not allowed"],
    ["", "path must start with /"],
    ["a", "path must start with /"],
    ["//", "empty node name at index 1"],
  ];
  test.each(prefixes)("of a sequential node, %j: %s", (path, problem) => {
    expect(validatePath(path, { sequential: true })).toBe(problem);
  });

  test("are validated like a reference that checks each name", async () => {
    const name = fc.string({ unit: fc.constantFrom("a", ".", "/", "\u0001", "é"), maxLength: 4 });
    const path = fc.array(name, { maxLength: 4 }).map((names) => `/${names.join("/")}`);
    await fc.assert(
      fc.property(path, (text) => {
        const names = text === "/" ? [] : text.slice(1).split("/");
        const isGood = names.every(
          (part) => !["", ".", ".."].includes(part) && !part.includes("\u0001"),
        );
        expect(validatePath(text) === undefined).toBe(isGood);
      }),
    );
  });
});

test("parentOf, nameOf and childPath are consistent", () => {
  for (const [path, parent, name] of [
    ["/a", "/", "a"],
    ["/a/b", "/a", "b"],
    ["/a/b/c", "/a/b", "c"],
  ] as const) {
    expect(parentOf(path)).toBe(parent);
    expect(nameOf(path)).toBe(name);
    expect(childPath(parent, name)).toBe(path);
  }
  expect(nameOf("/")).toBe("");
});

test.each([
  ["/q/n-", 7, "/q/n-0000000007"],
  ["/q/", 0, "/q/0000000000"],
  ["/q/n", 2_147_483_647, "/q/n2147483647"],
  ["/q/n", -1, "/q/n-000000001"],
  ["/q/n-", -999_999_999, "/q/n--999999999"],
  ["/q/n", -2_147_483_648, "/q/n-2147483648"],
])("the prefix %s with sequence %s is %s", (prefix, sequence, path) => {
  expect(sequentialPath(prefix, sequence)).toBe(path);
  expect(sequenceOf(path)).toBe(sequence);
});

test("sequenceOf returns undefined without a full suffix", () => {
  expect(sequenceOf("/q/n-123")).toBeUndefined();
});

describe("digestId", () => {
  // Expected values are from Apache ZooKeeper 3.8's DigestAuthenticationProvider.
  test.each([
    ["super:test", "super:D/InIHSb7yEEbrWz8b9l71RjZJU="],
    ["bob:secret", "bob:fyVmFCwVbTJYrznoSu1koqYEYF0="],
    ["a:b:c", "a:cLzgnoJ6mP5qz3w+mwvPE2vDgu0="],
  ])("of %s is %s", (credentials, id) => {
    expect(digestId(credentials)).toBe(id);
  });
});

test.each([
  [PERMS.ALL, "cdrwa"],
  [PERMS.READ, "r"],
  [PERMS.CREATE | PERMS.ADMIN, "ca"],
  [0, ""],
])("permissions %i are written %j", (perms, letters) => {
  expect(formatPerms(perms)).toBe(letters);
  expect(parsePerms(letters)).toBe(perms);
});

test("parsePerms rejects unknown letters and ignores their order", () => {
  expect(parsePerms("rx")).toBeUndefined();
  expect(parsePerms("awrdc")).toBe(PERMS.ALL);
});
