/** The cluster's side of a rejoin: returns a host's identity and OSDs to it (invariant S14). */
import { toHex } from "../../cluster/base/bytes.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { ControllerAccess } from "../../cluster/coordination/client-messenger.ts";
import { CredentialStore } from "../../cluster/coordination/credential-store.ts";
import {
  type EnrolledOsd,
  findHostOsds,
  issueDaemonCredential,
} from "../../cluster/coordination/host-osds.ts";
import {
  type HostRecord,
  hostCredentials,
  hostRecord,
} from "../../cluster/coordination/host-store.ts";
import { hashSecret, spendToken } from "../../cluster/coordination/join-tokens.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { HOSTS_PATH } from "../../cluster/coordination/paths.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import type { Applicant } from "./join-protocol.ts";

export interface AdmittedHost {
  readonly host: HostRecord;
  readonly osds: readonly EnrolledOsd[];
  /** The host's OSDs whose disks it did not present. */
  readonly absentOsds?: readonly OsdId[];
}

/** Names the host that may be taken over. A disaster recovery has no token. */
interface Permit {
  readonly hostId: number;
  readonly token?: Uint8Array | undefined;
}

/** Revokes all of the host's credentials and issues new ones for its OSDs, or returns a refusal. */
export async function readmitHost(
  access: ControllerAccess,
  applicant: Applicant,
  permit: Permit,
): Promise<AdmittedHost | string> {
  const claim = await withRetries(access.client, () => claimHost(access, applicant, permit));
  if (typeof claim === "string") return claim;
  const { host, owned, adopted } = claim;
  const names = [...hostCredentials(applicant.name), ...owned.map(([osd]) => `osd.${osd}`)];
  // Revoking by name also rejects keys whose record was lost in a disaster recovery.
  for (const name of names) await new CredentialStore(access).revoke(name);
  const osds = [];
  for (const [osd, uuid] of adopted) {
    osds.push({ osd, uuid, credential: await issueDaemonCredential(access, "osd", `${osd}`) });
  }
  const absentOsds = owned.flatMap(([osd]) => (adopted.has(osd) ? [] : [osd]));
  return { host, osds, absentOsds };
}

/** Spends the token and replaces the host's secret in one transaction, after all checks. */
async function claimHost(access: ControllerAccess, applicant: Applicant, permit: Permit) {
  const { client } = access;
  const { name, roles, stores = [] } = applicant;
  const path = childPath(HOSTS_PATH, name);
  const secretHash = toHex(hashSecret(applicant.hostSecret));
  for (;;) {
    // The record is read first, so that its version also guards the token's single use.
    const node = await ignoreError("NONODE", client.getData(path));
    if (node === undefined) return `host ${name} was removed; join it as a new host`;
    const before = decode(hostRecord, node.data);
    const mismatch = findMismatch(before, applicant, permit);
    if (mismatch !== undefined) return mismatch;
    const owned = [...findHostOsds(await readLatestMap(client), name, before)];
    const adopted = new Map<OsdId, string>();
    for (const uuid of stores) {
      const [osd] = owned.find(([, info]) => info.uuid === uuid && !info.destroyed) ?? [];
      if (osd === undefined) return `${uuid} is not a current OSD of ${name}; omit it from --disk`;
      if (adopted.has(osd)) return `two disks hold osd.${osd}; omit the outdated copy`;
      adopted.set(osd, uuid);
    }
    const host = { ...before, roles, secretHash };
    const spending = permit.token && (await spendToken(access, permit.token));
    if (permit.token && !spending && before.secretHash !== secretHash) {
      return `the token is used up; get a new one with kelp host add --host ${name}`;
    }
    const transaction = spending ?? client.transaction();
    const changes = transaction.setData(path, encode(hostRecord, host), node.stat.version);
    if (await ignoreError("BADVERSION", changes.commit())) return { host, owned, adopted };
  }
}

function findMismatch(host: HostRecord, { name, address, roles }: Applicant, { hostId }: Permit) {
  const advice = `get a new token with kelp host add --host ${name}`;
  if (host.id !== hostId) return `the token is for another host; ${advice}`;
  if (host.isLeaving) return `${name} is being removed; finish that with kelp host rm ${name}`;
  if (host.address !== address) return `${name} must keep its address ${host.address}`;
  const lost = roles.find((role) => !host.roles.includes(role));
  return lost && `${name} no longer has the ${lost} role; ${advice}`;
}
