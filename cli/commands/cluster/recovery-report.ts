/** Formats the report of `kelp cluster recover`: the recovered state and the possible losses. */
import type { RecoveryReport } from "../../../admin/backup/recover.ts";
import type { SkippedSnapshot } from "../../../admin/backup/select-snapshot.ts";
import { formatQuantity, formatTime } from "../../../cluster/base/format.ts";
import { formatFields } from "../../output/table.ts";
import { wrapHanging } from "../../output/text.ts";
import { formatZxid } from "../monitor/backup.ts";

const COLUMNS = 80;

export function formatRecovery(
  report: RecoveryReport & { readonly skipped: readonly SkippedSnapshot[] },
  nextSteps: readonly string[],
): string[] {
  const { snapshot, osds, missing, foundEpoch, epoch } = report;
  const users = formatQuantity(report.userCount, "user");
  const fields = formatFields([
    ["cluster", report.cluster],
    ["OSDs", `${osds.length} read, ${missing.length} missing`],
    ["map", `recovered up to epoch ${foundEpoch}; resumes at epoch ${epoch}`],
    ["snapshot", snapshot ? `${formatTime(snapshot.createdMs)} UTC, with ${users}` : "none"],
    ["zxid", `resumes above ${formatZxid(report.zxid)}`],
  ]);
  const losses = [
    ...describeTreeLosses(report),
    ...report.skipped.map(describeSkipped),
    `Map changes after epoch ${foundEpoch}, if there were any that no OSD stored.`,
    ...describeRisks(report),
  ];
  const lines = ["", "What may have been lost:", ...losses.map((loss) => `- ${loss}`), ""];
  const wrapped = lines.map((line) => wrapHanging(line, COLUMNS));
  const advice = ["Never start the old monitors again.", ...nextSteps];
  return [...fields, ...[...wrapped, ...advice].map((line) => `${line}\n`)];
}

function describeTreeLosses(report: RecoveryReport): string[] {
  const { snapshot, droppedSessions, droppedEphemerals } = report;
  if (snapshot === undefined) {
    return ["All users, settings, health mutes and log events, and other applications' znodes."];
  }
  const since = `${formatTime(snapshot.createdMs)} UTC (zxid ${formatZxid(snapshot.zxid)})`;
  const sessions = formatQuantity(droppedSessions, "session");
  return [
    `Changes to users, settings, health mutes, the log and other applications' znodes after ${since}.`,
    "Revocations since then: deleted keys, deleted or suspended users and revoked credentials " +
      "work again. Review kelp user ls --detail and kelp auth ls before you let clients in.",
    `All client sessions and dashboard sign-ins. The snapshot had ${sessions} and ` +
      `${formatQuantity(droppedEphemerals, "ephemeral znode")}.`,
  ];
}

export function describeSkipped({ createdMs, reason }: SkippedSnapshot): string {
  return `The snapshot of ${formatTime(createdMs)} UTC was skipped: ${reason}.`;
}

/** The risks to object data, which the operator must accept with --force. */
export function describeRisks({ missing, stranded }: RecoveryReport): string[] {
  const risks = stranded.map(
    ({ osd, epoch }) =>
      `The map history after epoch ${epoch} is incomplete, so osd.${osd} will discard its ` +
      "replicas when it starts.",
  );
  if (missing.length === 0) return risks;
  const names = missing.map((osd) => `osd.${osd}`).join(", ");
  const risk =
    `Missing OSDs: ${names}. They may hold a newer map or snapshot, or the only replicas of ` +
    "recent writes. An OSD with a newer map cannot rejoin.";
  return [risk, ...risks];
}
