/**
 * TLS on secureClientPort. Third-party clients get the operator's certificate and are verified
 * against the operator's trust store. Kelp's own processes ask for the cluster's certificate by
 * SNI. Only a certificate that the cluster's CA signed yields a principal.
 */
import { X509Certificate } from "node:crypto";
import { readFile } from "node:fs/promises";
import { expiryOf } from "../../cluster/auth/certificate.ts";
import { CertificateFiles } from "../../cluster/auth/certificate-files.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { ReloadingFile } from "../../cluster/auth/reloading-file.ts";
import { ClusterTlsPolicy, describeVerifyError } from "../../cluster/auth/tls-policy.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { configError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { Principal } from "../../cluster/base/principal.ts";
import type { TlsIdentity, TlsPeer, TlsPolicy, TlsSession } from "../../cluster/net/tls.ts";
import type { SslSettings } from "../config/zoo-cfg-tls.ts";
import { formatSubject } from "../tree/distinguished-name.ts";

/**
 * Maximum size of a client's subject. Every write carries it, twice for the super user, so two
 * copies must fit in MAX_IDENTITY_BYTES.
 */
export const MAX_SUBJECT_BYTES = 4_096;
const PEM_BEGIN = "-----BEGIN CERTIFICATE-----";
const ANONYMOUS: TlsSession = { certificate: undefined, principal: undefined };

interface Sources {
  readonly cluster: ClusterTlsPolicy | undefined;
  readonly keyStore: CertificateFiles | undefined;
  readonly trustStore: ReloadingFile<string> | undefined;
}

export class SecurePortTlsPolicy implements TlsPolicy {
  readonly #sources: Sources;
  readonly #clientAuth: SslSettings["clientAuth"];
  readonly #log: Log;
  #current: { readonly inputs: readonly unknown[]; readonly identity: TlsIdentity } | undefined;

  private constructor(sources: Sources, clientAuth: SslSettings["clientAuth"], log: Log) {
    this.#sources = sources;
    this.#clientAuth = clientAuth;
    this.#log = log;
  }

  /** Throws CONFIG_INVALID if a store is unusable. */
  static async open(
    { keyStore, trustStore, clientAuth }: SslSettings,
    keyring: Keyring | undefined,
    log: Log,
  ): Promise<SecurePortTlsPolicy> {
    const sources = {
      cluster: keyring && new ClusterTlsPolicy(keyring),
      keyStore:
        keyStore === undefined
          ? undefined
          : await CertificateFiles.open({ certFile: keyStore, keyFile: keyStore }, log),
      trustStore: trustStore === undefined ? undefined : await openTrustStore(trustStore, log),
    };
    return new SecurePortTlsPolicy(sources, clientAuth, log);
  }

  allowsPlaintext(): boolean {
    return false;
  }

  async identity(): Promise<TlsIdentity> {
    const { cluster, keyStore, trustStore } = this.#sources;
    const inputs = await Promise.all([
      cluster?.identity(),
      keyStore?.current(),
      trustStore?.current(),
    ]);
    const current = this.#current;
    if (current?.inputs.every((input, index) => input === inputs[index])) return current.identity;
    const [own, operators, trusted] = inputs;
    const { key, cert } = assertDefined(operators ?? own, "the secure port's certificate");
    const ca = [...(own?.ca ?? []), ...(trusted === undefined ? [] : [trusted])];
    const forCluster = own?.forCluster ?? (operators && own && [own]);
    this.#current = { inputs, identity: { key, cert, ca, forCluster } };
    return this.#current.identity;
  }

  /** Java clients cannot display the reason for a refusal, so it is also logged. */
  admit(peer: TlsPeer): TlsSession | string {
    const result = this.#check(peer);
    if (typeof result === "string") {
      const subject = peer.certificate?.subject?.slice(0, 200);
      this.#log.warn(`refused a client on secureClientPort: ${result}`, { subject });
    }
    return result;
  }

  watch(principal: Principal, close: (reason: string) => void): () => void {
    return assertDefined(this.#sources.cluster, "the cluster's TLS policy").watch(principal, close);
  }

  #check(peer: TlsPeer): TlsSession | string {
    const { certificate, error } = peer;
    const { cluster } = this.#sources;
    if (certificate === undefined)
      return this.#clientAuth === "need" ? "a client certificate is required" : ANONYMOUS;
    if (cluster?.isFromCluster(certificate)) return cluster.admit(peer);
    // The port asks for a certificate even with `none`, because credentials need to present theirs.
    if (this.#clientAuth === "none") return ANONYMOUS;
    if (error !== undefined) return `the client certificate ${describeVerifyError(error)}`;
    // OpenSSL does not verify the certificate again when a client resumes a session.
    if (expiryOf(certificate) < Date.now()) return "the client certificate has expired";
    const subject = formatSubject(certificate.raw);
    if (subject === undefined || Buffer.byteLength(subject) > MAX_SUBJECT_BYTES)
      return `the client certificate's subject is malformed or over ${MAX_SUBJECT_BYTES} bytes`;
    return { certificate, principal: undefined };
  }
}

async function openTrustStore(path: string, log: Log): Promise<ReloadingFile<string>> {
  const load = (previous?: string) => readTrustStore(path, previous);
  return new ReloadingFile(await load(), { load, kind: "trust store", path, log });
}

/** Parses every certificate, because OpenSSL would silently stop at a damaged one. */
async function readTrustStore(path: string, previous?: string): Promise<string> {
  try {
    const text = await readFile(path, "utf8");
    if (text === previous) return text;
    const blocks = text.split(PEM_BEGIN).slice(1);
    if (blocks.length === 0) throw new Error("it has no PEM certificate");
    for (const block of blocks) new X509Certificate(PEM_BEGIN + block);
    return text;
  } catch (cause) {
    const problem = `cannot use the trust store ${path}: ${(cause as Error).message}`;
    throw configError(problem, cause);
  }
}
