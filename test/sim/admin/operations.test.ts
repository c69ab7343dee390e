/** Runs the production operations against a simulated cluster, in virtual time. */
import { expect, test } from "vitest";
import { removeOsd } from "../../../admin/cluster/osds.ts";
import { type OperationContext, openOsds } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { createSnapshot, createVolume, openVolumes } from "../../../admin/volumes/volumes.ts";
import { BLOCK_SERVICE } from "../../../block/volume/environment.ts";
import { osdId, peerName } from "../../../cluster/base/ids.ts";
import { SINGLE_MONITOR } from "../cluster/daemons.ts";
import type { SimEnv } from "../engine/process.ts";
import { runSimulation } from "../engine/simulation.ts";
import { FullCluster, waitForCatalog } from "../volumes/backend.ts";
import { openContext } from "./context.ts";

/** Returns the digest of the run's trace. */
async function simulate(script: (context: OperationContext) => Promise<void>): Promise<string> {
  const { outcome, reason, digest } = await runSimulation(1, {
    name: "operations",
    description: "management operations",
    tolerates: [],
    faultPhaseMs: { min: 1_000, max: 1_000 },
    build(simulation) {
      const streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10 });
      new FullCluster(simulation, streams, { osdCount: 5 });
      let isDone = false;
      const boot = async (env: SimEnv<never>): Promise<void> => {
        const context = openContext(env, SINGLE_MONITOR);
        await waitForCatalog(await openOsds(context), BLOCK_SERVICE);
        await script(context);
        isDone = true;
      };
      simulation.process<never>({ name: peerName("client.admin"), streams, boot });
      return { isConverged: () => isDone };
    },
  });
  expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
  return digest;
}

test("a seed reproduces operations on volumes and OSDs exactly", async () => {
  const script = async (context: OperationContext): Promise<void> => {
    await runOperation(context, createVolume, { name: "web", size: 1 << 20 });
    await runOperation(context, createSnapshot, { volume: "web", name: "first" });
    // The drain finishes, but there is no agent to stop the OSD.
    const osd = osdId(0);
    const removal = runOperation(context, removeOsd, { osd, drain: true });
    await expect(removal).rejects.toMatchObject({ code: "REJECTED" });
    await context.execute({ type: "osdSafeToDestroy", osds: [osd] });
    const { volumes } = await openVolumes(context);
    expect(await volumes.catalog.require({ name: "web" })).toMatchObject({
      snapshots: [{ name: "first" }],
    });
  };
  expect(await simulate(script)).toBe(await simulate(script));
});

test("a wait times out by the session's clock", () =>
  simulate(async (context) => {
    const { clock } = context;
    const startMs = clock.nowMs();
    const wait = context.waitUntil(async () => "not yet", { timeoutMs: 5_000, hint: "" });
    await expect(wait).rejects.toMatchObject({ code: "TIMEOUT" });
    expect(clock.nowMs() - startMs).toBeGreaterThanOrEqual(5_000);
  }));
