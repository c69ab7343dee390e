/** `kelp crush add-host`: puts a host bucket in its zone before the host's OSDs boot. */
import { type Command, Option } from "@commander-js/extra-typings";
import { changeMap } from "../../../admin/operations/cluster.ts";
import { runOperation } from "../../../admin/operations/operation.ts";
import { sanitize } from "../../../cluster/base/format.ts";
import type { Command as ControllerCommand } from "../../../cluster/message/command.ts";
import { findIdByName } from "../../../crush/map/map-draft.ts";
import { bucketOf, type CrushMap } from "../../../crush/map/types.ts";
import { parentsOf } from "../../../monitor/controller/edit/crush-ancestry.ts";
import { DEFAULT_ROOT } from "../../../monitor/controller/edit/crush-location.ts";
import { type FlagsOf, subcommand } from "../../args/subcommand.ts";
import { addForceOptions, withController } from "../../connect/controller.ts";
import { readNodeLabel } from "../../connect/kubernetes.ts";
import { printDryRun } from "../../output/impact.ts";
import { print } from "../../output/output.ts";

export function registerAddHost(crush: Command): void {
  declareAddHost(crush).action(addHost);
}

type Flags = FlagsOf<typeof declareAddHost>;

function declareAddHost(crush: Command) {
  const labelHelp = "in a Kubernetes pod: take the zone from this label of the host's Node, if set";
  return addForceOptions(
    subcommand(crush, "add-host", "add a host and its zone, unless they exist"),
  )
    .description(
      "Add a host bucket and its zone to the CRUSH map, unless they exist. A host that is " +
        "directly in the default root or in another zone moves to the zone. A host in any " +
        "other bucket stays there. Can safely run before every start of an OSD.",
    )
    .argument("<host>", "host name, as in kelp osd run --host")
    .option("--zone <name>", "zone of the host")
    .addOption(new Option("--zone-label <label>", labelHelp).conflicts("zone"));
}

async function addHost(host: string, flags: Flags): Promise<void> {
  const { zoneLabel, force } = flags;
  const zone = zoneLabel === undefined ? flags.zone : await readNodeLabel(host, zoneLabel);
  await withController(flags, async (controller) => {
    const commands = planHost((await controller.map()).crush, host, zone);
    if (flags.dryRun === true) {
      await printDryRun(flags, await controller.preview({ commands, force }));
      return;
    }
    const results: { readonly epoch: number; readonly text: string }[] = [];
    for (const command of commands) {
      const { epoch, text } = await runOperation(controller, changeMap, {
        command,
        force: flags.force,
      });
      results.push({ epoch, text });
    }
    const lines = results.map(({ epoch, text }) => `epoch ${epoch}: ${sanitize(text)}\n`);
    await print(flags, results, () => lines);
  });
}

/** Every command is idempotent, so OSDs of one host or zone can run the plan concurrently. */
function planHost(crush: CrushMap, host: string, zone: string | undefined): ControllerCommand[] {
  const findId = (name: string) => findIdByName(crush.itemNames, name);
  // For an existing bucket, the command only checks the type.
  const ensure = (name: string, bucketType: string, parent: string): ControllerCommand => ({
    type: "crushAddBucket",
    name,
    bucketType,
    parent: findId(name) === undefined ? parent : undefined,
  });
  const hostId = findId(host);
  const ensureHost = ensure(host, "host", zone ?? DEFAULT_ROOT);
  if (zone === undefined) return [ensureHost];
  const ensureZone = ensure(zone, "zone", DEFAULT_ROOT);
  if (hostId === undefined) return [ensureZone, ensureHost];
  const isMovable = parentsOf(crush, hostId).every(
    (id) =>
      id === findId(DEFAULT_ROOT) || crush.typeNames.get(bucketOf(crush, id)?.type ?? 0) === "zone",
  );
  const move = { type: "crushMove", item: host, parent: zone } as const;
  return isMovable ? [ensureHost, ensureZone, move] : [ensureHost];
}
