/** The identity that a cluster certificate proves, and the peer names that it may use. */
import type { PeerName } from "./ids.ts";

/** Roles are encoded by position, so only append. */
export const ROLES = ["monitor", "admin", "osd", "gateway", "client", "nbd", "nfs"] as const;
export type Role = (typeof ROLES)[number];

export interface Principal {
  readonly role: Role;
  /** The name of the credential. */
  readonly name: string;
  /** IDs of the pools that a client may use. Empty for other roles. */
  readonly pools: readonly number[];
  /** Fingerprint of the public key. Renewal keeps it; rotation changes it. */
  readonly keyId: string;
  /**
   * The holder has the cluster key and issued this certificate to itself. Such a certificate has
   * the monitor role and cannot be revoked.
   */
  readonly isSelfIssued: boolean;
  /** The host names and lifetime in the certificate. They grant nothing inside the cluster. */
  readonly terms?: { readonly hosts: readonly string[]; readonly lifetimeMs: number };
}

/** The prefixes of the peer names that each role may use. An OSD joins under a client name. */
const NAME_PREFIXES = {
  admin: ["client."],
  osd: ["osd.", "client."],
  gateway: ["gateway.", "client."],
  client: ["client."],
  nbd: ["client."],
  nfs: ["client."],
} as const;

export function mayUseName(principal: Principal, name: PeerName): boolean {
  if (principal.role === "monitor") return true;
  // An agent without the cluster key has a client credential with no pools, named after the agent.
  if (principal.role === "client" && name.startsWith("agent.")) {
    return principal.pools.length === 0 && name === principal.name;
  }
  const pinned = pinnedOsd(principal);
  if (pinned !== undefined && name.startsWith("osd.")) return name === `osd.${pinned}`;
  return NAME_PREFIXES[principal.role].some((prefix) => name.startsWith(prefix));
}

/** An OSD credential named `osd.N` works only for that OSD. Any other name works for all OSDs. */
export function pinnedOsd({ role, name }: Principal): number | undefined {
  const id = role === "osd" ? /^osd\.(\d+)$/.exec(name)?.[1] : undefined;
  return id === undefined ? undefined : Number(id);
}

export function describePrincipal({ role, name }: Pick<Principal, "role" | "name">): string {
  return `${role} credential "${name}"`;
}

/** The roles of users in the admin API and the dashboard. They are stored by position. */
export const USER_ROLES = ["user", "read-only", "admin", "provisioner"] as const;
export type UserRole = (typeof USER_ROLES)[number];
