import { describe, expect, onTestFinished, test, vi } from "vitest";
import { ReplicaReads } from "../../../osd/daemon/replica-reads.ts";
import { IS_LONG_RUN, RANDOM_SEED, runSeeds, seedsUpTo, sumCounter } from "../engine/seeds.ts";
import { gatewayAccess } from "./access.ts";
import { gateway, gatewayInMemory, gatewayWithConversions } from "./gateway.ts";

const SCALE = IS_LONG_RUN ? 10 : 1;

describe("gateway simulations", () => {
  test("the gateway scenario passes its first seeds", async () => {
    const read = vi.spyOn(ReplicaReads.prototype, "read");
    onTestFinished(() => read.mockRestore());
    const summaries = await runSeeds(gateway, seedsUpTo(5 * SCALE));
    const localReads = read.mock.settledResults.filter(({ value }) => Array.isArray(value));
    expect(localReads.length).toBeGreaterThan(SCALE);
    expect(sumCounter(summaries, "write")).toBeGreaterThan(100 * SCALE);
    expect(sumCounter(summaries, "shards")).toBeGreaterThan(4 * SCALE);
    expect(sumCounter(summaries, "batches of put")).toBeGreaterThan(SCALE);
  });

  test("the gateway-erasure scenario converts in both directions", async () => {
    // Some seeds have so many faults that few objects move before they end.
    const summaries = await runSeeds(gatewayWithConversions, IS_LONG_RUN ? seedsUpTo(SCALE) : [4]);
    for (const name of ["ERASURE", "STANDARD"])
      expect(sumCounter(summaries, `moves to ${name}`)).toBeGreaterThan(SCALE);
  });

  test("the gateway-memory scenario passes its first seeds", async () => {
    const summaries = await runSeeds(gatewayInMemory, seedsUpTo(8 * SCALE));
    expect(sumCounter(summaries, "write")).toBeGreaterThan(300 * SCALE);
    expect(sumCounter(summaries, "412 PreconditionFailed")).toBeGreaterThan(50 * SCALE);
    expect(sumCounter(summaries, "shards")).toBeGreaterThan(20 * SCALE);
    expect(sumCounter(summaries, "merges")).toBeGreaterThan(10 * SCALE);
    expect(sumCounter(summaries, "notified versions")).toBeGreaterThan(50 * SCALE);
    for (const method of ["get", "put", "remove"])
      expect(sumCounter(summaries, `batches of ${method}`)).toBeGreaterThan(SCALE);
    expect(sumCounter(summaries, "partly refused batches")).toBeGreaterThan(SCALE);
  });

  test(`the gateway-memory scenario passes a random seed: ${RANDOM_SEED}`, async () => {
    await runSeeds(gatewayInMemory, [RANDOM_SEED]);
  });

  test("permissions, quotas and lifecycle match the reference model", async () => {
    const summaries = await runSeeds(gatewayAccess, seedsUpTo(3 * SCALE));
    const commits = ["put", "setAcl", "configure", "expired current", "expired noncurrent"];
    for (const outcome of [...commits, "AccessDenied", "InvalidAccessKeyId", "QuotaExceeded"]) {
      expect(sumCounter(summaries, outcome), outcome).toBeGreaterThan(SCALE);
    }
  });
});
