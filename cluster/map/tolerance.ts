/** Failure tolerance: how many hosts, or else how many disks, can be lost at the same time. */
import { formatQuantity } from "../base/format.ts";

export interface Tolerance {
  readonly hosts: number;
  readonly disks: number;
}

/** Compares hosts first. */
export function compareTolerance(left: Tolerance, right: Tolerance): number {
  return left.hosts - right.hosts || left.disks - right.disks;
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

/** Returns a second phrase if the data survives more failures than the service does. */
export function describeTolerance(
  tolerance: Readonly<Record<"service" | "data", Tolerance>> | undefined,
): string[] {
  if (tolerance === undefined) return ["unknown until all PGs are active"];
  const { service, data } = tolerance;
  const format = ({ hosts, disks }: Tolerance) =>
    `any ${hosts > 0 ? `${formatQuantity(hosts, "host")} or ` : ""}${formatQuantity(disks, "disk")}`;
  if (data.disks === 0) return ["the loss of 1 disk can lose data"];
  const first =
    service.disks === 0
      ? "the loss of 1 disk can stop I/O"
      : `survives the loss of ${format(service)}`;
  if (compareTolerance(service, data) === 0) return [first];
  return [first, `keeps its data without ${format(data)}, but I/O may stop`];
}
