import { expect, test } from "vitest";
import { osdId } from "../../../../cluster/base/ids.ts";
import type { ScrubbedObject } from "../../../../osd/message/peer-messages.ts";
import { judge } from "../../../../osd/pg/scrub/scrub-verdict.ts";
import { hashOf, v } from "../entries.ts";

/** A letter for what a member has: "-" for nothing, "x" for something damaged. */
function copies(what: string): Parameters<typeof judge>[0] {
  const content = (letter: string): ScrubbedObject | undefined => {
    if (letter === "-") return undefined;
    const digest = BigInt(letter.charCodeAt(0));
    const object = { name: "o", hash: hashOf("o"), version: v("1'1"), size: 1 };
    return { ...object, digest, data: undefined, isDamaged: letter === "x" };
  };
  return new Map(Array.from(what, (letter, osd) => [osdId(osd), content(letter)]));
}

test.each([
  ["aaa", "consistent", []],
  ["---", "consistent", []],
  ["aab", "repairable", [0, 1]],
  ["a--", "repairable", [1, 2]],
  ["axx", "repairable", [0]],
  ["ax", "repairable", [0]],
  ["ab", "inconsistent", []],
  ["abx", "inconsistent", []],
  ["aaxb", "inconsistent", []],
  ["abc", "inconsistent", []],
  ["xxx", "inconsistent", []],
])("where members have %s the object is %s", (what, type, right) => {
  const verdict = judge(copies(what));
  expect(verdict.type).toBe(type);
  expect(verdict.type === "repairable" ? verdict.right : []).toEqual(right);
});
