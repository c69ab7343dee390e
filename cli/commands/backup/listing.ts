/** The input and output that the `kelp backup` commands share. */
import { type KeptBackup, STATE } from "../../../admin/repository/series.ts";
import { seriesToTarget } from "../../../admin/view/protection.ts";
import { formatBytes, formatTime, sanitize } from "../../../cluster/base/format.ts";
import { OperationError, usageError } from "../../../cluster/base/operation-error.ts";
import { readInput, readSecret } from "../../args/map-file.ts";
import { numberColumn, type TableOptions, tabulate, textColumn } from "../../output/table.ts";

export const COLUMNS = [
  textColumn<{ name: string }>("NAME", ({ name }) =>
    name === STATE ? "cluster state" : seriesToTarget(name),
  ),
  numberColumn<{ id: number }>("ID", ({ id }) => id),
  numberColumn<{ size: number }>("SIZE", ({ size }) => formatBytes(size)),
];
const TAKEN = textColumn<KeptBackup>("TAKEN (UTC)", ({ createdMs, kind, doubt }) => {
  const mark = kind === "partial" ? kind : doubt;
  return formatTime(createdMs) + (mark ? ` (${mark})` : "");
});
const DOUBTS = {
  unverified: "from an older build; may be wrong if the cluster had been restored from an image",
  suspect: "may mix data from before and after the cluster was restored from an image",
};

export type NamedBackup = KeptBackup & { name: string };

export function formatBackups(backups: readonly NamedBackup[], options: TableOptions) {
  const doubts = new Set(backups.flatMap(({ doubt }) => doubt ?? []));
  const legend = [...doubts].map((doubt) => `${doubt}: ${DOUBTS[doubt]}\n`);
  return [...tabulate(backups, options, [...COLUMNS, TAKEN]), ...legend];
}

export function readKey(file: string): string {
  // The error for a missing file would print the key.
  if (/kelp-backup-[\da-f]{64}/i.test(file))
    throw usageError("--backup-key takes a file with the key, or - to read it from standard input");
  return file === "-" ? readSecret(file, "Backup key") : readInput(file).toString();
}

export function failOnProblems({ problems }: { readonly problems: readonly string[] }): void {
  if (problems.length > 0)
    throw new OperationError("FAILED", problems.map((each) => sanitize(each)).join("\n  "));
}
