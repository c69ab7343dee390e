import type { EndpointView } from "./endpoint-schemas.ts";

/** Returns the rows in which the CLI and the dashboard show who holds the floating address. */
export function describeHolders({ candidates }: EndpointView): [title: string, value: string][] {
  if (candidates === undefined) return [];
  const holders = candidates.filter(({ isHolder }) => isHolder);
  const standbys = candidates.filter(({ isHolder, problem }) => !isHolder && !problem);
  const nameAll = (list: typeof holders) => list.map(({ host }) => host).join(", ") || "none";
  const rows: [string, string][] = [
    ["Held by", nameAll(holders)],
    ["Standby", nameAll(standbys)],
  ];
  for (const { host, problem } of candidates)
    if (problem) rows.push([`Problem on ${host}`, problem]);
  return rows;
}
