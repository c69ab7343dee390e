/** `kelp bucket replicate`, `failover` and `failback`. */
import type { Command } from "@commander-js/extra-typings";
import {
  failBack,
  failOver,
  getReplication,
  startReplication,
  stopReplication,
  verifyReplication,
} from "../../../admin/s3/replication.ts";
import type { ReplicationView } from "../../../admin/view/replication-schemas.ts";
import {
  formatBytes,
  formatDuration,
  formatQuantity,
  sanitize,
} from "../../../cluster/base/format.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import { addOsdOptions, perform } from "../../connect/controller.ts";
import { print, printLine } from "../../output/output.ts";
import { formatFields, listField, type TableOptions } from "../../output/table.ts";
import { wrapText } from "../../output/text.ts";
import { stripScheme } from "../s3/s3-url.ts";

type VerifyCounts = Awaited<ReturnType<typeof verifyReplication.run>>;

const ROLES = {
  none: "not replicated",
  source: "source; accepts writes",
  replica: "replica; read-only until kelp bucket failover",
  retiring: "failing back; read-only until kelp bucket failback has finished",
};

export function registerReplication(group: Command): void {
  const addCommand = (name: string, summary: string) =>
    addOsdOptions(subcommand(group, name, summary)).argument(
      "<bucket>",
      "bucket name, or TENANT:NAME",
      stripScheme,
    );
  addCommand("replicate", "keep a copy of a bucket on a remote")
    .argument("[target]", "REMOTE/BUCKET; omit it to show the status")
    .option("--prefix <text>", "copy only the keys that start with this")
    .option("--no-delete-markers", "keep deleted objects visible in the copy")
    .option("--verify", "compare both sides, and copy what differs again")
    .option("--stop", "stop replicating, and keep the copy")
    .action(async (bucket, target, flags) => {
      const { prefix, deleteMarkers: copiesDeleteMarkers, stop, verify } = flags;
      if ([target, stop, verify].filter((given) => given !== undefined).length > 1)
        throw usageError("specify only one of a target, --verify and --stop");
      if (target === undefined && (prefix !== undefined || !copiesDeleteMarkers))
        throw usageError("--prefix and --no-delete-markers need a target");
      if (verify) {
        const counts = await perform(flags, verifyReplication, { bucket });
        await print(flags, counts, formatCounts);
        if (counts.missing + counts.different + counts.failed === 0) return;
        const hint = `Follow the retries with kelp bucket replicate ${bucket}.`;
        throw errorWithHint("FAILED", `the copy of bucket ${bucket} is incomplete`, hint);
      }
      const view = await (target === undefined
        ? perform(flags, stop ? stopReplication : getReplication, { bucket })
        : perform(flags, startReplication, { bucket, target, prefix, copiesDeleteMarkers }));
      await print(flags, view, formatReplication);
    });
  addCommand("failover", "make a replica writable, without its source").action(
    async (bucket, flags) =>
      print(flags, await perform(flags, failOver, { bucket }), formatReplication),
  );
  addConfirmOption(addCommand("failback", "move a bucket's writes to another Kelp cluster"))
    .argument("<target>", "REMOTE/BUCKET: the old source, or a new bucket")
    .action(async (bucket, target, flags) => {
      const view = await perform(flags, failBack, { bucket, target });
      const next = "Point clients there, and run kelp bucket replicate there to keep this copy.";
      await printLine(
        flags,
        view,
        `${target} now accepts writes, and this bucket is read-only.\n${next}`,
      );
    });
}

function formatReplication(view: ReplicationView, options: TableOptions): string[] {
  const { target, pendingVersions, pendingBytes, failedVersions, lagMs, problem } = view;
  const backlog =
    pendingVersions === 0
      ? "none"
      : `${formatBytes(pendingBytes)} in ${formatQuantity(pendingVersions, "version")}`;
  const failures = view.failures.map(({ key, error }) => `${key}: ${error}`);
  const fields = {
    bucket: [view.bucket],
    role: [ROLES[view.role]],
    ...(target && {
      target: [target],
      copies: view.rules,
      pending: [view.isCounting ? "counting the existing versions" : backlog],
    }),
    ...(lagMs && { lag: [formatDuration(lagMs)] }),
    ...(problem && { problem: problem.split("\n") }),
    ...(failedVersions && { failed: [formatQuantity(failedVersions, "version"), ...failures] }),
  };
  const rows = Object.entries(fields).flatMap(([name, lines]) =>
    listField(
      name,
      lines.flatMap((line) => wrapText(sanitize(line.trim()), 70)),
    ),
  );
  return formatFields(rows, options);
}

function formatCounts(counts: VerifyCounts, options: TableOptions): string[] {
  const describe = (count: number, note: string) =>
    count === 0 ? "none" : `${formatQuantity(count, "version")}${note}`;
  const truncated = `the oldest versions of ${formatQuantity(counts.truncatedKeys, "key")}`;
  return formatFields(
    [
      ["compared", describe(counts.checked, "")],
      ["missing", describe(counts.missing, "; queued again")],
      ["different", describe(counts.different, "; queued again")],
      ["other current version", formatQuantity(counts.divergedKeys, "key")],
      ["pending", describe(counts.pending, "; not compared")],
      ["failed", describe(counts.failed, "; queued again")],
      ["only in copy", describe(counts.extra, "; kept")],
      ...(counts.truncatedKeys > 0 ? listField("skipped", [truncated]) : []),
    ],
    options,
  );
}
