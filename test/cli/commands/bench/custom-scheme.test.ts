import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { measurePlacement } from "../../../../bench/placement/measure.ts";
import { loadScheme } from "../../../../cli/commands/bench/custom-scheme.ts";
import { OperationError } from "../../../../cluster/base/operation-error.ts";
import { generateCluster } from "../../../bench/placement/topology-fixture.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeAll);
const HOOKS = { nowMs: () => 0, progress: () => undefined };

/** Defines `valid(cluster)`, which picks the last usable OSD of each host. */
const PRELUDE = `const valid = ({ osds, replicas }) =>
  [...new Map(osds.filter((osd) => osd.weight).map((osd) => [osd.domain, osd.id])).values()]
    .slice(0, replicas);`;

/** Measures the module on four hosts of two OSDs, changing each OSD in turn. */
async function measure(source: string, replicas = 2) {
  const file = join(directory, `${randomUUID().slice(0, 8)}.mjs`);
  writeFileSync(file, `${PRELUDE}\n${source}`);
  const scenario = { cluster: generateCluster({}, replicas), pgCount: 8, seed: 1, trialCount: 8 };
  return measurePlacement(scenario, HOOKS, [await loadScheme(file, HOOKS.nowMs)]).schemes[0];
}

const placing = (body: string) =>
  `export const create = (cluster) => ({ place: (pg) => ${body} });`;

test("averages each change over its trials", async () => {
  const result = await measure(placing("valid(cluster)"));
  // Two of the eight OSDs hold half of the replicas each.
  expect(result?.changes.find(({ name }) => name === "osd failed")?.moved).toBe(1 / 8);
  expect(result?.mapBytes).toBeUndefined();
});

test("starts every trial from the same state, even if the scheme modifies it", async () => {
  const result = await measure(`export const name = "stateful";
    export function create(cluster, layout = { mapBytes: 0 }) {
      const osds = valid(cluster);
      cluster.osds.length = 0;
      return Object.assign(layout, { mapBytes: layout.mapBytes + 1, place: () => osds });
    }`);
  expect(result).toMatchObject({ name: "stateful", mapBytes: 1 });
  expect(new Set(result?.changes.map(({ mapBytes }) => mapBytes))).toEqual(new Set([2]));
});

test("accepts one replica per failure domain if there are too few", async () => {
  expect((await measure(placing("valid(cluster)"), 5))?.missing).toBe(8);
});

test.each([
  ["too few OSDs", placing("pg === 5 ? [0] : [0, 2]"), /place\(5\) returned \[ 0 \].* 2 OSD/],
  ["no result", placing("undefined"), /returned undefined/],
  ["a duplicate", placing("[3, 3]"), /osd.3 appears twice/],
  ["an unknown OSD", placing("[0, 8]"), /8 is not the ID/],
  ["a string as an ID", placing("[0, '2']"), /'2' is not the ID/],
  ["a shared failure domain", placing("[0, 1]"), /osd.0 and osd.1/],
  ["a removed OSD", placing("[0, 2]"), /(\d) is not.*"osd removed" with osd.\1/s],
  [
    "a failed OSD",
    placing("valid({ ...cluster, osds: cluster.osds.map((osd) => ({ ...osd, weight: 1 })) })"),
    /(osd.\d) has weight 0.*"osd failed" with \1/s,
  ],
  ["global state", `let calls = 0; ${placing("[0, calls++ < 8 ? 2 : 4]")}`, /deterministic/],
  ["dependence on lookup order", placing("[0, 2 + (cluster.pgCount++ % 2)]"), /deterministic/],
  ["an exception", placing("pg.a.b"), /place\(0\) threw TypeError.*mjs:\d/],
  ["a rejected promise", placing("Promise.reject(1)"), /place\(0\) returned a promise/],
  ["an async create", "export async function create() {}", /create\(\) returned a promise/],
  ["a layout without place", "export const create = () => null;", /create\(\) returned null/],
  ["an invalid size", "export const create = () => ({ place() {}, mapBytes: NaN });", /NaN/],
  ["a missing export", "export default 1;", /"create"/],
  ["an invalid name", `export const name = 7; ${placing("[]")}`, /name 7/],
  ["a syntax error", "export {", /cannot load/],
])("reports %s", async (_, source, expected) => {
  const result = measure(source);
  await expect(result).rejects.toThrow(OperationError);
  await expect(result).rejects.toThrow(expected);
});
