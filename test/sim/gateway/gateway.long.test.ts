import { expect, test } from "vitest";
import { RANDOM_SEED, runSeeds, seedsUpTo } from "../engine/seeds.ts";
import type { Scenario } from "../engine/simulation.ts";
import { gatewayAccess } from "./access.ts";
import { gateway, gatewayInMemory } from "./gateway.ts";

const { KELP_LONG } = process.env;
const SCALE = KELP_LONG === "1" ? 10 : 1;
const TIMEOUT_MS = 300_000;

/** Expects the seeds to pass, and returns the totals of the counters in their summary lines. */
async function runAndCount(
  createScenario: () => Scenario,
  lastSeed: number,
): Promise<Map<string, number>> {
  const counts = new Map<string, number>();
  for (const summary of await runSeeds(createScenario, seedsUpTo(lastSeed))) {
    for (const [, count, what = ""] of summary.matchAll(/(\d+) ([^,]+)/g)) {
      counts.set(what, (counts.get(what) ?? 0) + Number(count));
    }
  }
  return counts;
}

test("the gateway scenario passes its first seeds", { timeout: TIMEOUT_MS }, async () => {
  const counts = await runAndCount(gateway, 3 * SCALE);
  expect(counts.get("write")).toBeGreaterThan(100 * SCALE);
  expect(counts.get("shards")).toBeGreaterThan(4 * SCALE);
});

test("the gateway-memory scenario passes its first seeds", {
  timeout: TIMEOUT_MS,
}, async () => {
  const counts = await runAndCount(gatewayInMemory, 4 * SCALE);
  expect(counts.get("write")).toBeGreaterThan(300 * SCALE);
  expect(counts.get("412 PreconditionFailed")).toBeGreaterThan(50 * SCALE);
  expect(counts.get("shards")).toBeGreaterThan(20 * SCALE);
});

test(`the gateway-memory scenario passes a random seed: ${RANDOM_SEED}`, {
  timeout: TIMEOUT_MS,
}, async () => {
  await runSeeds(gatewayInMemory, [RANDOM_SEED]);
});

test("permissions, quotas and lifecycle match the reference model", {
  timeout: TIMEOUT_MS,
}, async () => {
  const counts = await runAndCount(gatewayAccess, 3 * SCALE);
  const commits = ["put", "setAcl", "configure", "expired current", "expired noncurrent"];
  for (const outcome of [...commits, "AccessDenied", "InvalidAccessKeyId", "QuotaExceeded"]) {
    expect(counts.get(outcome), outcome).toBeGreaterThan(SCALE);
  }
});
