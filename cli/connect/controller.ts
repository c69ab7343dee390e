/** Runs management operations in the command's own process, as the holder of its key file. */

import { hostname, userInfo } from "node:os";
import { changeMap, OSD_TIMEOUT_MS } from "../../admin/cluster/cluster.ts";
import {
  type OperationCaller,
  OperationContext,
  openOsds,
  type Session,
} from "../../admin/core/context.ts";
import { type Operation, previewOperation, runOperation } from "../../admin/core/operation.ts";
import type { Fields, Shape } from "../../admin/view/json-schema.ts";
import type { ClusterClient } from "../../client/cluster-client.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { sanitize } from "../../cluster/base/format.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import {
  errorWithHint,
  isOperationError,
  OperationError,
  usageError,
} from "../../cluster/base/operation-error.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import {
  type Command as ControllerCommand,
  MAX_COMMAND_NAME_LENGTH,
  MAX_PREVIEWED_COMMANDS,
} from "../../cluster/message/command.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { parseDuration } from "../args/parsers.ts";
import {
  type ConfirmFlags,
  type FlagsOf,
  optionGroup,
  requireConfirmation,
} from "../args/subcommand.ts";
import { type DryRunReport, printDryRun } from "../output/impact.ts";
import { printLine } from "../output/output.ts";
import { DelayedProgress } from "../output/progress.ts";
import { addQueryOptions, type ClusterSession, type MapFlags, withCluster } from "./coordinator.ts";

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

export type ControllerFlags = FlagsOf<typeof addForceOptions> & ConfirmFlags;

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

export const addOsdOptions = optionGroup((command) =>
  addQueryOptions(command).option(
    "--timeout <duration>",
    "how long to wait for an OSD (default: 30s)",
    parseDuration,
  ),
);

export type CommandContext<S = ClusterSession> = OperationContext<
  S & Session,
  OperationCaller & { readonly progress: DelayedProgress }
>;

/** Connects to the cluster. The controller and the OSDs are contacted only if `body` needs them. */
export function withContext<T>(
  flags: ControllerFlags,
  body: (context: CommandContext) => Promise<T>,
): Promise<T> {
  return withCluster(flags, (cluster) => withContextOn(cluster, flags, body));
}

/** Runs `body` on an open coordinator session, and then closes the connections that it opened. */
export async function withContextOn<
  S extends Pick<Session, "coordinator" | "client" | "keyring">,
  T,
>(
  cluster: S,
  flags: ControllerFlags,
  body: (context: CommandContext<S>) => Promise<T>,
): Promise<T> {
  let fail: (error: unknown) => void = () => {};
  const failed = new Promise<never>((_, reject) => {
    fail = reject;
  });
  const closers: (() => Promise<void>)[] = [];
  const onClose: Session["onClose"] = (close) => closers.push(close);
  const progress = new DelayedProgress();
  const note = (message: string) => progress.printLine(`kelp: ${message}`);
  const log = { ...SILENT_LOG, error: note, warn: note, info: note };
  const label = `kelp on ${hostname()} (pid ${process.pid})`;
  const machine = REAL_MACHINE;
  const session = { ...cluster, machine, label, log, timeoutMs: flags.timeout, fail, onClose };
  const { role = "admin", name = userName() } = cluster.keyring.credential?.principal ?? {};
  const author = `${name}@${hostname()}`.slice(0, MAX_COMMAND_NAME_LENGTH);
  const confirm = (consequence: string, detail?: string) =>
    requireConfirmation(flags, consequence, detail);
  const context = new OperationContext(session, { role, author, progress, confirm });
  try {
    return await Promise.race([body(context), failed]);
  } catch (error) {
    if (!isClusterError(error, "TIMEOUT")) throw error;
    const hint = "Run kelp health --detail to diagnose the cluster.";
    throw errorWithHint("TIMEOUT", error.message, hint, error);
  } finally {
    progress.clear();
    await Promise.all(closers.map((close) => close()));
  }
}

/** While `body` runs, Ctrl-C only aborts `signal`. A second Ctrl-C ends the process. */
export async function withInterrupt<T>(
  flags: ControllerFlags,
  body: (context: CommandContext, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  return await withContext(flags, async ({ session, caller }) => {
    const controller = new AbortController();
    const stopListening = (): void => {
      for (const name of SIGNALS) process.off(name, interrupt);
    };
    const interrupt = (): void => {
      stopListening();
      caller.progress.printLine("Stopping; press Ctrl-C again to quit immediately.");
      controller.abort(new OperationError("INTERRUPTED", "interrupted"));
    };
    for (const name of SIGNALS) process.on(name, interrupt);
    try {
      const { signal } = controller;
      return await body(new OperationContext(session, { ...caller, signal }), signal);
    } finally {
      stopListening();
    }
  });
}

/** Connects to the cluster and runs one operation. */
export function perform<F extends Fields, Output, Io extends unknown[]>(
  flags: ControllerFlags,
  operation: Operation<F, Output, unknown, Io>,
  input: NoInfer<Shape<F>>,
  ...io: NoInfer<Io>
): Promise<Output> {
  return withContext(flags, (context) => runOperation(context, operation, input, ...io));
}

export function performDryRun<F extends Fields, Output, Preview>(
  flags: ControllerFlags,
  operation: Operation<F, Output, Preview>,
  input: NoInfer<Shape<F>>,
): Promise<Preview> {
  return withContext(flags, (context) => previewOperation(context, operation, input));
}

/** Runs one controller command, or previews it with --dry-run, and prints the result. */
export async function runControllerCommand(
  flags: ControllerFlags,
  command: ControllerCommand,
): Promise<void> {
  await withContext(flags, (context) => executeOrPreview(context, flags, command));
}

/** Like `runControllerCommand`, on an open session. */
export async function executeOrPreview(
  context: CommandContext,
  flags: ControllerFlags,
  command: ControllerCommand,
): Promise<void> {
  if (flags.dryRun === true) {
    await printDryRun(flags, await previewCommand(context, command, flags));
    return;
  }
  const result = await runOperation(context, changeMap, { command, force: flags.force });
  await printMapChange(flags, result);
}

/** Previews several commands together, so that an invalid one is refused before any of them runs. */
export async function runControllerCommands(
  context: CommandContext,
  flags: ControllerFlags,
  commands: readonly ControllerCommand[],
): Promise<void> {
  if (commands.length > MAX_PREVIEWED_COMMANDS) {
    const problem = `cannot check ${commands.length} changes together`;
    throw usageError(`${problem}; make at most ${MAX_PREVIEWED_COMMANDS} per command`);
  }
  if (commands.length > 1) {
    const impact = await context.preview({ commands, force: flags.force });
    if (flags.dryRun === true) return await printDryRun(flags, impact);
  }
  for (const command of commands) await executeOrPreview(context, flags, command);
}

/** If the command needs confirmation, the warning is reported instead of thrown. */
async function previewCommand(
  context: OperationContext,
  command: ControllerCommand,
  { force }: ControllerFlags,
): Promise<DryRunReport> {
  try {
    return await previewOperation(context, changeMap, { command, force });
  } catch (error) {
    if (!isOperationError(error, "UNCONFIRMED") || !("confirm" in command)) throw error;
    const confirmed = { command: { ...command, confirm: true }, force };
    return {
      ...(await previewOperation(context, changeMap, confirmed)),
      confirmation: error.message,
    };
  }
}

export async function printMapChange(
  flags: MapFlags,
  { epoch, text, json }: { epoch: number; text: string; json?: string | undefined },
): Promise<void> {
  const found: unknown = json === undefined ? undefined : JSON.parse(json);
  await printLine(flags, { epoch, text, found }, `epoch ${epoch}: ${sanitize(text)}`);
}

function userName(): string {
  try {
    return userInfo().username;
  } catch {
    return `uid${process.getuid?.() ?? ""}`; // No passwd entry, which is common in containers.
  }
}

/** Gives direct access to the OSDs. `map` is the map at the start of the command. */
export function withOsds<T>(
  flags: ControllerFlags,
  body: (access: OsdAccess) => Promise<T>,
): Promise<T> {
  return withContext(flags, async (context) => {
    const { client: zookeeper, timeoutMs = OSD_TIMEOUT_MS } = context.session;
    return await body({
      zookeeper,
      timeoutMs,
      map: await context.map(),
      client: await openOsds(context),
    });
  });
}

interface OsdAccess {
  readonly zookeeper: Session["client"];
  readonly client: ClusterClient;
  readonly map: OsdMap;
  readonly timeoutMs: number;
}
