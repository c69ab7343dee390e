/** Runs `kelp test` in one of its three modes: serving, one run of a command, and exploration. */
import { once } from "node:events";
import { S3_PORT } from "../../../agent/layout/daemons.ts";
import { type Presets, parseBucket, takePresets } from "../../../agent/local/presets.ts";
import {
  buildEnvironment,
  type ChildOptions,
  type Exit,
  listAwsVariables,
  runAttached,
  runCaptured,
  STOP_SIGNALS,
  statusOfSignal,
} from "../../../agent/testing/child.ts";
import type { Cluster, ClusterOptions } from "../../../agent/testing/cluster-types.ts";
import { ControlInterface } from "../../../agent/testing/control.ts";
import { explore, judge, type Run } from "../../../agent/testing/explore/explore.ts";
import type { Trial } from "../../../agent/testing/explore/trials.ts";
import { checkFault } from "../../../agent/testing/faults.ts";
import { wrapListener } from "../../../agent/testing/front.ts";
import { RequestLog } from "../../../agent/testing/request-log.ts";
import { openTestCluster, type TestCluster } from "../../../agent/testing/test-cluster.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import { formatQuantity, shellQuote } from "../../../cluster/base/format.ts";
import { OperationError, usageError } from "../../../cluster/base/operation-error.ts";
import { EXIT_CODE } from "../../args/errors.ts";
import { writeOut } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";
import { wrapHanging } from "../../output/text.ts";
import type { Flags } from "./flags.ts";
import {
  formatExits,
  formatFailure,
  formatFault,
  formatFinding,
  formatSummary,
  formatTrial,
  hasProblems,
} from "./report.ts";

const DEFAULT_BUDGET_MS = 5 * 60_000;
/** A run with a fault may take this many times as long as the recorded run, plus the margin. */
const TIMEOUT_FACTOR = 5;
const TIMEOUT_MARGIN_MS = 30_000;
/** The longest delay of a timer. The recorded run has no other limit. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;
/** The log of a run holds twice as many, so that retries cannot push the fault out of it. */
const MAX_EXPLORED_REQUESTS = 50_000;

interface Session extends TestCluster, ChildOptions {
  readonly command: readonly string[];
  readonly flags: Flags;
  readonly control: ControlInterface;
}

type Launch = (command: readonly string[], options: ChildOptions) => Promise<Exit>;

/** Resolves with the exit status. */
export async function runTest(command: readonly string[], flags: Flags): Promise<number> {
  checkFlags(command, flags);
  const faults = (flags.fault ?? []).map(parseFault);
  const presets = takePresets({ ...process.env });
  const buckets = (flags.bucket ?? []).map((text) => parseBucket(text, "--bucket"));
  const options = toClusterOptions(flags, presets, command.length === 0 ? S3_PORT : 0);
  const stopping = new AbortController();
  const { signal } = stopping;
  for (const name of STOP_SIGNALS) process.on(name, () => stopping.abort(name));

  const control = new ControlInterface();
  const target = await openTestCluster(options, {
    host: flags.listen,
    buckets: [...buckets, ...presets.buckets],
    onServer: (server) => wrapListener(server, (next) => control.wrap(next)),
  });
  control.attach(target);
  await using cluster = target.cluster;
  const env = buildEnvironment(process.env, toConnection(cluster));
  const session = { ...target, command, flags, control, env, signal };
  try {
    if (command.length === 0) return await serve(session, faults);
    return await (flags.explore ? exploreCommand(session) : runCommand(session, faults));
  } catch (error) {
    if (error === signal.reason) return statusOfSignal(signal.reason);
    throw error;
  }
}

function checkFlags(command: readonly string[], flags: Flags): void {
  const needsCommand = (["explore", "check", "reset"] as const).find((name) => name in flags);
  if (command.length === 0 && needsCommand !== undefined)
    throw usageError(`--${needsCommand} needs a command; add it after --`);
  if (command[0] === "") throw usageError("the command's name is empty");
  if (flags.explore && flags.fault)
    throw usageError("--explore chooses its own faults; omit --fault");
  if (!flags.explore && flags.budget !== undefined) throw usageError("--budget needs --explore");
}

function parseFault(text: string): Trial {
  const [, type, operation, ordinal = "1"] = /^([\w-]+):(\w+)(?::(\d+))?$/.exec(text) ?? [];
  if (operation === undefined)
    throw usageError(`invalid --fault "${text}"; use a form such as drop-response:PutObject:1`);
  const trial = { type, operation, ordinal: Number(ordinal) } as Trial;
  try {
    checkFault(trial);
  } catch (error) {
    throw usageError(`invalid --fault "${text}": ${messageOf(error)}`);
  }
  return trial;
}

function toClusterOptions(flags: Flags, { key }: Presets, defaultPort: number): ClusterOptions {
  const { port = defaultPort, fixtures, region, behavior } = flags;
  return {
    osds: 1,
    port,
    ...(fixtures !== undefined && { fixtures }),
    ...(region !== undefined && { region }),
    ...(behavior !== undefined && { behavior }),
    ...(key && { accessKey: key.accessKey, secretKey: key.secretKey.reveal() }),
  };
}

/** Clients cannot connect to a wildcard address on every system. */
function toConnection(cluster: Cluster) {
  const endpoint = cluster.endpoint.replace(/\/\/(?:0\.0\.0\.0|\[::\]):/, "//127.0.0.1:");
  return { ...cluster, endpoint };
}

async function serve({ cluster, signal }: Session, faults: readonly Trial[]): Promise<number> {
  for (const fault of faults) cluster.injectFault(fault);
  const variables = Object.entries(listAwsVariables(toConnection(cluster)));
  await writeOut(
    process.stdout,
    variables.map(([name, text]) => `export ${name}=${shellQuote(text)}\n`),
  );
  notify(`serving S3 from memory at ${cluster.endpoint}; Ctrl-C stops it and discards the data`);
  if (!signal.aborted) await once(signal, "abort");
  return EXIT_CODE.ok;
}

async function runCommand(session: Session, faults: readonly Trial[]): Promise<number> {
  const run = await runOnce(session, faults, runAttached);
  for (const fault of faults) process.stderr.write(formatFault(run, fault));
  if (faults.length > 0) process.stderr.write(`\n${formatExits(run)}`);
  return run.command.status || (run.check?.status ?? 0);
}

/** The check runs without faults, after every late write has been executed. */
async function runOnce(session: Session, faults: readonly Trial[], launch: Launch): Promise<Run> {
  const { cluster, front, flags, env, signal } = session;
  if (flags.reset !== undefined) {
    const exit = await launch(["sh", "-c", flags.reset], session);
    if (exit.status !== 0) throw failure(formatFailure("--reset", exit));
  }
  const log = new RequestLog(2 * MAX_EXPLORED_REQUESTS);
  front.logs.add(log);
  const injected = faults.map((fault) => cluster.injectFault(fault));
  const command = await launch(session.command, session);
  front.logs.delete(log);
  await Promise.all(injected.map((fault) => fault.remove()));
  await session.control.removeFaults();
  const requests = log.list();
  if (flags.check === undefined) return { command, check: undefined, requests };
  const checkEnv = { ...env, KELP_COMMAND_STATUS: `${command.status}` };
  const check = await launch(["sh", "-c", flags.check], { env: checkEnv, signal });
  return { command, check, requests };
}

async function exploreCommand(session: Session): Promise<number> {
  const { flags, command, control } = session;
  const limitedTo =
    (timeoutMs: number): Launch =>
    (argv, options) =>
      runCaptured(argv, options, Math.min(timeoutMs, MAX_TIMEOUT_MS));
  notify("recording a run without faults");
  const startMs = performance.now();
  const recorded = await runOnce(session, [], limitedTo(Infinity));
  checkRecorded(recorded);
  const launch = limitedTo(TIMEOUT_FACTOR * (performance.now() - startMs) + TIMEOUT_MARGIN_MS);
  notify(`recorded ${formatQuantity(recorded.requests.length, "request")}`);

  const deadlineMs = performance.now() + (flags.budget ?? DEFAULT_BUDGET_MS);
  const progress = new Progress("Exploring", process.stderr);
  const exploration = await explore(
    {
      async run(trial) {
        await control.reset();
        return await runOnce(session, trial === undefined ? [] : [trial], launch);
      },
      hasTime: () => performance.now() < deadlineMs,
      onTrial: (trial, done, total) => progress.show({ done, total, label: formatTrial(trial) }),
      onFinding(finding) {
        progress.clear();
        process.stdout.write(formatFinding(finding, { flags, command }));
      },
    },
    recorded,
  ).finally(() => progress.clear());
  const hasCheck = flags.check !== undefined;
  await writeOut(process.stdout, [formatSummary(exploration, hasCheck)]);
  return hasProblems(exploration, hasCheck) ? EXIT_CODE.failure : EXIT_CODE.ok;
}

function checkRecorded(run: Run): void {
  if (judge(run) !== "passed") {
    const problem = "nothing to explore, because the run without faults does not pass";
    throw failure(`${problem}\n${formatExits(run)}`);
  }
  if (run.requests.length > MAX_EXPLORED_REQUESTS)
    throw failure(
      `the command sent over ${MAX_EXPLORED_REQUESTS} requests; explore a smaller test`,
    );
  if (run.requests.length > 0) return;
  throw failure(
    "the command sent no request to the test cluster, so it may be using another server\n" +
      "  Make it take its endpoint from AWS_ENDPOINT_URL.",
  );
}

function failure(message: string): OperationError {
  return new OperationError("FAILED", message.trimEnd());
}

function notify(text: string): void {
  process.stderr.write(`${wrapHanging(`kelp: ${text}`, process.stderr.columns || 80)}\n`);
}
