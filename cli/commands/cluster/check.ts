/** `kelp check`: lists damaged data, and salvages what survived. */
import { hostname } from "node:os";
import { type Command, Option } from "@commander-js/extra-typings";
import {
  type CheckAccess,
  type CheckOptions,
  type CheckSummary,
  checkCluster,
} from "../../../admin/check/check.ts";
import { CheckConnection } from "../../../admin/check/checkers.ts";
import { repairCluster } from "../../../admin/check/repair.ts";
import { formatSubject, type Subject } from "../../../client/damage.ts";
import { formatCount, sanitize, truncate } from "../../../cluster/base/format.ts";
import {
  errorWithHint,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { plural } from "../../../cluster/base/plural.ts";
import { withControllerClient } from "../../../cluster/coordination/client-messenger.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { APPLICATION_BY_ROLE } from "../../../cluster/map/pool-info.ts";
import { parsePg } from "../../args/parsers.ts";
import {
  addConfirmOption,
  type ConfirmFlags,
  requireConfirmation,
  subcommand,
} from "../../args/subcommand.ts";
import { ControllerSession } from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { type ServiceSession, withInterrupt, withService } from "../../connect/service.ts";
import {
  createJsonPrinter,
  createTextPrinter,
  type FindingPrinter,
} from "../../output/findings.ts";
import { checkPg } from "../pg/pg-mapping.ts";

const CONTROLLER_TIMEOUT_MS = 60_000;
const MAX_ACTIVITY_LENGTH = 56;

const HELP = `
Checks that every object that a bucket, volume or file system needs exists. It
does not read object data, but includes the corruption that deep scrubs found.
Exits with 1 if data is damaged or could not be checked.`;

interface CheckFlags extends MapFlags, ConfirmFlags {
  readonly pg?: PgId;
  readonly repair?: true;
}

export function registerCheck(program: Command): void {
  const check = subcommand(
    program,
    "check",
    "list damaged keys, volumes and files, and repair them",
  );
  addConfirmOption(addQueryOptions(check))
    .option("--pg <pg>", "list the data that depends on this PG, e.g. 1.2f", parsePg)
    .addOption(
      new Option("--repair", "salvage what survived; only a preview unless confirmed").conflicts(
        "pg",
      ),
    )
    .addHelpText("after", HELP)
    .action(async (flags) => {
      if (flags.yes && !flags.repair) throw usageError("--yes requires --repair");
      await withService(flags, "kelp check", CheckConnection, async (session) => {
        const { connection, cluster } = session;
        if (flags.pg !== undefined) requireServicePg(await connection.client.ready(), flags.pg);
        await runCheck(flags, session, await connection.openCheckers(cluster.keyring));
      });
    });
}

/** Prints the findings. Throws unless everything was checked and is intact. */
export async function runCheck(
  flags: CheckFlags,
  { connection, cluster, progress }: ServiceSession<Pick<CheckAccess, "client">>,
  checkers: CheckAccess["checkers"],
  subject?: Subject,
): Promise<void> {
  const write = (text: string): void => {
    progress.clear();
    process.stdout.write(text);
  };
  const printer = flags.json
    ? createJsonPrinter(write)
    : createTextPrinter(write, process.stdout.columns ?? 80);
  const onProgress = (activity: string, count: number): void =>
    progress.showAmount(
      truncate(sanitize(activity), MAX_ACTIVITY_LENGTH),
      count > 0 ? `(${formatCount(count)} items)` : "",
    );
  const options = { pg: flags.pg, subject, onProgress, report: printer.print };
  const run = flags.yes ? repairAndPrint : checkAndPrint;
  const summary = await withControllerClient(cluster, (client) => {
    const controller = new ControllerSession(cluster, client, CONTROLLER_TIMEOUT_MS);
    const access = { zookeeper: cluster.client, client: connection.client, controller, checkers };
    return withInterrupt(progress, (signal) => run(access, { ...options, signal }, printer));
  });
  throwUnlessIntact(flags, summary);
}

async function checkAndPrint(
  access: CheckAccess,
  options: CheckOptions,
  printer: FindingPrinter,
): Promise<CheckSummary> {
  const summary = await checkCluster(access, options);
  const { pg } = options;
  const dependents = pg
    ? [`Listed ${plural(summary.dependent, "dependent item")} of PG ${formatPgId(pg)}.`]
    : [];
  printer.end(summary, [...dependents, ...formatSummary(summary)]);
  return summary;
}

async function repairAndPrint(
  access: CheckAccess,
  options: CheckOptions,
  printer: FindingPrinter,
): Promise<CheckSummary> {
  const result = await repairCluster(access, {
    ...options,
    label: `${hostname()} (pid ${process.pid})`,
    onPlanned: (finding) => printer.print({ ...finding, state: "planned" }),
  });
  if (result.type === "busy") {
    throw new OperationError("REJECTED", `another repair is running on ${sanitize(result.holder)}`);
  }
  const { summary } = result;
  const repaired = summary.repaired.map((subject) => `Repaired ${formatSubject(subject)}.`);
  printer.end(summary, [...repaired, ...formatSummary(summary)]);
  return summary;
}

function* formatSummary({ damaged, isComplete, lostPgs }: CheckSummary): Generator<string> {
  if (damaged === 0 && isComplete) yield "No damage found.";
  if (lostPgs.length === 0) return;
  yield `${plural(lostPgs.length, "PG")} had been declared lost. A check cannot detect every object that reverted to an older version, or losses in the pools of other applications.`;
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
  const found = `found ${plural(damaged, "damaged item")}`;
  if (!isComplete) {
    const hint = "Run kelp health --detail, and check again once all PGs are active.";
    throw errorWithHint("FAILED", `the check is incomplete; it ${found}`, hint);
  }
  if (damaged === 0) return;
  const hint =
    repairable > 0
      ? "Run kelp check --repair to salvage what survived."
      : "Restore or delete them, then run kelp check again.";
  throw errorWithHint("FAILED", found, hint);
}

function requireServicePg(map: OsdMap, pg: PgId): void {
  checkPg(map, pg);
  const { name, application = "" } = map.poolSettings.get(pg.pool) ?? {};
  if (Object.values(APPLICATION_BY_ROLE).includes(application)) return;
  const problem = `PG ${formatPgId(pg)} is in pool ${name}, which holds no buckets, volumes or file systems`;
  throw errorWithHint("REJECTED", problem, `Run kelp object ls ${name} to list its objects.`);
}
