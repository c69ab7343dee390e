/** `kelp map undo`: reverts a change to the cluster map (invariant C8). */
import type { Command } from "@commander-js/extra-typings";
import { changeMap } from "../../../admin/cluster/cluster.ts";
import { previewOperation, runOperation } from "../../../admin/core/operation.ts";
import { sanitize } from "../../../cluster/base/format.ts";
import { type Epoch, epoch } from "../../../cluster/base/ids.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { readEpoch, readHistory, readUndo } from "../../../cluster/coordination/map-reader.ts";
import { type EpochRecord, isConfigurationCommand } from "../../../cluster/map/epoch-record.ts";
import { isReversible, parseUndoneEpoch } from "../../../cluster/map/undo.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { parsePositive } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addForceOptions, type ControllerFlags, withContext } from "../../connect/controller.ts";
import { printDryRun } from "../../output/impact.ts";
import { print } from "../../output/output.ts";
import { wrapHanging } from "../../output/text.ts";
import { newestEpoch } from "./epochs.ts";

const MAX_SEARCHED_EPOCHS = 1_000;
const LINE_WIDTH = 80;

const HELP = `
Without an epoch, reverts the latest command that can be undone and has not
been, so repeating it goes further back. To redo a change, undo the epoch of
its undo. Weights, in and out, the CRUSH map, upmaps, flags, ratios and pool
settings can be undone. Creating or deleting a pool or an OSD cannot, and
neither can pg_num, pg_autoscale_mode or host maintenance.`;

export function registerUndo(parent: Command): void {
  addForceOptions(subcommand(parent, "undo", "revert a change to the cluster map"))
    .argument("[epoch]", "epoch of the change, as shown by kelp map history", parsePositive)
    .addHelpText("after", HELP)
    .action(undo);
}

async function undo(given: number | undefined, flags: ControllerFlags): Promise<void> {
  await withContext(flags, async (context) => {
    const { client } = context.session;
    const newest = await newestEpoch(client);
    const target = given === undefined ? await findLastChange(client, newest) : epoch(given);
    const causes = (await readEpoch(client, target))?.causes ?? [];
    const changes = causes.map(({ what, author }) => `${what}, by ${author}`).join("; ");
    const explain = (text: string): string =>
      parseUndoneEpoch(text) === undefined || changes === "" ? text : `${text} (${changes})`;
    const input = { command: { type: "undo", epoch: target }, force: flags.force } as const;
    if (flags.dryRun === true) {
      const impact = await previewOperation(context, changeMap, input);
      await printDryRun(flags, { ...impact, text: explain(impact.text) });
      return;
    }
    const { epoch: published, text } = await runOperation(context, changeMap, input);
    await print(flags, { epoch: published, text, target, causes }, () => [
      `${wrapHanging(`epoch ${published}: ${sanitize(explain(text))}`, LINE_WIDTH)}\n`,
    ]);
  });
}

/** Finds the latest command that is reversible, is not itself an undo, and is still in effect. */
async function findLastChange(client: ZooKeeperClient, newest: Epoch): Promise<Epoch> {
  const from = epoch(Math.max(1, newest - MAX_SEARCHED_EPOCHS + 1));
  const commands: Pick<EpochRecord, "epoch" | "causes">[] = [];
  for await (const record of readHistory(client, { from, to: newest })) {
    if (isConfigurationCommand(record))
      commands.push({ epoch: record.epoch, causes: record.causes });
  }
  const undone = new Set<Epoch>();
  for (const { epoch: candidate, causes } of commands.toReversed()) {
    // An undo that was itself undone no longer cancels its target.
    if (undone.has(candidate)) continue;
    const targets = causes.flatMap(({ what }) => parseUndoneEpoch(what) ?? []);
    for (const target of targets) undone.add(target);
    if (targets.length > 0) continue;
    if (isReversible((await readUndo(client, candidate))?.undoEntries ?? [])) return candidate;
  }
  const hint =
    "To revert an automatic change, find it with kelp map history and run kelp map undo EPOCH.";
  throw errorWithHint("REJECTED", "no recent command can be undone", hint);
}
