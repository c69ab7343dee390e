import { expect, test } from "vitest";
import { runSimulation, type Scenario } from "../simulation.ts";
import { gatewayAccess } from "./access.ts";
import { gateway, gatewayInMemory } from "./gateway.ts";

const { KELP_LONG } = process.env;
const MORE = KELP_LONG === "1" ? 10 : 1;
const TIMEOUT_MS = 300_000;
/** Printed in the name of its test. */
const RANDOM_SEED = Math.floor(Math.random() * 2 ** 32);

/** How often something happened, as the last line of a run says it. */
async function pass(scenario: Scenario, seeds: readonly number[]): Promise<Map<string, number>> {
  const counts = new Map<string, number>();
  const sink = (line: string): void => {
    const [, done = ""] = /^ *[\d.]+ sim +done +(.*)/.exec(line) ?? [];
    for (const [, count, what = ""] of done.matchAll(/(\d+) ([^,]+)/g)) {
      counts.set(what, (counts.get(what) ?? 0) + Number(count));
    }
  };
  for (const seed of seeds) {
    const { outcome, reason } = await runSimulation(seed, scenario, { sink });
    expect({ seed, outcome, reason }).toEqual({ seed, outcome: "passed", reason: "" });
  }
  return counts;
}

const upTo = (count: number) => Array.from({ length: count }, (_, index) => index + 1);

test("gateways over whole clusters pass their first seeds", { timeout: TIMEOUT_MS }, async () => {
  const counts = await pass(gateway(), upTo(3 * MORE));
  expect(counts.get("write")).toBeGreaterThan(100 * MORE);
  expect(counts.get("shards")).toBeGreaterThan(4 * MORE);
});

test("gateways over a cluster in memory pass their first seeds", {
  timeout: TIMEOUT_MS,
}, async () => {
  const counts = await pass(gatewayInMemory(), upTo(4 * MORE));
  expect(counts.get("write")).toBeGreaterThan(300 * MORE);
  expect(counts.get("412 PreconditionFailed")).toBeGreaterThan(50 * MORE);
  expect(counts.get("shards")).toBeGreaterThan(20 * MORE);
});

test(`gateways pass a random seed: ${RANDOM_SEED}`, { timeout: TIMEOUT_MS }, async () => {
  await pass(gatewayInMemory(), [RANDOM_SEED]);
});

test("permissions, quotas and lifecycle match the reference model", {
  timeout: TIMEOUT_MS,
}, async () => {
  const counts = await pass(gatewayAccess(), upTo(3 * MORE));
  const commits = ["put", "setAcl", "configure", "expired current", "expired noncurrent"];
  for (const outcome of [...commits, "AccessDenied", "InvalidAccessKeyId", "QuotaExceeded"]) {
    expect(counts.get(outcome), outcome).toBeGreaterThan(MORE);
  }
});
