/** TLS on the client port, which third-party clients share with Kelp's own processes. */
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { ClusterTlsPolicy } from "../../cluster/auth/tls-policy.ts";
import type { TlsPeer, TlsSession } from "../../cluster/net/tls.ts";

/** Accepts plaintext from any address, as ZooKeeper's clientPort does, unless the mode is `always`. */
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
