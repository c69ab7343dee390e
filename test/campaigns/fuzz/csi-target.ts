/** Fuzzes both CSI controllers over gRPC. They run in this process, and call a real admin API. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { startControllers } from "../../../csi/drivers.ts";
import { formatBlockNodeId, formatSharedNodeId } from "../../../csi/protocol/names.ts";
import { CONTROLLER } from "../../../csi/protocol/services.ts";
import { connect, EXT4, MIB, SHARED, type Stub } from "../../csi/client.ts";
import { mutateField } from "./mutate.ts";
import type { System } from "./runner.ts";
import { type RunTrial, trialTarget } from "./trial.ts";

type Controller = Stub<typeof CONTROLLER>;
type Requests = { [M in keyof Controller]?: Parameters<Controller[M]>[0] };

function listRequests(name: string, isBlock: boolean): Requests {
  const volumeId = name;
  const prefix = isBlock ? "snapshot-" : `${volumeId}@snapshot-`;
  const volumeCapability = {
    ...(isBlock ? EXT4 : SHARED),
    mount: { fsType: "", mountFlags: ["noatime"] },
  };
  const volumeCapabilities = [volumeCapability];
  const nodeId = isBlock ? formatBlockNodeId("a") : formatSharedNodeId("a", ["10.0.0.1"]);
  const parameters = isBlock ? { pool: "volumes" } : { group: "a", clients: "10.0.0.0/8" };
  const capacityRange = { requiredBytes: 16 * MIB, limitBytes: 64 * MIB };
  return {
    CreateVolume: { name, capacityRange, volumeCapabilities, parameters },
    ValidateVolumeCapabilities: { volumeId, volumeCapabilities },
    GetCapacity: { parameters },
    ControllerPublishVolume: { volumeId, nodeId, volumeCapability },
    ControllerUnpublishVolume: { volumeId, nodeId },
    ControllerExpandVolume: { volumeId, capacityRange: { requiredBytes: 32 * MIB } },
    CreateSnapshot: { name: `snapshot-${name}`, sourceVolumeId: volumeId },
    ListSnapshots: { sourceVolumeId: volumeId, maxEntries: 1, startingToken: `${prefix}a` },
    DeleteSnapshot: { snapshotId: prefix + name },
    // The volume stays, so that later requests find it.
    DeleteVolume: { volumeId: `${name}-other` },
  };
}

function createTrial(
  controller: Controller,
  method: keyof Controller,
  valid: object,
  isShared: boolean,
): RunTrial {
  return async (trial) => {
    const request = trial.isIntact ? valid : Object(mutateField(trial.prng, valid));
    trial.bytes = Buffer.from(JSON.stringify(request));
    try {
      await controller[method](request);
      return true;
    } catch (error) {
      const { code } = Object(error);
      // This cluster has no block or NFS server, so an attachment or a shared snapshot gets no further.
      const lacksServer = code === "UNAVAILABLE" || code === "FAILED_PRECONDITION";
      if (lacksServer && method === "ControllerPublishVolume") return true;
      if (code === "FAILED_PRECONDITION" && method === "CreateSnapshot" && isShared) return true;
      // The sidecars would repeat such a request forever.
      if (trial.isIntact || ["INTERNAL", "UNKNOWN", "UNAVAILABLE"].includes(code)) throw error;
      return false;
    }
  };
}

export async function startCsiTarget(adminUrl: URL, apiKey: string): Promise<System> {
  const directory = await mkdtemp(join(tmpdir(), "kelp-fuzz-"));
  const shutdown = new Shutdown(SILENT_LOG);
  const options = { directory, domain: "fuzz", version: "1", log: SILENT_LOG, shutdown };
  const [Block, Shared] = await startControllers(options, [adminUrl], async () => ({ apiKey }));
  const targetOf = (session: number) => {
    const trials: Record<string, RunTrial> = {};
    for (const [kind, path] of Object.entries({ Block, Shared })) {
      const controller = connect(CONTROLLER, `unix:${path}`);
      for (const [method, valid] of Object.entries(
        listRequests(`pvc-${session}-a`, path === Block),
      ))
        trials[`Csi${kind}${method}`] = createTrial(
          controller,
          method as keyof Controller,
          valid,
          path === Shared,
        );
    }
    return trialTarget(trials);
  };
  return {
    targets: [{ ...targetOf(0), session: (prng, at) => targetOf(at).session(prng, at) }],
    async stop() {
      await shutdown.close();
      await rm(directory, { recursive: true });
    },
  };
}
