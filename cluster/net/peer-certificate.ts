/**
 * Reads the certificate of a TLS peer. Node's accessors have been unsafe in a daemon: in Node 24,
 * `getPeerX509Certificate` leaked the peer's chain, and `getPeerCertificate` aborted the process if a
 * name in that chain was not a string.
 */
import type { X509Certificate } from "node:crypto";
import { TLSSocket } from "node:tls";
import { childrenOf, splitElements } from "../base/der.ts";
import { parseCertificate } from "./parse-certificate.ts";

/** The field `peer` in OpenSSL's encoding of a session. */
const SESSION_PEER_TAG = 0xa3;

export function readPeerCertificate(socket: TLSSocket): X509Certificate | undefined {
  // On a client, the public `getSession` adds a header whose format depends on Node's version.
  const { _handle: handle } = socket as TLSSocket & {
    _handle?: Pick<TLSSocket, "getSession"> | null;
  };
  const session = handle?.getSession();
  const fields = session ? splitElements(session).flatMap(childrenOf) : [];
  const der = fields.find(({ tag }) => tag === SESSION_PEER_TAG)?.contents;
  try {
    return der && parseCertificate(der);
  } catch {
    return undefined; // The peer gets only what it could have had without a certificate.
  }
}

/** Every TLS client calls `getPeerCertificate`. This limits it to what a host name check needs. */
export function protectTlsClients(): void {
  function getPeerCertificate(this: TLSSocket) {
    const { subject = "", subjectAltName } = readPeerCertificate(this) ?? {};
    const names = subject.split("\n").filter((line) => line.startsWith("CN="));
    return { subject: { CN: names.map((line) => line.slice(3)) }, subjectaltname: subjectAltName };
  }
  Object.assign(TLSSocket.prototype, { getPeerCertificate });
}
