/**
 * `kelp osd rm`: takes an OSD away for good, with all that is left of it. Each step can be repeated, so whoever was interrupted says
 * the same again. What is deleted was safe to destroy before: its data is elsewhere, in as many copies as it should be.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Command } from "commander";
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { CommandError } from "../../args/failure.ts";
import { osdOperand } from "../../args/operand.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  type Asking,
  type ControllerFlags,
  takesController,
  withController,
} from "../../connect/controller.ts";
import { type AgentPlace, askAgent, orderAgent } from "../../local-cluster/agent-client.ts";
import { formatDuration, formatNumberOf } from "../../output/amount.ts";
import { print } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";
import { pgKinds } from "../status/pg-bar.ts";
import { AGENT_MS_MAX, readAgents } from "./osd-agent.ts";
import { pgsWithoutRoom } from "./osd-room.ts";
import { unknownOsd } from "./osd-state.ts";

const LOOK_MS = 1_000;

interface Flags extends ControllerFlags {
  readonly drain?: true;
}

export function registerOsdRemove(osd: Command): void {
  takesController(subcommand(osd, "rm", "take an OSD away for good, when its data is elsewhere"))
    .argument("<osd>", "an OSD, as 3 or osd.3", osdOperand)
    .option("--drain", "mark it out, and wait until its data is elsewhere")
    .addHelpText(
      "after",
      "\nWhere kelp up runs, this ends its process and deletes its directory, too.",
    )
    .action((id: OsdId, flags: Flags) =>
      withController(flags, async (asking) => {
        const text = await remove(asking, id, flags);
        await print(flags, { value: () => ({ osd: id, text }), lines: () => [`${text}\n`] });
      }),
    );
}

async function remove(asking: Asking, osd: OsdId, { drain }: Flags): Promise<string> {
  const { client, key } = asking.tree;
  const map = await asking.map();
  const info = map.osds.get(osd);
  const agents = await readAgents(client);
  // One that the map has forgotten already may have left its directory, with the agent that is the only one.
  const agent = info === undefined ? [...agents.values()][0] : agents.get(info.host);
  const place = agent === undefined ? undefined : { key, uuid: agent.uuid, address: agent.address };
  if (info !== undefined) {
    if (drain === true) await emptied(asking, osd, pgsWithoutRoom(map, osd));
    const danger = await dangerOf(asking, osd);
    if (danger !== undefined) {
      const hint = `kelp osd rm ${osd} --drain moves its data elsewhere before`;
      throw new CommandError(EXIT_CODE.refused, `${danger}\n  ${hint}`);
    }
    await forget(asking, osd, info, place);
  }
  const removal = { type: "removeOsd", osd } as const;
  if (info === undefined) {
    const answer = place && (await askAgent(place, removal, AGENT_MS_MAX));
    if (answer?.type === "agentDone") return answer.text;
    throw unknownOsd(osd);
  }
  if (place !== undefined) return (await orderAgent(place, removal, AGENT_MS_MAX)).text;
  return `osd.${osd} is forgotten; its directory is still there on ${info.host}, for you to delete`;
}

async function forget(
  asking: Asking,
  osd: OsdId,
  { up, host }: OsdInfo,
  agent: AgentPlace | undefined,
): Promise<void> {
  if (agent !== undefined) await orderAgent(agent, { type: "killOsd", osd }, AGENT_MS_MAX);
  else if (up) {
    const hint = `end its process there, and say this again`;
    throw new CommandError(
      EXIT_CODE.refused,
      `osd.${osd} runs on ${host}, where no agent is: ${hint}`,
    );
  }
  await asking.order({ type: "osdDown", osds: [osd] });
  await asking.order({ type: "osdPurge", osd, confirm: true });
}

/** Undefined if nothing depends on it. */
async function dangerOf(asking: Asking, osd: OsdId): Promise<string | undefined> {
  try {
    await asking.order({ type: "osdSafeToDestroy", osds: [osd] });
    return undefined;
  } catch (error) {
    if (error instanceof CommandError && error.exitCode === EXIT_CODE.refused) return error.message;
    throw error;
  }
}

/** Marks it out, and resolves when all its data is elsewhere. */
async function emptied(asking: Asking, osd: OsdId, roomlessCount: number): Promise<void> {
  if (roomlessCount > 0) {
    const what = `without osd.${osd} there is no place for a copy of ${formatNumberOf(roomlessCount, "PG")}`;
    const hint = "add an OSD before, on a host of its own if need be: kelp osd add --host NAME";
    throw new CommandError(EXIT_CODE.refused, `${what}\n  ${hint}`);
  }
  await asking.order({ type: "osdOut", osds: [osd] });
  const { stderr } = process;
  stderr.write(`osd.${osd} is out, and its data moves; kelp osd in ${osd} takes that back\n`);
  const progress = new Progress(`osd.${osd}`, stderr);
  let total = 0;
  while ((await dangerOf(asking, osd)) !== undefined) {
    const map = await asking.map();
    if (!map.osds.has(osd) || map.shares.get(osd)?.weight !== 0) {
      progress.clear();
      throw new CommandError(
        EXIT_CODE.refused,
        `osd.${osd} was marked in, or removed, by somebody else; nothing more is done`,
      );
    }
    const { status } = await asking.ask({ type: "askStatus" }, "status");
    const left = status.pgCount - pgKinds(status.pgStates).clean;
    total = Math.max(total, left);
    const ends = status.progress.flatMap(({ unit, etaMs }) => (unit === "copies" ? [etaMs] : []));
    const end = ends[0] === undefined ? "" : `, ${formatDuration(ends[0])} left`;
    const what = `${formatNumberOf(left, "PG")} to go${end}`;
    if (total > 0) progress.show({ done: total - left, total, what });
    await delay(LOOK_MS);
  }
  progress.clear();
}
