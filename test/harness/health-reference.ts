/** Generates docs/reference/health.md from the table of health checks. */
import { HEALTH_CODES, type HealthCode } from "../../controller/health/health-codes.ts";
import { NOTICE } from "./reference-docs.ts";

/** The guides that have further steps or warnings, with the checks that link to them. */
const GUIDES: Readonly<Record<string, readonly HealthCode[]>> = {
  "[Replace a disk](../manual/disks.md#replace-a-disk)": [
    "DISK_FAILED",
    "DISK_FAILING",
    "OSD_TOO_MANY_REPAIRS",
  ],
  "[Free space](../manual/disks.md#free-space)": ["OSD_NEARFULL", "OSD_BACKFILLFULL", "OSD_FULL"],
  "[Recover from data loss](../how-to/disaster-recovery.md#recover-from-data-loss)": [
    "PG_AVAILABILITY",
    "OBJECT_UNFOUND",
  ],
  "[List and repair the damage](../how-to/disaster-recovery.md#list-and-repair-the-damage)": [
    "DATA_DAMAGED",
    "PG_LOST",
  ],
  "[Restore or accept a loss](../how-to/disaster-recovery.md#restore-or-accept-a-loss)": [
    "DATA_LOST",
  ],
  "[Check and repair the copy](../how-to/replication.md#check-and-repair-the-copy)": [
    "REPLICATION_DELAYED",
  ],
  "[Troubleshooting](../how-to/troubleshooting.md#a-daemon-exits-with-an-error-code)": [
    "OSD_DOWN",
    "MON_DOWN",
    "SERVER_DOWN",
  ],
  "[Troubleshooting](../how-to/troubleshooting.md#many-osds-lose-their-sessions)": [
    "COORDINATOR_TROUBLE",
  ],
  "[Troubleshooting](../how-to/troubleshooting.md#missing-copies-are-not-rebuilt)": [
    "OSD_OUT_BRAKE",
    "RECOVERY_BLOCKED",
    "PG_RECOVERY_FULL",
    "PG_BACKFILL_FULL",
  ],
  "[Troubleshooting](../how-to/troubleshooting.md#a-disk-has-corrupted-data)": [
    "PG_UNVERIFIED",
    "PG_DAMAGED",
    "OSD_SCRUB_ERRORS",
  ],
  "[Troubleshooting](../how-to/troubleshooting.md#writes-stop-while-a-host-is-down)": [
    "PG_READ_ONLY",
    "POOL_UNEVEN_HOSTS",
  ],
  "[Troubleshooting](../how-to/troubleshooting.md#a-background-job-fails)": [
    "JOB_FAILED",
    "USAGE_UPDATE_FAILED",
  ],
  "[Troubleshooting](../how-to/troubleshooting.md#an-nfs-mount-hangs)": ["FS_FAILED"],
};

function renderCheck(code: HealthCode): string {
  const { severity, headline, explanation, command } = HEALTH_CODES[code];
  const guide = Object.keys(GUIDES).find((link) => GUIDES[link]?.includes(code));
  return `## ${code}

**${severity === "HEALTH_ERR" ? "Error" : "Warning"}: ${headline}.**
${explanation.replaceAll(/"(kelp [^"]+)"/g, "`$1`")}

Command: \`${command}\`${guide === undefined ? "" : `. See ${guide}.`}
`;
}

export function renderHealthReference(): string {
  const codes = Object.keys(HEALTH_CODES) as HealthCode[];
  return `# Health checks

${NOTICE}

\`kelp health --detail\` shows these codes. Replace the capitalized words in a command, such as \`OSD\`.
For problems without a code, see [Troubleshooting](../how-to/troubleshooting.md).

${codes.sort().map(renderCheck).join("\n")}`;
}
