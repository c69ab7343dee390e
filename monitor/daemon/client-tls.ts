/** TLS on the client port, which third-party clients share with Kelp's own processes. */
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { ClusterTlsPolicy } from "../../cluster/auth/tls-policy.ts";
import type { TlsPeer, TlsSession } from "../../cluster/net/tls.ts";
import type { Identity } from "../tree/batch.ts";
import { formatSubject } from "../tree/distinguished-name.ts";
import { ROLE_SCHEME } from "../tree/quota.ts";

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

/** Like ZooKeeper, accepts plaintext from any address, unless the mode is `always`. */
export class ClientPortTlsPolicy extends ClusterTlsPolicy {
  readonly #requiresTls: boolean;

  constructor(keyring: Keyring) {
    super(keyring);
    this.#requiresTls = keyring.tls.mode === "always";
  }

  override allowsPlaintext(): boolean {
    return !this.#requiresTls;
  }

  override admit(peer: TlsPeer): TlsSession | string {
    const isAnonymous = peer.certificate === undefined;
    return isAnonymous ? { certificate: undefined, principal: undefined } : super.admit(peer);
  }
}
