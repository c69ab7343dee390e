/** `kelp osd stop`, `kill`, `start` and `add`: what the agent of a host does with the OSDs there. */
import type { Command } from "commander";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import {
  type RegisteredDaemon,
  RegistrationWatch,
} from "../../../cluster/coordination/registration.ts";
import type { AgentMessage } from "../../../cluster/message/agent.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { CommandError } from "../../args/failure.ts";
import { osdOperand } from "../../args/operand.ts";
import { subcommand } from "../../args/subcommand.ts";
import { type Tree, withTree } from "../../connect/coordinator.ts";
import { type MapFlags, newestMap, takesMap } from "../../connect/latest-map.ts";
import { orderAgent } from "../../local-cluster/agent-client.ts";
import { print } from "../../output/output.ts";
import { unknownOsd } from "./osd-state.ts";

/** An OSD that starts reads what it has, and catches up. */
export const AGENT_MS_MAX = 60_000;

type Order = "stopOsd" | "killOsd" | "startOsd";
type Agents = ReadonlyMap<string, RegisteredDaemon>;

export function registerOsdAgent(osd: Command): void {
  const onOne = (name: string, summary: string, type: Order): void => {
    takesMap(subcommand(osd, name, summary))
      .argument("<osd>", "an OSD, as 3 or osd.3", osdOperand)
      .action((id: OsdId, flags: MapFlags) =>
        withTree(flags, async (tree) => {
          const agent = agentOf(await hostOf(tree.client, id), await readAgents(tree.client));
          await order(flags, tree, agent, { type, osd: id });
        }),
      );
  };
  const stays = "it stays down until it is started";
  onOne("stop", `let an OSD say goodbye and close, as for maintenance; ${stays}`, "stopOsd");
  onOne("kill", `end an OSD's process at once, as a crash does; ${stays}`, "killOsd");
  onOne("start", "start an OSD that was stopped or killed", "startOsd");
  takesMap(subcommand(osd, "add", "make a further OSD, where kelp up or another agent runs"))
    .option(
      "--host <name>",
      "on this host; one of kelp up can be new (the one with the fewest OSDs)",
    )
    .action((flags: MapFlags & { readonly host?: string }) =>
      withTree(flags, async (tree) => {
        const { host } = flags;
        const agent = agentOf(host, await readAgents(tree.client));
        await order(flags, tree, agent, { type: "addOsd", host });
      }),
    );
}

async function order(
  flags: MapFlags,
  { key }: Tree,
  { uuid, address }: RegisteredDaemon,
  message: AgentMessage,
): Promise<void> {
  const { text, osd } = await orderAgent({ key, uuid, address }, message, AGENT_MS_MAX);
  await print(flags, { value: () => ({ osd, text }), lines: () => [`${text}\n`] });
}

async function hostOf(client: ZooKeeperClient, osd: OsdId): Promise<string> {
  const info = (await newestMap(client)).osds.get(osd);
  if (info !== undefined) return info.host;
  throw unknownOsd(osd);
}

/** Where there is one agent alone it decides itself about hosts that nobody has heard of. */
function agentOf(host: string | undefined, agents: Agents): RegisteredDaemon {
  const all = [...agents.values()];
  const isOne = new Set(all.map(({ uuid }) => uuid)).size === 1;
  const found = agents.get(host ?? "") ?? (isOne ? all[0] : undefined);
  if (found !== undefined) return found;
  const where = host === undefined ? "say on which --host" : `no agent runs on ${host}`;
  const hint = "kelp up has one; elsewhere start and end the process kelp osd run yourself";
  throw new CommandError(EXIT_CODE.refused, `${where}\n  ${hint}`);
}

/** By host. */
export async function readAgents(client: ZooKeeperClient): Promise<Agents> {
  let watch: RegistrationWatch | undefined;
  await new Promise<void>((resolve, reject) => {
    watch = new RegistrationWatch({
      client,
      kind: "agent",
      log: SILENT_LOG,
      onChange: () => resolve(),
      onFailure: reject,
    });
  });
  await watch?.stop();
  return watch?.daemons ?? new Map();
}
