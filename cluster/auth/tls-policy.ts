/** Which connections use TLS, and which certificates a process accepts (invariants S1 and S3). */
import type { KeyObject, X509Certificate } from "node:crypto";
import { ClusterError } from "../base/error.ts";
import { formatTime } from "../base/format.ts";
import { describePrincipal, type Principal } from "../base/principal.ts";
import { isLoopbackHost } from "../net/address.ts";
import type { TlsIdentity, TlsPeer, TlsPolicy, TlsSession } from "../net/tls.ts";
import { expiryOf, keyIdOf, readPrincipal } from "./certificate.ts";
import { formatPrivateKey } from "./credential.ts";
import { deriveAuthorityKeys } from "./derived-keys.ts";
import type { Keyring, OwnCertificate } from "./keyring.ts";
import { checkRevocation } from "./revocations.ts";

/** How often open connections are checked against the revocation list. */
const REVOCATION_CHECK_MS = 1_000;
const COORDINATOR_HINT =
  "for a coordinator that does not have the cluster key, set KELP_COORDINATOR_TLS";
const TRUST_HINT = "check that this is a secure port, and that it trusts the CA from kelp auth ca";

/** Mutual TLS between Kelp processes. Certificates identify roles, not hosts. */
export class ClusterTlsPolicy implements TlsPolicy {
  readonly #keyring: Keyring;
  readonly #otherAuthorities: readonly string[];
  #current: { readonly all: readonly OwnCertificate[]; readonly identity: TlsIdentity } | undefined;
  readonly #watched = new Map<(reason: string) => void, Principal>();
  #timer: NodeJS.Timeout | undefined;

  /** `otherAuthorities` are trusted too, but their certificates prove no principal. */
  constructor(keyring: Keyring, otherAuthorities: readonly string[] = []) {
    this.#keyring = keyring;
    this.#otherAuthorities = otherAuthorities;
  }

  allowsPlaintext(host: string): boolean {
    const { credential, tls } = this.#keyring;
    if (credential !== undefined) return false;
    return tls.mode === "off" || (tls.mode === "auto" && isLoopbackHost(host));
  }

  /**
   * Once credentials exist, loopback peers are dialed with TLS. A daemon with a credential refuses
   * plaintext, and a compromised one could relay a plaintext handshake to another daemon and so
   * gain the caller's full access.
   */
  prefersTls(): boolean {
    return this.#keyring.tls.mode === "auto" && this.#keyring.hasIssuedCredentials;
  }

  async identity(): Promise<TlsIdentity> {
    const own = await this.#keyring.certificate();
    if (expiryOf(own.certificate) < Date.now()) {
      throw new ClusterError("FORBIDDEN", describeExpiry(own.certificate));
    }
    const { generations, oldest, isRotating } = this.#keyring;
    const all = await Promise.all(generations.map((each) => each.certificate()));
    if (!this.#current?.all.every((each, index) => each === all[index])) {
      const ca = [...all.map(({ authority }) => authority.toString()), ...this.#otherAuthorities];
      const forCluster = isRotating ? all.map(toIdentity) : undefined;
      const identity = { ...toIdentity(all[generations.indexOf(oldest)] ?? own), ca, forCluster };
      this.#current = { all, identity };
    }
    return this.#current.identity;
  }

  admit({ certificate, error }: TlsPeer): TlsSession | string {
    if (certificate === undefined) return "a certificate from the cluster's CA is required";
    const principal = this.isFromCluster(certificate) ? readPrincipal(certificate) : undefined;
    if (principal === undefined) return "the certificate was not issued by this cluster's CA";
    // OpenSSL does not verify the certificate again when a client resumes a session.
    if (expiryOf(certificate) < Date.now()) return describeExpiry(certificate);
    if (error === "CERT_NOT_YET_VALID") return "the certificate is not valid yet; check the clocks";
    if (error !== undefined) return `the certificate is invalid (${error})`;
    const revoked = checkRevocation(this.#keyring.revocations(), principal, Date.now());
    return revoked ?? { certificate, principal };
  }

  /** Whether the cluster's CA signed the certificate. Always false until `identity` resolves. */
  isFromCluster(certificate: X509Certificate): boolean {
    return this.findGeneration(certificate) >= 0;
  }

  /** Returns the index in `Keyring.generations` of the CA that signed the certificate, or -1. */
  protected findGeneration(certificate: X509Certificate): number {
    const all = this.#current?.all ?? [];
    return all.findIndex(({ authority }) => certificate.verify(authority.publicKey));
  }

  watch(principal: Principal, close: (reason: string) => void): () => void {
    if (principal.isSelfIssued) return () => {};
    this.#watched.set(close, principal);
    this.#timer ??= setInterval(() => this.#closeRevoked(), REVOCATION_CHECK_MS).unref();
    return () => {
      this.#watched.delete(close);
      if (this.#watched.size > 0) return;
      clearInterval(this.#timer);
      this.#timer = undefined;
    };
  }

  #closeRevoked(): void {
    const revocations = this.#keyring.revocations();
    for (const [close, principal] of this.#watched) {
      const reason = checkRevocation(revocations, principal, Date.now());
      if (reason !== undefined) close(reason);
    }
  }
}

/** Connections between messengers, which move to a Unix socket within a host. */
export class MessengerTlsPolicy extends ClusterTlsPolicy {
  readonly protocols: string[] | undefined;

  constructor(keyring: Keyring, localSocketProtocols: string[] | undefined) {
    super(keyring);
    this.protocols = localSocketProtocols;
  }
}

/**
 * Connections to the coordinator. The client sends passwords, so the server must be a holder of the
 * cluster key, or else have a certificate for its host name from the operator's CA.
 */
export class CoordinatorTlsPolicy extends ClusterTlsPolicy {
  readonly hint: string;
  readonly checksHostName: boolean;
  readonly #isOff: boolean;
  readonly #isRequired: boolean;
  /** Verifies the server of a connection that the mode would allow in plaintext. */
  readonly #serverOnly: { readonly key: KeyObject; readonly identity: TlsIdentity } | undefined;

  constructor(keyring: Keyring) {
    const { coordinator } = keyring.tls;
    super(keyring, typeof coordinator === "object" ? [coordinator.ca] : []);
    this.checksHostName = typeof coordinator === "object";
    this.hint = this.checksHostName ? TRUST_HINT : COORDINATOR_HINT;
    this.#isOff = coordinator === "off";
    this.#isRequired =
      this.checksHostName || coordinator === "always" || coordinator === "verified";
    if (coordinator === "verified" && keyring.credential === undefined) {
      const key = deriveAuthorityKeys(keyring.clusterKey).publicKey;
      const identity = { key: undefined, cert: undefined, ca: [], serverName: serverNameOf(key) };
      this.#serverOnly = { key, identity };
    }
  }

  /** Issuing a client certificate would make every process of `kelp up` load the X.509 library. */
  override async identity(host = ""): Promise<TlsIdentity> {
    if (this.#serverOnly && super.allowsPlaintext(host)) return this.#serverOnly.identity;
    return await super.identity();
  }

  override allowsPlaintext(host: string): boolean {
    return this.#isOff || (!this.#isRequired && super.allowsPlaintext(host));
  }

  override prefersTls(): boolean {
    return false;
  }

  override admit(peer: TlsPeer): TlsSession | string {
    const { certificate, error } = peer;
    if (this.#serverOnly && super.allowsPlaintext(peer.host ?? ""))
      return admitMonitor(certificate, this.#serverOnly.key);
    if (this.checksHostName && certificate !== undefined && !this.isFromCluster(certificate)) {
      if (error === undefined) return { certificate, principal: undefined };
      return `the certificate ${describeVerifyError(error)}; check KELP_COORDINATOR_TLS`;
    }
    // A thief of the previous key must not receive the current passwords (invariant S9).
    if (certificate !== undefined && this.findGeneration(certificate) > 0) {
      return "the server does not have the current cluster key";
    }
    const principal = certificate && readPrincipal(certificate);
    if (principal?.isSelfIssued === false) {
      return `the server has ${describePrincipal(principal)} and is not a monitor`;
    }
    const session = super.admit(peer);
    return typeof session === "string" && principal === undefined
      ? `${session}; ${COORDINATOR_HINT}`
      : session;
  }
}

/** The handshake has proved that the server holds the certificate's key. */
function admitMonitor(
  certificate: X509Certificate | undefined,
  authorityKey: KeyObject,
): TlsSession | string {
  const principal = certificate?.verify(authorityKey) ? readPrincipal(certificate) : undefined;
  if (certificate === undefined || principal === undefined)
    return "the certificate was not issued by this cluster's CA";
  if (!principal.isSelfIssued)
    return `the server has ${describePrincipal(principal)} and is not a monitor`;
  if (expiryOf(certificate) < Date.now()) return describeExpiry(certificate);
  return { certificate, principal };
}

function serverNameOf(authorityKey: KeyObject): string {
  return `${keyIdOf(authorityKey)}.cluster.kelp.invalid`;
}

function toIdentity({ privateKey, certificate, authority }: OwnCertificate): TlsIdentity {
  return {
    key: formatPrivateKey(privateKey),
    cert: certificate.toString(),
    ca: [authority.toString()],
    serverName: serverNameOf(authority.publicKey),
  };
}

/** Completes "the certificate ..." for the code of a failed verification. */
export function describeVerifyError(code: string): string {
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID") return "is for another host name or address";
  if (code === "CERT_HAS_EXPIRED") return "has expired";
  const isUntrusted = /SELF_SIGNED|^UNABLE_TO_/.test(code);
  return `${isUntrusted ? "is not from a trusted CA" : "is invalid"} (${code})`;
}

function describeExpiry(certificate: X509Certificate): string {
  const principal = readPrincipal(certificate);
  const subject = principal === undefined ? "the certificate" : describePrincipal(principal);
  const time = formatTime(expiryOf(certificate));
  return `${subject} expired at ${time} UTC; replace it with kelp auth rotate, or rejoin its host with kelp host replace`;
}
