/**
 * How a command asks the controller. Orders carry a random id that stays the same however often the question is sent, so
 * that they are carried out once (C2); who gave them is kept in the history.
 */
import { randomBytes } from "node:crypto";
import { hostname, userInfo } from "node:os";
import type { Command } from "commander";
import { toHex } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import {
  COMMAND_NAME_LENGTH_MAX,
  type Command as ControllerCommand,
} from "../../cluster/message/command.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import { meantNames } from "../args/did-you-mean.ts";
import { EXIT_CODE } from "../args/exit-code.ts";
import { CommandError } from "../args/failure.ts";
import { parseDuration } from "../args/option.ts";
import { print } from "../output/output.ts";
import { harmless } from "../output/table.ts";
import { withControllerClient } from "./controller-client.ts";
import { type Tree, withTree } from "./coordinator.ts";
import { type MapFlags, newestMap, takesMap } from "./latest-map.ts";

/** An election takes a session's time and a second; somebody who types does not wait for much longer. */
const TIMEOUT_MS = 15_000;

const UNANSWERED = "Check that kelp controller runs, and that this machine reaches it.";
const UNCERTAIN =
  "Whether it was done all the same is not known: look at kelp epochs before you repeat it.";

export interface ControllerFlags extends MapFlags {
  readonly timeout?: number;
  readonly force?: true;
}

export function takesController(command: Command): Command {
  return takesMap(command).option(
    "--timeout <duration>",
    "how long to wait for an answer (15s)",
    parseDuration,
  );
}

/** Like `takesController`, for commands that the controller refuses if they endanger a pool. */
export function takesForce(command: Command): Command {
  return takesController(command).option("--force", "proceed even if this endangers a pool");
}

export type AnswerOf<Type extends ControllerMessage["type"]> = Extract<
  ControllerMessage,
  { readonly type: Type }
>;

/** What one command asks. */
export class Asking {
  readonly tree: Tree;
  readonly #client: ControllerClient;
  readonly #timeoutMs: number;

  constructor(tree: Tree, client: ControllerClient, timeoutMs: number) {
    this.tree = tree;
    this.#client = client;
    this.#timeoutMs = timeoutMs;
  }

  /** Throws what a person can do something about if the answer is another one. */
  async ask<Type extends ControllerMessage["type"]>(
    question: ControllerMessage,
    type: Type,
    timeoutMs = this.#timeoutMs,
  ): Promise<AnswerOf<Type>> {
    const answer = await this.#answerTo(question, timeoutMs);
    if (answer.type === type) return answer as AnswerOf<Type>;
    if (answer.type === "refused") throw new CommandError(EXIT_CODE.refused, answer.message);
    throw new CommandError(
      EXIT_CODE.failure,
      `the controller answers ${question.type} with ${answer.type}: it is of another version`,
    );
  }

  async order(
    command: ControllerCommand,
    { force }: Pick<ControllerFlags, "force"> = {},
  ): Promise<AnswerOf<"commandDone">> {
    const requestId = `cli-${toHex(randomBytes(12))}`;
    const message = { type: "command", requestId, author: author(), command, force } as const;
    const answer = await this.#answerTo(message, this.#timeoutMs);
    if (answer.type === "commandDone") return answer;
    if (answer.type !== "refused") return await this.ask(message, "commandDone");
    const map = answer.code === "NOT_FOUND" ? await newestMap(this.tree.client) : undefined;
    const meant = map === undefined ? undefined : meantNames(map, command);
    const hint = meant === undefined ? "" : `\n  Did you mean ${meant}?`;
    throw new CommandError(EXIT_CODE.refused, `${answer.message}${hint}`);
  }

  map(): Promise<OsdMap> {
    return newestMap(this.tree.client);
  }

  async #answerTo(question: ControllerMessage, timeoutMs: number): Promise<ControllerMessage> {
    try {
      return await this.#client.request(question, { timeoutMs });
    } catch (error) {
      if (!isClusterError(error, "TIMEOUT")) throw error;
      const hint = question.type === "command" ? `${UNANSWERED}\n  ${UNCERTAIN}` : UNANSWERED;
      throw noAnswer(error, hint);
    }
  }
}

export async function withController<T>(
  flags: ControllerFlags,
  body: (asking: Asking) => Promise<T>,
): Promise<T> {
  return await withTree(flags, (tree) =>
    withControllerClient(tree, (asked) =>
      body(new Asking(tree, asked, flags.timeout ?? TIMEOUT_MS)),
    ),
  );
}

/** Gives an order and prints what came of it. */
export async function ordered(flags: ControllerFlags, command: ControllerCommand): Promise<void> {
  await withController(flags, async (asking) => {
    await printDone(flags, await asking.order(command, flags));
  });
}

export async function printDone(
  flags: ControllerFlags,
  { epoch, text, json }: AnswerOf<"commandDone">,
): Promise<void> {
  const found: unknown = json === undefined ? undefined : JSON.parse(json);
  await print(flags, {
    value: () => ({ epoch, text, found }),
    lines: () => [`epoch ${epoch}: ${harmless(text)}\n`],
  });
}

function noAnswer(cause: Error, hint: string): CommandError {
  return new CommandError(EXIT_CODE.noAnswer, `${cause.message}\n  ${hint}`, { cause });
}

/** As people know each other: user@host. */
function author(): string {
  return `${userName()}@${hostname()}`.slice(0, COMMAND_NAME_LENGTH_MAX);
}

function userName(): string {
  try {
    return userInfo().username;
  } catch {
    return `uid${process.getuid?.() ?? ""}`; // A user without an entry, as containers have them.
  }
}
