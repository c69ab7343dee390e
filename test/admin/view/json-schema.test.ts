import { expect, test } from "vitest";
import {
  count,
  findProblem,
  json,
  noExtraProperties,
  type Schema,
  text,
} from "../../../admin/view/json-schema.ts";
import { commandBody } from "../../../admin/view/schemas.ts";

const closed = json.object({ a: count, b: json.optional(text) }, noExtraProperties);

test.each<[string, Schema, unknown[], unknown[]]>([
  ["integers", count, [0, 2 ** 53 - 1], [-1, 2 ** 53, 0.5, "1", null, Number.NaN]],
  ["numbers", json.number(), [0.5], [JSON.parse("1e999"), true]],
  ["lengths", json.string({ minLength: 1, maxLength: 1 }), ["a", "\u{1f600}"], ["", "ab", ["a"]]],
  ["patterns", json.matching(/^a$/), ["a"], ["a\n", "b"]],
  ["enums", json.enum(["a"]), ["a"], ["b", ["a"], undefined]],
  ["arrays", json.array(count, { maxItems: 1 }), [[], [1]], [[1, 2], ["1"], [null], {}]],
  [
    "records",
    json.record(text, { maxProperties: 1 }),
    [{ a: "" }],
    [{ "a\n": 1 }, { a: "", b: "" }, []],
  ],
  [
    "objects",
    closed,
    [{ a: 1 }, { a: 1, b: undefined }],
    [
      {},
      null,
      { a: undefined },
      { a: 1, b: null },
      { a: 1, constructor: 1 },
      JSON.parse('{"a":1,"__proto__":{}}'),
    ],
  ],
  [
    "unions",
    commandBody,
    [{ type: "osdOut", osds: [1] }],
    [null, {}, { type: "format" }, { type: "osdOut" }, { type: "osdOut", osds: [-1] }],
  ],
])("validates %s", (_, schema, valid, invalid) => {
  const accepted = [...valid, ...invalid].filter(
    (value) => findProblem(schema, value, "input") === undefined,
  );
  expect(accepted).toEqual(valid);
});
