import { expect, test } from "vitest";
import { createMapper } from "../../../crush/api/index.ts";
import { encodeBinary } from "../../../crush/format/binary.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import { generateCluster } from "../../bench/placement/topology-fixture.ts";
import { doRule } from "../mapper/reference.ts";

const { map, deviceWeights } = generateCluster({ weights: "uneven" });
const TEXT = printText(map);
const OPTIONS = { rule: "placement", replicas: 3 };

test.each([
  ["text", TEXT],
  ["binary", encodeBinary(map)],
])("maps a %s map like the reference mapper", (_, source) => {
  const mapper = createMapper(source, { ...OPTIONS, out: [2] });
  for (const x of [...Array(100).keys(), 2 ** 32 - 1]) {
    expect(mapper(x)).toEqual(doRule(map, 0, x, 3, deviceWeights.with(2, 0)));
  }
});

test.each(["firstn", "indep"])("returns null for a replica that %s cannot place", (mode) => {
  const osds = createMapper(TEXT.replace("firstn", mode), { ...OPTIONS, replicas: 5 })(1);
  expect(osds).toHaveLength(5);
  expect(osds.filter((osd) => osd === null)).toHaveLength(1);
});

test.each([{ rule: "other" }, { replicas: 0 }, { out: [8] }])("rejects the option %j", (option) => {
  expect(() => createMapper(TEXT, { ...OPTIONS, ...option })).toThrow(RangeError);
});

test.each([-1, 0.5, 2 ** 32])("rejects the input %d", (x) => {
  expect(() => createMapper(TEXT, OPTIONS)(x)).toThrow(RangeError);
});
