/**
 * Sends queries and commands to the active controller. A command keeps the same random request ID
 * across retries, so it is applied at most once (invariant C2). Its author is recorded in the map
 * history.
 */

import { randomBytes } from "node:crypto";
import { hostname, userInfo } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { toHex } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { sanitize } from "../../cluster/base/format.ts";
import { errorWithHint, OperationError } from "../../cluster/base/operation-error.ts";
import { withControllerClient } from "../../cluster/coordination/client-messenger.ts";
import type { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import {
  type Command as ControllerCommand,
  type Impact,
  MAX_COMMAND_NAME_LENGTH,
} from "../../cluster/message/command.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import { suggestNames } from "../args/did-you-mean.ts";
import { parseDuration } from "../args/parsers.ts";
import { optionGroup } from "../args/subcommand.ts";
import { type DryRunReport, printDryRun } from "../output/impact.ts";
import { print } from "../output/output.ts";
import { type ClusterSession, withCluster } from "./coordinator.ts";
import { addQueryOptions, type MapFlags } from "./latest-map.ts";

/** Default request timeout. A controller failover takes one session timeout plus about a second. */
const TIMEOUT_MS = 15_000;

const TIMEOUT_ADVICE = "Check that a controller is running and reachable from this machine.";
const UNKNOWN_OUTCOME_ADVICE =
  "The command may have been applied; check kelp epochs before you repeat it.";

export interface ControllerFlags extends MapFlags {
  readonly timeout?: number;
  readonly force?: true;
  readonly dryRun?: true;
}

export const addControllerOptions = optionGroup((command) =>
  addQueryOptions(command).option(
    "--timeout <duration>",
    "how long to wait for the controller (default: 15s)",
    parseDuration,
  ),
);

/** Like `addControllerOptions`, plus --dry-run for commands that change the cluster map. */
export const addChangeOptions = optionGroup((command) =>
  addControllerOptions(command).option(
    "--dry-run",
    "show what would move, without changing anything",
  ),
);

/** Like `addChangeOptions`, plus --force for commands that can endanger a pool. */
export const addForceOptions = optionGroup((command) =>
  addChangeOptions(command).option("--force", "proceed even if a pool could become unavailable"),
);

export type ResponseOf<Type extends ControllerMessage["type"]> = Extract<
  ControllerMessage,
  { readonly type: Type }
>;

/** How long a command is retried while the controller defers it, for example until PGs have peered. */
const MAX_DEFERRAL_MS = 30_000;
const RETRY_INTERVAL_MS = 250;

function isDeferred(response: ControllerMessage): boolean {
  return response.type === "rejected" && response.code === "LATER";
}

/** The controller connection of one CLI command. */
export class ControllerSession {
  readonly session: ClusterSession;
  readonly #client: ControllerClient;
  readonly #timeoutMs: number;

  constructor(session: ClusterSession, client: ControllerClient, timeoutMs: number) {
    this.session = session;
    this.#client = client;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Sends a request. Throws OperationError on a timeout or if the response is not of the given type.
   */
  async request<Type extends ControllerMessage["type"]>(
    request: ControllerMessage,
    type: Type,
    timeoutMs = this.#timeoutMs,
  ): Promise<ResponseOf<Type>> {
    const response = await this.#send(request, timeoutMs);
    if (response.type === type) return response as ResponseOf<Type>;
    if (response.type === "rejected") throw new OperationError("REJECTED", response.message);
    throw new OperationError(
      "FAILED",
      `unexpected response ${response.type} to ${request.type}; the controller may ` +
        "run a different Kelp version",
    );
  }

  async execute(
    command: ControllerCommand,
    { force }: Pick<ControllerFlags, "force"> = {},
  ): Promise<ResponseOf<"commandDone">> {
    const requestId = `cli-${toHex(randomBytes(12))}`;
    const message = { type: "command", requestId, author: author(), command, force } as const;
    const deadlineMs = performance.now() + MAX_DEFERRAL_MS;
    let response = await this.#send(message, this.#timeoutMs);
    while (isDeferred(response) && performance.now() < deadlineMs) {
      await delay(RETRY_INTERVAL_MS);
      response = await this.#send(message, this.#timeoutMs);
    }
    if (response.type === "commandDone") return response;
    if (response.type !== "rejected") return await this.request(message, "commandDone");
    throw await this.#explainRejection(response, command);
  }

  async preview(change: Omit<ResponseOf<"preview">, "type">): Promise<Impact> {
    return (await this.request({ type: "preview", ...change }, "impact")).impact;
  }

  /** Previews a command. If it needs confirmation, the warning is reported instead of thrown. */
  async previewCommand(
    command: ControllerCommand,
    { force }: Pick<ControllerFlags, "force">,
  ): Promise<DryRunReport> {
    const change = { commands: [command], force };
    const response = await this.#send({ type: "preview", ...change }, this.#timeoutMs);
    if (response.type === "impact") return response.impact;
    if (response.type !== "rejected") return await this.preview(change);
    if (response.code !== "UNCONFIRMED" || !("confirm" in command)) {
      throw await this.#explainRejection(response, command);
    }
    const impact = await this.preview({ commands: [{ ...command, confirm: true }], force });
    return { ...impact, confirmation: response.message };
  }

  /** Adds a cluster log event for a change that does not affect the cluster map. */
  async audit(text: string): Promise<void> {
    await this.request({ type: "audit", author: author(), text }, "ack");
  }

  async #explainRejection(
    { code, message }: ResponseOf<"rejected">,
    command: ControllerCommand,
  ): Promise<OperationError> {
    const suggestion = code === "NOT_FOUND" ? suggestNames(await this.map(), command) : undefined;
    const hint = suggestion === undefined ? "" : `\n  Did you mean ${suggestion}?`;
    return new OperationError(code === "UNCONFIRMED" ? code : "REJECTED", `${message}${hint}`);
  }

  map(): Promise<OsdMap> {
    return readLatestMap(this.session.client);
  }

  async #send(request: ControllerMessage, timeoutMs: number): Promise<ControllerMessage> {
    try {
      return await this.#client.request(request, { timeoutMs });
    } catch (error) {
      if (!isClusterError(error, "TIMEOUT")) throw error;
      const hint =
        request.type === "command"
          ? `${TIMEOUT_ADVICE}\n  ${UNKNOWN_OUTCOME_ADVICE}`
          : TIMEOUT_ADVICE;
      throw errorWithHint("TIMEOUT", error.message, hint, error);
    }
  }
}

export async function withController<T>(
  flags: ControllerFlags,
  body: (controller: ControllerSession) => Promise<T>,
): Promise<T> {
  return await withCluster(flags, (session) =>
    withControllerClient(session, (client) =>
      body(new ControllerSession(session, client, flags.timeout ?? TIMEOUT_MS)),
    ),
  );
}

/** Runs one controller command, or previews it with --dry-run, and prints the result. */
export async function runControllerCommand(
  flags: ControllerFlags,
  command: ControllerCommand,
): Promise<void> {
  await withController(flags, (controller) => executeOrPreview(controller, flags, command));
}

/** Like `runControllerCommand`, on an open session. */
export async function executeOrPreview(
  controller: ControllerSession,
  flags: ControllerFlags,
  command: ControllerCommand,
): Promise<void> {
  if (flags.dryRun === true) {
    await printDryRun(flags, await controller.previewCommand(command, flags));
    return;
  }
  const { epoch, text, json } = await controller.execute(command, flags);
  const found: unknown = json === undefined ? undefined : JSON.parse(json);
  await print(flags, { epoch, text, found }, () => [`epoch ${epoch}: ${sanitize(text)}\n`]);
}

/** Returns user@host. */
export function author(): string {
  return `${userName()}@${hostname()}`.slice(0, MAX_COMMAND_NAME_LENGTH);
}

export function userName(): string {
  try {
    return userInfo().username;
  } catch {
    return `uid${process.getuid?.() ?? ""}`; // No passwd entry, which is common in containers.
  }
}
