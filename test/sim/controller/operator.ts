/**
 * A simulated operator. It sends random commands, repeats some with the same request ID, and undoes
 * some immediately.
 */
import { isClusterError } from "../../../cluster/base/error.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import {
  type Prng,
  randomBetween,
  randomChance,
  randomExponential,
  randomPick,
  randomU32,
} from "../../../cluster/base/prng.ts";
import { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import type { Command } from "../../../cluster/message/command.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import type { SimEnv } from "../engine/process.ts";
import type { CommandChecker } from "./command-checker.ts";
import { connectZooKeeper, createControllerMessenger, sleep } from "./daemons.ts";

const REQUEST_MS = 15_000;
const FLAGS = ["noout", "noscrub", "nobackfill", "norebalance"] as const;
const RETRY_MS = 200;
const DUPLICATE_CHANCE = 0.2;
const UNDO_CHANCE = 0.3;

export interface OperatorOptions {
  readonly coordinator: string;
  readonly osds: readonly OsdId[];
  readonly commandChecker: CommandChecker;
  readonly thinkMsMean: number;
  readonly isOver: () => boolean;
  readonly onFinished: () => void;
}

export async function runOperator(env: SimEnv<never>, options: OperatorOptions): Promise<void> {
  const { osds, thinkMsMean, isOver, onFinished } = options;
  const { clock, prng } = env;
  const operator = new OperatorClient(env, options);
  while (!isOver()) {
    await new Promise<void>((resolve) => {
      clock.after(randomExponential(prng, thinkMsMean), resolve);
    });
    const command = randomCommand(prng, osds);
    const request = operator.nextRequest();
    const [first] = await Promise.all([
      operator.send(request, command),
      ...(randomChance(prng, DUPLICATE_CHANCE / 2) ? [operator.send(request, command)] : []),
    ]);
    if (randomChance(prng, DUPLICATE_CHANCE)) await operator.send(request, command);
    if (first?.type !== "commandDone" || !randomChance(prng, UNDO_CHANCE)) continue;
    await operator.send(operator.nextRequest(), { type: "undo", epoch: first.epoch });
  }
  for (const command of restoreCommands(osds)) {
    while ((await operator.send(operator.nextRequest(), command))?.type !== "commandDone") {
      await sleep(env, RETRY_MS);
    }
  }
  onFinished();
}

/** Commands that restore flags and weights, so that all PGs can be placed. */
function* restoreCommands(osds: readonly OsdId[]): Generator<Command> {
  yield { type: "flagUnset", flags: [...FLAGS] };
  for (const osd of osds) yield { type: "osdReweight", osd, weight: 1 };
}

class OperatorClient {
  readonly #env: SimEnv<never>;
  readonly #commandChecker: CommandChecker;
  readonly #controller: ControllerClient;
  readonly #requestPrefix: string;
  #lastRequest = 0;

  constructor(env: SimEnv<never>, { coordinator, commandChecker }: OperatorOptions) {
    this.#env = env;
    this.#commandChecker = commandChecker;
    this.#requestPrefix = randomU32(env.prng).toString(36);
    this.#controller = new ControllerClient({
      client: connectZooKeeper(env, coordinator),
      transport: createControllerMessenger(env, {
        receive: () => {},
        handleRequest: () => Promise.reject(),
      }),
      path: PATHS.controller,
      clock: env.clock,
    });
  }

  nextRequest(): string {
    this.#lastRequest += 1;
    return `${this.#env.name}.${this.#requestPrefix}.${this.#lastRequest}`;
  }

  /** Returns undefined if no response arrives. */
  async send(requestId: string, command: Command): Promise<ControllerMessage | undefined> {
    const message = { type: "command", requestId, author: this.#env.name, command } as const;
    this.#commandChecker.sent(requestId, command);
    try {
      const response = await this.#controller.request(message, { timeoutMs: REQUEST_MS });
      if (response.type === "commandDone") {
        this.#commandChecker.responded(requestId, { type: "done", epoch: response.epoch });
      } else if (response.type === "refused")
        this.#commandChecker.responded(requestId, { type: "refused" });
      return response;
    } catch (error) {
      if (!isClusterError(error) && !isZooKeeperError(error)) throw error;
      return undefined;
    }
  }
}

function randomCommand(prng: Prng, osds: readonly OsdId[]): Command {
  const osd = randomPick(prng, osds);
  const commands: readonly Command[] = [
    { type: "flagSet", flags: [randomPick(prng, FLAGS)] },
    { type: "flagUnset", flags: [randomPick(prng, FLAGS)] },
    { type: "osdOut", osds: [osd] },
    { type: "osdIn", osds: [osd] },
    { type: "osdDown", osds: [osd] },
    { type: "osdReweight", osd, weight: randomBetween(prng, 1, 100) / 100 },
    { type: "osdPrimaryAffinity", osd, affinity: randomBetween(prng, 0, 100) / 100 },
    { type: "crushReweight", item: `osd.${osd}`, weight: randomBetween(prng, 1, 40) / 10 },
    {
      type: "poolCreate",
      name: `pool${randomBetween(prng, 1, 3)}`,
      pgNum: 8,
      size: 2,
      minSize: 1,
      rule: undefined,
      application: "",
      confirm: true,
    },
  ];
  return randomPick(prng, commands);
}
