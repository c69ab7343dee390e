/** Failure tolerance: how many hosts, or else how many disks, can be lost at the same time. */
import { formatQuantity } from "../base/format.ts";

export interface Tolerance {
  readonly hosts: number;
  readonly disks: number;
}

/** The worst-case number of hosts that hold at most `spareCount` copies. `loads` is copies per host. */
export function countSpareHosts(loads: readonly number[], spareCount: number): number {
  let lost = 0;
  const index = loads
    .toSorted((left, right) => right - left)
    .findIndex((load) => {
      lost += load;
      return lost > spareCount;
    });
  return index < 0 ? loads.length : index;
}

/** Mentions failures that only the data survives up to one host or two disks, to fit in a line. */
export function describeTolerance(
  tolerance: Readonly<Record<"service" | "data", Tolerance>> | undefined,
): string {
  if (tolerance === undefined) return "unknown until all PGs are active";
  const { service, data } = tolerance;
  if (data.disks === 0) return "the loss of 1 disk can lose data";
  const hosts = Math.max(service.hosts, Math.min(data.hosts, 1));
  const disks = Math.max(service.disks, Math.min(data.disks, 2));
  const hostPart = hosts > 0 ? `${formatQuantity(hosts, "host")} or ` : "";
  const claim = `survives the loss of any ${hostPart}${formatQuantity(disks, "disk")}`;
  if (service.hosts < hosts || service.disks === 0) return `data ${claim}, but I/O may stop`;
  return service.disks < disks ? `${claim} (I/O may pause if ${disks} fail)` : claim;
}
