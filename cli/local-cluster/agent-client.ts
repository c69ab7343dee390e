/** Speaks to an agent (cluster/message/agent.ts): to one that is registered, or that of a data directory of `kelp up`. */
import { isClusterError } from "../../cluster/base/error.ts";
import { peerName } from "../../cluster/base/ids.ts";
import { readClusterKey } from "../../cluster/coordination/key-file.ts";
import { type AgentDone, type AgentMessage, agentRegistry } from "../../cluster/message/agent.ts";
import { EXIT_CODE } from "../args/exit-code.ts";
import { CommandError } from "../args/failure.ts";
import { cliMessenger } from "../connect/cli-messenger.ts";
import { isClaimed } from "./claim.ts";
import { readLayout } from "./data-directory.ts";
import { isPortFree } from "./free-ports.ts";
import { addressOf, keyPath } from "./layout.ts";

/** On this machine, so it answers at once or is somebody else. */
const LOCAL_ANSWER_MS = 2_000;

export interface AgentPlace {
  readonly key: Uint8Array;
  /** As it is registered. */
  readonly uuid: string;
  readonly address: string;
}

export const agentName = (uuid: string) => peerName(`agent.${uuid}`);

/** Undefined if no agent of that name is there. */
export async function askAgent(
  { key, uuid, address }: AgentPlace,
  message: AgentMessage,
  timeoutMs: number,
): Promise<AgentMessage | undefined> {
  const messenger = cliMessenger<AgentMessage>(key, {
    registry: agentRegistry,
    handler: {
      receive: () => {},
      answer: async () => ({ message: { type: "agentRefused", message: "this is no agent" } }),
    },
  });
  const agent = agentName(uuid);
  try {
    messenger.route(agent, address);
    return (await messenger.request(agent, { message }, { timeoutMs })).message;
  } catch (error) {
    if (isClusterError(error)) return undefined;
    throw error;
  } finally {
    await messenger.close(0);
  }
}

/** Throws what a person can do something about unless it is done. */
export async function orderAgent(
  place: AgentPlace,
  message: AgentMessage,
  timeoutMs: number,
): Promise<AgentDone> {
  const answer = await askAgent(place, message, timeoutMs);
  if (answer?.type === "agentDone") return answer;
  if (answer?.type === "agentRefused") throw new CommandError(EXIT_CODE.refused, answer.message);
  const what = `the agent at ${place.address} does not answer; is kelp up still running there?`;
  throw new CommandError(EXIT_CODE.noAnswer, what);
}

export interface RunningAgent extends AgentPlace {
  readonly pid: number;
}

/** Undefined if nobody runs the cluster of that directory. Throws if somebody does who does not answer. */
export async function runningAgent(directory: string): Promise<RunningAgent | undefined> {
  const layout = readLayout(directory);
  if (layout === undefined) return undefined;
  const { agent: port = 0 } = layout.ports;
  if (!(await isPortFree(port))) {
    const key = await readClusterKey(keyPath(directory));
    const place = { key, uuid: layout.id, address: addressOf(layout, "agent") };
    const answer = await askAgent(place, { type: "askAgent" }, LOCAL_ANSWER_MS);
    if (answer?.type === "agent") return { ...place, pid: answer.pid };
  }
  if (await isClaimed(directory)) throw busy(directory);
  return undefined;
}

export function busy(directory: string): CommandError {
  const what = `the cluster in ${directory} is run by startCluster, or by a kelp up that does not answer`;
  const hint =
    "if it starts or ends just now, try again soon; one stopped by Ctrl-Z goes on with fg";
  return new CommandError(EXIT_CODE.noAnswer, `${what}\n  ${hint}`);
}
