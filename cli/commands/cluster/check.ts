/** `kelp check`: lists damaged data, and salvages what survived. */
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import type { CheckSummary } from "../../../admin/check/check.ts";
import { acceptLosses, refillLosses } from "../../../admin/check/losses.ts";
import { checkData, repairData } from "../../../admin/check/operations.ts";
import type { OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { readPlan } from "../../../admin/repository/plan.ts";
import { formatSubject } from "../../../client/damage.ts";
import {
  formatCount,
  formatQuantity,
  formatTime,
  sanitize,
  truncate,
} from "../../../cluster/base/format.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import type { Loss } from "../../../cluster/coordination/loss-list.ts";
import { formatPgId } from "../../../cluster/map/pg-id.ts";
import { parsePg } from "../../args/parsers.ts";
import {
  addConfirmOption,
  type FlagsOf,
  requireConfirmation,
  subcommand,
} from "../../args/subcommand.ts";
import { withInterrupt } from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { createJsonPrinter, createTextPrinter, formatLoss } from "../../output/findings.ts";

const CONTROLLER_TIMEOUT_MS = 60_000;
const MAX_ACTIVITY_LENGTH = 56;

const HELP = `
Checks that every object that a bucket, volume or file system needs exists. It
does not read object data, but includes the corruption that deep scrubs found.
Exits with 1 if data is damaged, is recorded as lost or could not be checked.`;

type CheckFlags = FlagsOf<typeof declareCheck>;

export function registerCheck(program: Command): void {
  declareCheck(program).action(async (fileSystem, flags) => {
    const { pg, repair, refill, acceptLoss, from } = flags;
    // Without a name, --accept-loss gives up every loss, so the advice must keep the name.
    if (fileSystem !== undefined && acceptLoss !== undefined)
      throw usageError(`put the name after the option: kelp check --accept-loss fs:${fileSystem}`);
    if (fileSystem !== undefined && (pg ?? repair ?? refill ?? from) !== undefined)
      throw usageError("--repair, --pg, --refill and --from cannot be limited to one file system");
    if ((refill ?? acceptLoss) !== undefined) return await resolveLosses(flags);
    if (flags.yes && !repair)
      throw usageError("--yes requires --repair, --refill or --accept-loss");
    await runCheck(flags, fileSystem);
  });
}

function declareCheck(program: Command) {
  const refill = new Option("--refill [name]", "list losses, and add lost keys from their copies");
  const accept = new Option("--accept-loss [name]", "give up all lost data, or e.g. s3://photos");
  return addConfirmOption(
    addQueryOptions(
      subcommand(program, "check", "list damaged keys, volumes and files, and repair them"),
    ),
  )
    .argument("[target]", "fs:NAME to check only that file system", parseFileSystem)
    .option("--pg <pg>", "list the data that depends on this PG, e.g. 1.2f", parsePg)
    .addOption(
      new Option("--repair", "salvage what survived; only a preview unless confirmed").conflicts(
        "pg",
      ),
    )
    .addOption(refill.conflicts(["pg", "repair"]))
    .addOption(accept.conflicts(["pg", "repair", "refill", "from"]))
    .option("--from <remote>", "REMOTE[/BUCKET] with another copy of the damaged objects")
    .addHelpText("after", HELP);
}

function parseFileSystem(text: string): string {
  const name = /^fs:(.+)$/.exec(text)?.[1];
  if (name !== undefined) return name;
  throw new InvalidArgumentError("Expected fs:NAME. Buckets and volumes are checked all together.");
}

/** Prints the findings. Throws unless everything was checked and is intact. */
async function runCheck(flags: CheckFlags, fileSystem?: string): Promise<void> {
  await withInterrupt({ ...flags, timeout: CONTROLLER_TIMEOUT_MS }, async (context, signal) => {
    const { progress } = context.caller;
    const write = (text: string): void => {
      progress.clear();
      process.stdout.write(text);
    };
    const printer = flags.json
      ? createJsonPrinter(write)
      : createTextPrinter(write, process.stdout.columns || 80, await mayHaveBackups(context));
    const onProgress = (activity: string, count: number): void =>
      progress.showAmount(
        truncate(sanitize(activity), MAX_ACTIVITY_LENGTH),
        count > 0 ? `(${formatCount(count)} items)` : "",
      );
    const { pg, from } = flags;
    const onResume = (startedMs: number): void =>
      progress.printLine(`Resuming the check that started at ${formatTime(startedMs)} UTC.`);
    const reporter = { onProgress, onResume, signal, report: printer.print };
    const repair =
      flags.yes &&
      (await runOperation(
        context,
        repairData,
        { from },
        { ...reporter, onPlanned: (finding) => printer.print({ ...finding, state: "planned" }) },
      ));
    const summary =
      repair ?? (await runOperation(context, checkData, { pg, fileSystem, from }, reporter));
    const notes = repair?.repaired.map((subject) => `Repaired ${formatSubject(subject)}.`) ?? [];
    if (pg)
      notes.push(
        `Listed ${formatQuantity(summary.dependent, "dependent item")} of PG ${formatPgId(pg)}.`,
      );
    printer.end(summary, [...notes, ...formatSummary(summary)]);
    throwUnlessIntact(flags, summary);
    throwIfLost(summary.losses);
  });
}

async function resolveLosses(flags: CheckFlags): Promise<void> {
  const { json, refill, from, acceptLoss } = flags;
  const target = [refill, acceptLoss].find((each) => typeof each === "string");
  const losses = await withInterrupt(
    { ...flags, timeout: CONTROLLER_TIMEOUT_MS },
    async (context) => {
      const hasBackups = await mayHaveBackups(context);
      const show = (all: readonly Loss[]): void => {
        for (const loss of json ? [] : all)
          process.stdout.write(`${formatLoss(loss, hasBackups).join("\n")}\n`);
      };
      return refill !== undefined
        ? await runOperation(context, refillLosses, { target, from }, show)
        : await runOperation(context, acceptLosses, { target }, show);
    },
  );
  const left = `${formatQuantity(losses.length, "loss record")} left.`;
  process.stdout.write(`${json ? JSON.stringify({ losses }) : left}\n`);
  if (refill) throwIfLost(losses);
}

/** A plan that is damaged, or hidden from this credential, does not rule out backups. */
function mayHaveBackups({ session }: OperationContext): Promise<boolean> {
  return readPlan(session.client).then(Boolean, () => true);
}

function throwIfLost(losses: readonly Loss[] = []): void {
  if (losses.length === 0) return;
  const hint = "Restore it, or give it up with kelp check --accept-loss.";
  throw errorWithHint("FAILED", "some data is recorded as lost", hint);
}

function* formatSummary({
  damaged,
  degraded,
  isComplete,
  lostPgs,
  losses,
}: CheckSummary): Generator<string> {
  if (damaged === 0 && isComplete && losses?.length === 0) yield "No damage found.";
  if (losses === undefined) yield "This credential cannot list earlier losses.";
  if (degraded > 0)
    yield `Fragments are missing from ${formatQuantity(degraded, "readable object")}. Recovery rebuilds them once enough OSDs are up; if kelp health shows no problem, run a deep scrub.`;
  if (lostPgs.length === 0) return;
  yield `${formatQuantity(lostPgs.length, "PG")} had been declared lost. A check cannot detect every object that reverted to an older version, or losses in the pools of other applications.`;
}

function throwUnlessIntact(
  flags: CheckFlags,
  { damaged, repairable, isComplete }: CheckSummary,
): void {
  if (flags.repair && repairable > 0) {
    requireConfirmation(
      flags,
      "the repairs above cannot be undone, and interrupt the clients of the damaged volumes and file systems",
    );
  }
  const found = `found ${formatQuantity(damaged, "damaged item")}`;
  if (!isComplete) {
    const hint = "Run kelp health --detail, and check again once all PGs are active.";
    throw errorWithHint("FAILED", `the check is incomplete; it ${found}`, hint);
  }
  if (damaged === 0) return;
  const hint =
    repairable > 0
      ? "Run kelp check --repair to salvage what survived."
      : "Restore or delete them, then run kelp check again. If a remote has the objects, use --repair --from.";
  throw errorWithHint("FAILED", found, hint);
}
