import type { EndpointView } from "./endpoint-schemas.ts";

type Row = [title: string, value: string];

/** Returns the rows in which the CLI and the dashboard show the floating addresses and their holders. */
export function describeHolders({ addresses, candidates }: EndpointView, title: string): Row[] {
  const nameHosts = (list: typeof candidates = []) =>
    list.map(({ host }) => host).join(", ") || "none";
  const rows = addresses.flatMap((address, index): Row[] => {
    const holders =
      candidates && nameHosts(candidates.filter(({ held }) => held.includes(address)));
    if (addresses.length === 1)
      return [
        [title, address],
        ["Held by", holders ?? ""],
      ];
    const parts = [address, holders && `held by ${holders}`, index === 0 && "(also for NFS)"];
    return [[`${title} ${index + 1}`, parts.filter(Boolean).join(" ")]];
  });
  if (candidates === undefined) return rows;
  const standbys = candidates.filter(({ held, problem }) => held.length === 0 && !problem);
  // With several addresses, the holders are each other's standbys.
  if (addresses.length === 1 || standbys.length > 0) rows.push(["Standby", nameHosts(standbys)]);
  for (const { host, problem } of candidates)
    if (problem) rows.push([`Problem on ${host}`, problem]);
  return rows;
}
