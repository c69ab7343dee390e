/** `kelp volume grant` and `revoke`, for NBD clients and iSCSI initiators. */
import type { Command } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import { grantInitiator, revokeInitiator } from "../../../admin/volumes/initiators.ts";
import { setVolumeGrant } from "../../../admin/volumes/volumes.ts";
import { type IscsiAccess, isInitiatorName } from "../../../block/volume/initiators.ts";
import { perform, withInterrupt } from "../../connect/controller.ts";
import { print, printLine } from "../../output/output.ts";
import { formatFields, listField } from "../../output/table.ts";
import { parseVolumeName, volumeCommand } from "./session.ts";

const CLIENT_HELP = "an initiator's IQN, or the name in an NBD client's certificate";
const VERBS = { read: "can read", write: "can read and write" };

export function registerGrants(parent: Command): void {
  volumeCommand(parent, "grant", "let an iSCSI initiator or an NBD client use a volume")
    .argument("<volume>", "volume name", parseVolumeName)
    .argument("<client>", CLIENT_HELP)
    .option("--read-only", "allow reads only")
    .action(async (name, client, flags) => {
      const access = flags.readOnly ? "read" : "write";
      if (isInitiatorName(client)) {
        const granted = await withInterrupt(flags, (context) =>
          runOperation(context, grantInitiator, { volume: name, initiator: client, access }),
        );
        return await print(flags, granted, formatAccess);
      }
      await perform(flags, setVolumeGrant, { name, client, access });
      await printLine(
        flags,
        { name, client, access },
        `Client ${client} ${VERBS[access]} volume ${name}.`,
      );
    });
  volumeCommand(parent, "revoke", "withdraw a client's access to a volume")
    .argument("<volume>", "volume name", parseVolumeName)
    .argument("<client>", CLIENT_HELP)
    .action(async (name, client, flags) => {
      const revocation = { name, client, access: "none" } as const;
      await withInterrupt(flags, async (context) => {
        const input = { volume: name, initiator: client };
        if (isInitiatorName(client) && (await runOperation(context, revokeInitiator, input)))
          return;
        await runOperation(context, setVolumeGrant, revocation);
      });
      await printLine(flags, revocation, `Client ${client} can no longer use volume ${name}.`);
    });
}

function formatAccess({ target, portals, lun, wwid, username, secret }: IscsiAccess): string[] {
  return formatFields([
    ["Target", target],
    ...listField("Portals", portals),
    ["LUN", `${lun}`],
    ["WWID", wwid],
    ["CHAP user", username],
    ["CHAP secret", secret],
  ]);
}
