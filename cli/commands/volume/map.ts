/** `kelp volume map` and `unmap`: attach a volume to this host over iSCSI. */
import type { Command } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import { grantInitiator, revokeInitiator } from "../../../admin/volumes/initiators.ts";
import { openVolumes } from "../../../admin/volumes/volumes.ts";
import { Initiator } from "../../../block/initiator/initiator.ts";
import { parseTargetName, targetNameOf } from "../../../block/volume/initiators.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import {
  errorWithHint,
  isOperationError,
  refusalError,
} from "../../../cluster/base/operation-error.ts";
import { perform, withInterrupt } from "../../connect/controller.ts";
import type { MapFlags } from "../../connect/coordinator.ts";
import { printLine } from "../../output/output.ts";
import { parseVolumeName, volumeCommand, withVolumes } from "./session.ts";

export function registerMap(volume: Command): void {
  volumeCommand(volume, "map", "attach a volume to this host over iSCSI, and print its device")
    .description(
      "Attach a volume to this host over iSCSI until the next reboot, and print its device. Run it again after the volume has grown or a server was added.",
    )
    .argument("<volume>", "volume name", parseVolumeName)
    .option("--read-only", "allow reads only")
    .option("--shared", "attach it even if another host has access")
    .action(async (name, flags) => {
      const mapping = await mapVolume(
        name,
        flags.readOnly ? "read" : "write",
        !flags.shared,
        flags,
      );
      await printLine(flags, { name, ...mapping }, mapping.device);
    });
  volumeCommand(volume, "unmap", "detach a volume from this host, and revoke the host's access")
    .argument("<volume>", "volume name", parseVolumeName)
    .option("--force", "if all servers are down, fail the I/O that waits for them")
    .action(async (name, flags) => {
      await unmapVolume(name, flags.force === true, flags);
      await printLine(flags, { name, unmapped: true }, `Unmapped volume ${name}.`);
    });
}

async function openInitiator() {
  if (process.getuid?.() !== 0)
    throw refusalError("only root can map and unmap volumes", "Run the command with sudo.");
  const host = new Initiator();
  return { host, initiator: await host.readName() };
}

async function mapVolume(
  volume: string,
  access: "read" | "write",
  isExclusive: boolean,
  flags: MapFlags,
) {
  const { host, initiator } = await openInitiator();
  return await withInterrupt(flags, async (context) => {
    const { progress } = context.caller;
    const { volumes } = await openVolumes(context);
    const record = await volumes.catalog.require({ name: volume });
    const previous = record.initiators?.get(initiator);
    const unmapHint = `Run kelp volume unmap ${volume}.`;
    if (previous !== undefined && previous.access !== access)
      throw refusalError(
        `this host already has ${previous.access} access to volume ${volume}`,
        unmapHint,
      );
    let isConnected = false;
    try {
      const grant = await runOperation(context, grantInitiator, {
        volume,
        initiator,
        access,
        isExclusive,
      });
      const device = await host.connect(grant);
      isConnected = true;
      const size = await host.rescan(grant.target);
      const portals = await host.listPortals(grant.target);
      const missing = grant.portals.filter((portal) => !portals.includes(portal));
      if (missing.length > 0) {
        const advice = device.startsWith("/dev/mapper/")
          ? "Check the firewall, and run this command again"
          : "For failover, unmap the volume, install multipath-tools and map it again";
        progress.printLine(`warning: no path to ${missing.join(", ")}. ${advice}.`);
      }
      return { device, size, wwid: grant.wwid, portals };
    } catch (error) {
      if (previous !== undefined) throw error;
      if (isConnected) await host.disconnect(targetNameOf(record)).catch(() => {});
      // This context's signal may have been aborted.
      await perform(flags, revokeInitiator, { volume, initiator }).catch(() => {
        throw errorWithHint(
          "FAILED",
          messageOf(error),
          `This host may still have access. ${unmapHint}`,
        );
      });
      throw error;
    }
  });
}

async function unmapVolume(volume: string, isForced: boolean, flags: MapFlags): Promise<void> {
  const { host, initiator } = await openInitiator();
  const disconnect = async (target: string) => {
    const isLost = isForced ? !(await host.isReachable(target)) : await host.isRevoked(target);
    if (isLost) await host.abandon(target);
    await host.disconnect(target);
  };
  // Disconnect first, so that the device goes even if the cluster is down or the volume is removed.
  // If volumes of several clusters have this name, the record below selects the target.
  const [target, ...others] = (await host.listTargets()).filter(
    (each) => parseTargetName(each)?.name === volume,
  );
  const isUnambiguous = target !== undefined && others.length === 0;
  if (isUnambiguous) await disconnect(target);
  await withVolumes(flags, async ({ volumes }, context) => {
    await disconnect(targetNameOf(await volumes.catalog.require({ name: volume })));
    await runOperation(context, revokeInitiator, { volume, initiator });
  }).catch((error: unknown) => {
    if (!isUnambiguous || !isOperationError(error, "NOT_FOUND")) throw error;
  });
}
