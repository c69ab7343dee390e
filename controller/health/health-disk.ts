/** Health checks for the disk problems that agents report. Each detail begins with "osd.ID ". */
import type { HealthCheck } from "../../cluster/message/query.ts";
import { HEALTH_CODES, healthCheck } from "./health-codes.ts";
import type { HealthInput } from "./health-input.ts";

export const DISK_CODES = ["DISK_FAILED", "DISK_UNMOUNTED", "DISK_FAILING"] as const;
export type DiskCode = (typeof DISK_CODES)[number];

export const isDiskCode = (code: string): code is DiskCode =>
  DISK_CODES.some((each) => each === code);

/** Agents supply the rest of a detail, so only this number may reach a suggested command. */
const osdOf = (detail: string): string | undefined => /^osd\.(\d{1,5}) /.exec(detail)?.[1];

export function* diskChecks({ jobAlerts }: HealthInput): Generator<HealthCheck> {
  for (const code of DISK_CODES) {
    const raised = jobAlerts.filter((alert) => alert.code === code);
    const details = raised.flatMap((alert) => alert.details);
    const [first] = details;
    if (first === undefined) continue;
    const count = raised.reduce((sum, alert) => sum + alert.count, 0);
    const summary = count > 1 ? `${first}, and ${count - 1} more` : first;
    const command = HEALTH_CODES[code].command.replace("OSD", osdOf(first) ?? "OSD");
    yield healthCheck(code, { summary, count, details, detailCount: count, command });
  }
}

/** Returns the OSDs whose disks do not work. Their agents respond, so their hosts are not down. */
export function findDisklessOsds({ jobAlerts }: HealthInput): Set<number> {
  const raised = jobAlerts.filter(({ code }) => isDiskCode(code) && code !== "DISK_FAILING");
  return new Set(raised.flatMap(({ details }) => details.map(osdOf).map(Number)));
}
