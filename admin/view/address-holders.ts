/**
 * Describes the floating addresses for the CLI and the dashboard.
 *
 * A floating address is an IP address that moves to another host if its holder fails. The
 * candidates are the hosts that may hold one.
 */
import type { EndpointView } from "./endpoint-schemas.ts";

type Row = [title: string, value: string];

/**
 * Returns table rows for the addresses, their holders, the standbys and their problems. Without
 * `candidates`, the holders are unknown and are left out.
 */
export function describeHolders({ addresses, candidates }: EndpointView, title: string): Row[] {
  const rows: Row[] = [];
  for (const [index, address] of addresses.entries()) {
    const holders = candidates?.filter(({ held }) => held.includes(address));
    const holderNames = holders === undefined ? "" : nameHosts(holders);
    if (addresses.length === 1) {
      rows.push([title, address], ["Held by", holderNames]);
      continue;
    }
    const heldBy = holders === undefined ? "" : ` held by ${holderNames}`;
    const note = index === 0 ? " (also for NFS)" : "";
    rows.push([`${title} ${index + 1}`, `${address}${heldBy}${note}`]);
  }
  if (candidates === undefined) return rows;
  const standbys = candidates.filter(({ held, problem }) => held.length === 0 && !problem);
  // With several addresses, the holders are each other's standbys.
  if (addresses.length === 1 || standbys.length > 0) rows.push(["Standby", nameHosts(standbys)]);
  for (const { host, problem } of candidates)
    if (problem) rows.push([`Problem on ${host}`, problem]);
  return rows;
}

function nameHosts(candidates: readonly { readonly host: string }[]): string {
  return candidates.map(({ host }) => host).join(", ") || "none";
}
