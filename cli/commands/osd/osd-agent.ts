/**
 * `kelp osd stop`, `kill`, `start`, `add` and `corrupt`. They are executed by the agent of the
 * OSD's host: `kelp agent`, or the process supervisor inside `kelp up`.
 */

import type { Command } from "@commander-js/extra-typings";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import {
  AGENT_TIMEOUT_MS,
  type AgentLocation,
  readAgents,
  requireDone,
  runAgentCommand,
  selectAgent,
} from "../../../cluster/coordination/agent-requests.ts";
import { addDisk } from "../../../cluster/coordination/host-osds.ts";
import { readLatestMap } from "../../../cluster/coordination/map-reader.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { AgentMessage } from "../../../cluster/message/agent.ts";
import { parseOsd, parseOsdList } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addChangeOptions, withController } from "../../connect/controller.ts";
import { type ClusterSession, withCluster } from "../../connect/coordinator.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { printDryRun } from "../../output/impact.ts";
import { print } from "../../output/output.ts";
import { unknownOsdError } from "./osd-state.ts";

const PROCESS_HELP = `
Works on OSDs that an agent runs. A stopped or killed OSD stays down until
kelp osd start. Prints one line per OSD, also with --json.`;

const CORRUPT_HELP = `
Works on OSDs started by kelp up. Stops the OSD, changes one stored byte of one
object and restarts the OSD. A deep scrub then marks the PG inconsistent, and a
second one repairs it. Requires a clean cluster and two other good replicas.`;

type ProcessCommand = "stopOsd" | "killOsd" | "startOsd";
type Agents = ReadonlyMap<string, AgentLocation>;

export function registerOsdAgent(osd: Command): void {
  const addCommand = (name: string, summary: string, type: ProcessCommand): void => {
    // `start` has no --dry-run: only peering can determine which writes the OSD has missed.
    const addFlags: typeof addChangeOptions =
      type === "startOsd" ? addQueryOptions : addChangeOptions;
    addFlags(subcommand(osd, name, summary))
      .argument("<osds...>", "OSD IDs, e.g. 3 or osd.3", parseOsdList)
      .addHelpText("after", PROCESS_HELP)
      .action((ids, flags) =>
        withController(flags, async (controller) => {
          const { session } = controller;
          const map = await readLatestMap(session.client);
          const agents = await readAgents(session.client);
          // Resolve every ID first, so that a mistyped one changes nothing.
          const targets = new Map(ids.map((id) => [id, findAgent(hostOf(map, id), agents)]));
          if (flags.dryRun === true) {
            const commands = [{ type: "osdDown", osds: [...targets.keys()] } as const];
            await printDryRun(flags, await controller.preview({ commands }));
            return;
          }
          for (const [id, agent] of targets)
            await runAndPrint(flags, session, agent, { type, osd: id });
        }),
      );
  };
  addCommand("stop", "shut down OSD processes gracefully", "stopOsd");
  addCommand("kill", "kill OSD processes, simulating a crash", "killOsd");
  addCommand("start", "restart OSDs that were stopped or killed", "startOsd");
  addChangeOptions(subcommand(osd, "add", "add an OSD to a host, or to the local cluster"))
    .option("--host <name>", "CRUSH host, new or existing (default: the host with the fewest OSDs)")
    .option("--disk <path>", "empty directory on that host; not for kelp up")
    .action((flags) =>
      withController(flags, async (controller) => {
        const { session } = controller;
        const { host, disk } = flags;
        if (disk !== undefined && host === undefined) throw usageError("--disk needs --host");
        const agents = await readAgents(session.client);
        const agent = findAgent(
          host,
          disk === undefined || agents.has(host ?? "") ? agents : new Map(),
        );
        if (flags.dryRun === true) {
          await printDryRun(flags, await controller.preview({ commands: [], addOsd: { host } }));
          return;
        }
        if (disk === undefined || host === undefined) {
          await runAndPrint(flags, session, agent, { type: "addOsd", host });
          return;
        }
        const endpoint = { ...agent, keyring: session.keyring };
        const { text, osd } = requireDone(await addDisk(session, endpoint, { host, disk }), agent);
        await print(flags, { osd, text }, () => [`${text}\n`]);
      }),
    );
  addQueryOptions(subcommand(osd, "corrupt", "corrupt one object replica, to demonstrate scrub"))
    .argument("<osd>", "OSD ID, e.g. 3 or osd.3", parseOsd)
    .addHelpText("after", CORRUPT_HELP)
    .action((id, flags) =>
      withCluster(flags, async (session) => {
        const host = hostOf(await readLatestMap(session.client), id);
        const agent = findAgent(host, await readAgents(session.client));
        await runAndPrint(flags, session, agent, { type: "corruptReplica", osd: id });
      }),
    );
}

async function runAndPrint(
  flags: MapFlags,
  { keyring }: ClusterSession,
  { uuid, address }: AgentLocation,
  message: AgentMessage,
): Promise<void> {
  const { text, osd } = await runAgentCommand(
    { keyring, uuid, address },
    message,
    AGENT_TIMEOUT_MS,
  );
  await print(flags, { osd, text }, () => [`${text}\n`]);
}

function hostOf(map: OsdMap, osd: OsdId): string {
  const info = map.osds.get(osd);
  if (info !== undefined) return info.host;
  throw unknownOsdError(osd);
}

function findAgent(host: string | undefined, agents: Agents): AgentLocation {
  const found = selectAgent(host, agents);
  if (found !== undefined) return found;
  const problem =
    host === undefined ? "cannot choose a host; specify --host" : `no agent is running on ${host}`;
  const hint =
    "This command needs kelp up or kelp join. Otherwise, start and stop kelp osd run yourself.";
  throw errorWithHint("REJECTED", problem, hint);
}
