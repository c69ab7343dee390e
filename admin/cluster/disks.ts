/**
 * Lists the disks of all hosts. Each host's agent, the process that runs its daemons, reports them.
 * The reports are not trusted: their text is sanitized, and they are checked against the map.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import {
  type AgentEndpoint,
  readAgents,
  requestAgent,
} from "../../cluster/coordination/agent-requests.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { AgentMessage } from "../../cluster/message/agent.ts";
import { cleanDiskText, type DiskReport } from "../../cluster/message/disk.ts";
import { findOsdByUuid } from "../../controller/membership/boot.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { json } from "../view/json-schema.ts";
import { type DiskView, diskView } from "../view/schemas.ts";

const QUERY_TIMEOUT_MS = 3_000;

export const listDisks = defineOperation({
  name: "disk.list",
  summary: "List the OSDs' disks, with their state, device and serial number",
  allow: ["apiAdmin"],
  input: {},
  output: json.array(diskView),
  async run(context) {
    const map = await context.map();
    const { reports } = await queryAllDisks(context, map);
    const disks: DiskView[] = reports.map(({ uuid, ...rest }) => rest);
    const reported = new Set(disks.map(({ osd }) => osd));
    const unknown = { role: "data", path: "", state: "unknown", isSystemDisk: false, drives: [] };
    for (const [osd, { host }] of map.osds)
      if (!reported.has(osd)) disks.push({ osd, host, ...unknown });
    const slow = new Set<number>(map.slowOsds);
    return disks
      .map((disk) => (slow.has(disk.osd) ? { ...disk, isSlow: true } : disk))
      .sort((left, right) => left.osd - right.osd);
  },
  audit: "read-only",
});

/**
 * Asks every agent for its disks. `silentHosts` are the hosts whose agent did not respond. Their
 * disks are missing from `reports`, and must not be assumed to work.
 */
export async function queryAllDisks({ session }: OperationContext, map: OsdMap) {
  const silentHosts = new Set<string>();
  const queries = [...(await readAgents(session.client))].map(async ([host, agent]) => {
    const disks = await queryDisks({
      ...agent,
      keyring: session.keyring,
      machine: session.machine,
    });
    if (disks === undefined) silentHosts.add(host);
    return selectOwnDisks(map, host, disks ?? []);
  });
  return { reports: (await Promise.all(queries)).flat(), silentHosts };
}

/**
 * Returns the agent's disks, or undefined if it does not respond with a report. With `osd`, the
 * agent probes and reports only that OSD's disks, and the longer default timeout applies.
 */
export async function queryDisks(
  agent: AgentEndpoint,
  osd?: OsdId,
): Promise<DiskReport[] | undefined> {
  const timeoutMs = osd === undefined ? QUERY_TIMEOUT_MS : undefined;
  return readDiskReports(await requestAgent(agent, { type: "queryDisks", osd }, timeoutMs));
}

/** Sanitizes the text of an agent's disk reports. Returns undefined for any other response. */
export function readDiskReports(response: AgentMessage | undefined): DiskReport[] | undefined {
  if (response?.type !== "disks") return undefined;
  return response.disks.map((disk) => ({
    ...disk,
    path: cleanDiskText(disk.path),
    smart: disk.smart && cleanDiskText(disk.smart),
    drives: disk.drives.map(({ device, model, serial }) => ({
      device: cleanDiskText(device),
      model: cleanDiskText(model),
      serial: cleanDiskText(serial),
    })),
  }));
}

/**
 * Keeps the reports about the OSDs that the map places on `host`. A disk that holds the wrong store
 * gets the state "unmounted", because the OSD's own disk is not mounted there.
 */
export function selectOwnDisks(map: OsdMap, host: string, disks: readonly DiskReport[]) {
  return disks
    .filter(({ osd }) => map.osds.get(osd)?.host === host)
    .map((disk) => ({ ...disk, host, state: whyWrongDisk(map, disk) ? "unmounted" : disk.state }));
}

/** Returns the problem if the store on the disk is not the one that the map has for its OSD. */
export function whyWrongDisk(map: OsdMap, { osd, path, uuid }: DiskReport): string | undefined {
  if (uuid === undefined || uuid === map.osds.get(osd)?.uuid) return undefined;
  const owner = findOsdByUuid(map, uuid);
  const disk = owner === undefined ? "a retired or foreign disk" : `the disk of osd.${owner}`;
  return `${disk} is mounted at ${path}; check /etc/fstab, and mount the right one`;
}
