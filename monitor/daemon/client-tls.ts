/** TLS on the client port, which third-party clients share with Kelp's own processes. */
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { ClusterTlsPolicy } from "../../cluster/auth/tls-policy.ts";
import { decodeUtf8Lossy, EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { memoize } from "../../cluster/base/cache.ts";
import { ROLES, type Role } from "../../cluster/base/principal.ts";
import { scopesFor } from "../../cluster/coordination/config-scopes.ts";
import { digestOf } from "../../cluster/coordination/identity.ts";
import { configPath } from "../../cluster/coordination/paths.ts";
import { isLoopbackHost } from "../../cluster/net/address.ts";
import { isInRanges } from "../../cluster/net/ip-range.ts";
import type { TlsPeer, TlsSession } from "../../cluster/net/tls.ts";
import { monitorConfig } from "../config/monitor-config.ts";
import type { Identity } from "../tree/batch.ts";
import { formatSubject } from "../tree/distinguished-name.ts";
import { ROLE_SCHEME } from "../tree/quota.ts";
import type { Tree } from "../tree/state.ts";
import { unpackBytes } from "../tree/znode.ts";
import type { RoleDigests } from "../zookeeper/credentials.ts";

export interface X509Options {
  /** The subject that bypasses all ACLs. */
  readonly superUser: string | undefined;
}

/** Returns the identities that an admitted certificate proves. */
export function certifiedIdentities(
  { certificate, principal }: TlsSession,
  x509: X509Options | undefined,
): Identity[] {
  const identities = principal === undefined ? [] : [{ scheme: ROLE_SCHEME, id: principal.role }];
  const id = x509 && certificate && formatSubject(certificate.raw);
  if (id === undefined) return identities;
  const schemes = id === x509?.superUser ? ["super", "x509"] : ["x509"];
  return [...identities, ...schemes.map((scheme) => ({ scheme, id }))];
}

/** Returns the certificates with which each of the cluster's passwords is accepted (invariant S3). */
export function listRoleDigests(keyring: Keyring): RoleDigests {
  const owners: (Role | undefined)[] = ["monitor", "admin"];
  // Where plaintext is allowed, a holder of the cluster key may connect without a certificate.
  if (keyring.tls.mode !== "always") owners.push(undefined);
  return new Map(
    keyring.generations.flatMap((each): [string, readonly (Role | undefined)[]][] => [
      [digestOf(each, "super"), owners],
      [digestOf(each, "owner"), owners],
      [digestOf(each, "reader"), ROLES],
      [digestOf(each, "osd"), ["osd"]],
      [digestOf(each, "gateway"), ["gateway"]],
      [digestOf(each, "nbd"), ["nbd"]],
      [digestOf(each, "nfs"), ["nfs"]],
    ]),
  );
}

const parseRanges = memoize((text) => monitorConfig.anonymousClients.parse(text) ?? []);

/**
 * Whether a client is exempt from `kelp.requireCredential`. Reads the central setting from the
 * monitor's own tree, which needs no quorum. A missing or invalid value exempts only loopback.
 */
export function isExemptHost(host: string, { znodes }: Tree, chroot: string, id: number): boolean {
  if (isLoopbackHost(host)) return true;
  const node = scopesFor(`monitor.${id}`)
    .map((who) => znodes.find(`${chroot}${configPath(who)}/anonymous-clients`))
    .findLast((each) => each !== undefined);
  if (node === undefined) return false;
  const text = decodeUtf8Lossy(unpackBytes(znodes.data(node)) ?? EMPTY_BYTES);
  return isInRanges(host, parseRanges(text));
}

/**
 * Refuses a client that lacks a required certificate before any of its packets is read, so it gets
 * neither a session nor a four-letter command (invariant S7).
 */
export class ClientPortTlsPolicy extends ClusterTlsPolicy {
  readonly #requiresTls: boolean;
  readonly #allowsAnonymous: (host: string) => boolean;

  constructor(keyring: Keyring, allowsAnonymous: (host: string) => boolean) {
    super(keyring);
    this.#requiresTls = keyring.tls.mode === "always";
    this.#allowsAnonymous = allowsAnonymous;
  }

  override allowsPlaintext(host: string): boolean {
    return !this.#requiresTls && this.#allowsAnonymous(host);
  }

  override admit(peer: TlsPeer): TlsSession | string {
    const isAnonymous = peer.certificate === undefined && this.#allowsAnonymous(peer.host ?? "");
    return isAnonymous ? { certificate: undefined, principal: undefined } : super.admit(peer);
  }
}
