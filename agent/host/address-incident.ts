/** Tells the operator that this host has lost its address, or has not finished changing it. */
import type { Incident } from "../../admin/view/incidents.ts";
import { sanitize, shellQuote } from "../../cluster/base/format.ts";
import { isInLocalSubnet, listLocalAddresses } from "../../cluster/net/floating-ip.ts";
import type { JoinedLayout } from "../layout/layout.ts";
import { isLocalAddress } from "../layout/preflight.ts";
import { readSavedAddresses } from "./address-change.ts";

/** Bounds the length of the suggested command. */
const MAX_NAMED_HOSTS = 16;
const COMMON = {
  id: "address",
  severity: "HEALTH_ERR",
  details: [],
  safety: "This host serves no data until that is resolved.",
  codes: [],
  isMuted: false,
  isExpected: false,
} as const;

/**
 * Returns undefined if the host has its address and no pending move. Otherwise the incident
 * includes a `kelp host set-address` command, with the placeholder "IP" for each unknown address.
 */
export async function findAddressIncident(
  directory: string,
  layout: JoinedLayout,
): Promise<(Incident & { readonly command: string }) | undefined> {
  const { address, member, move } = layout;
  const hasAddress = await isLocalAddress(address);
  if (hasAddress && move === undefined) return undefined;
  const { addresses } = await readSavedAddresses(directory, layout);
  const wanted = new Map<string, string>();
  // If this host has left its subnet, its neighbours have probably moved too.
  for (const [name, ip] of addresses)
    if (!isInLocalSubnet(ip) && wanted.size < MAX_NAMED_HOSTS) wanted.set(name, "IP");
  for (const { name, to } of move?.hosts ?? []) wanted.set(name, to);
  wanted.set(member.name, hasAddress ? address : "IP");
  const words = [...wanted].map(([name, ip]) => `${name}=${ip}`).sort();
  if (move?.floating.length) words.push("--floating", ...move.floating);
  // Sanitize and quote every word: root pastes this command, and its words come from files of the
  // service user (invariant N18).
  const command = `kelp host set-address ${words.map(sanitize).map(shellQuote).join(" ")}`;
  const where = member.hasClusterKey ? "each of them" : "each of them and on a monitor's host";
  const advice = `Name every host that has moved, with its new IP, and run this on ${where}.`;
  if (hasAddress) {
    const headline = `${member.name} waits for the cluster to record the new addresses`;
    return { ...COMMON, headline, nextStep: advice, command };
  }
  const isLinkLocal = (ip: string) => ip.startsWith("fe80:");
  const localIps = listLocalAddresses().map(({ ip }) => ip);
  const found = localIps.filter((ip) => !isLinkLocal(ip));
  const floating = "If the floating address needs a new subnet, add --floating IP/PREFIX.";
  return {
    ...COMMON,
    headline: `${member.name} no longer has its address ${address}`,
    details: [found.length > 0 ? `It now has ${found.join(", ")}.` : "Its network is down."],
    nextStep: `Restore the address, or change it. ${advice} ${floating}`,
    command,
  };
}
