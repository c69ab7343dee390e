/**
 * The keys of one process: either the cluster key, or a credential that is limited to a role.
 *
 * An admin or monitor credential starts out locked, and obtains the cluster key from a wrapped key.
 * A process that was given the cluster key itself issues its own certificate on first use.
 *
 * During a rotation of the cluster key, a keyring has two generations. The process connects, signs
 * and encrypts with the current one, and accepts both. It needs a restart to change generations.
 */
import type { KeyObject, X509Certificate } from "node:crypto";
import { assert } from "../base/assert.ts";
import { toHex } from "../base/bytes.ts";
import { ClusterError, configError, isClusterError } from "../base/error.ts";
import { describePrincipal, type Role } from "../base/principal.ts";
import type { Authority } from "./authority.ts";
import { renewalTimeOf } from "./certificate.ts";
import { type Credential, formatCredential } from "./credential.ts";
import { formatKeyFile, type KeySet, parseKeyFile, splitKeyFile } from "./key-format.ts";
import type { Revocations } from "./revocations.ts";
import {
  deriveSecret,
  type Generations,
  isClusterKeySize,
  mapGenerations,
  type SecretName,
  unwrapKey,
  type WrappedKey,
} from "./secrets.ts";

const SELF_ISSUED_LIFETIME_MS = 30 * 86_400_000;
/** Minimum time between two reads of the credential file. */
const RELOAD_INTERVAL_MS = 1_000;

export const TLS_MODES = ["auto", "always", "off"] as const;

export interface TlsSettings {
  /**
   * Selects when a holder of the cluster key uses TLS. `auto` requires it except on loopback, and
   * also dials daemons on loopback with TLS once the cluster has issued a credential. A process
   * with a credential ignores the mode and uses TLS. Incoming TLS is accepted in every mode.
   */
  readonly mode: (typeof TLS_MODES)[number];
  /**
   * Overrides the mode for the coordinator. `ca` holds the PEM CAs of an external coordinator.
   * `verified` replaces plaintext with TLS in which only the server has a certificate.
   */
  readonly coordinator?: "always" | "verified" | "off" | { readonly ca: string } | undefined;
  /** Host names for a self-issued certificate, in addition to this host's name and addresses. */
  readonly hosts?: readonly string[] | undefined;
}

export interface OwnCertificate {
  readonly privateKey: KeyObject;
  readonly certificate: X509Certificate;
  readonly authority: X509Certificate;
}

/** The file from which a keyring was read. Both methods throw CONFIG_INVALID. */
export interface KeyStorage {
  read(): Promise<string>;
  /** Replaces the contents atomically, unless they are no longer `expected`. */
  replace(text: string, expected: string): Promise<void>;
}

interface CredentialFile {
  readonly storage: KeyStorage | undefined;
  readonly path: string;
  readonly text: string;
  readonly credential: Credential;
}

export class Keyring {
  readonly tls: TlsSettings;
  readonly next: Keyring | undefined;
  readonly previous: Keyring | undefined;
  /** Returns the current revocation list. Set by `loadRevocations`, or by a monitor at startup. */
  revocations: () => Revocations | undefined = () => undefined;
  /** Whether the cluster has ever issued a credential. It is set with the revocation list. */
  hasIssuedCredentials = false;
  #clusterKey: Uint8Array | undefined;
  #file: CredentialFile | undefined;
  #reloadedAtMs = Number.NEGATIVE_INFINITY;
  #authority: Promise<Authority> | undefined;
  #selfIssued: Promise<OwnCertificate> | undefined;

  constructor(
    source: Uint8Array | CredentialFile,
    tls: TlsSettings = { mode: "auto" },
    { next, previous }: Omit<KeySet<Keyring>, "current"> = {},
  ) {
    this.tls = tls;
    this.next = next;
    this.previous = previous;
    if (source instanceof Uint8Array) {
      assert(isClusterKeySize(source.byteLength), `invalid cluster key size ${source.byteLength}`);
      this.#clusterKey = source;
    } else {
      this.#file = source;
    }
  }

  /** Without `storage`, a credential is neither reloaded nor saved. Throws CONFIG_INVALID. */
  static parse(path: string, text: string, tls?: TlsSettings, storage?: KeyStorage): Keyring {
    const toSource = (part: string) => {
      const parsed = parseKeyFile(path, part);
      return parsed instanceof Uint8Array ? parsed : { storage, path, text, credential: parsed };
    };
    const parts = splitKeyFile(text);
    const [next, previous] = [parts.next, parts.previous].map((part) =>
      part === undefined ? undefined : new Keyring(toSource(part), tls),
    );
    const keyring = new Keyring(toSource(parts.current), tls, { next, previous });
    const holders = keyring.generations.map(({ credential }) => credential?.principal.keyId);
    if (new Set(holders).size === 1) return keyring;
    throw configError(`${path} is damaged: its two generations belong to different holders`);
  }

  get generations(): Generations<Keyring> {
    const other = this.next ?? this.previous;
    return other === undefined ? [this] : [this, other];
  }

  get isRotating(): boolean {
    return this.generations.length > 1;
  }

  /** The generation that third-party clients see, so that they have time to trust the new CA. */
  get oldest(): Keyring {
    return this.previous ?? this;
  }

  get newest(): Keyring {
    return this.next ?? this;
  }

  /** Returns a keyring in which the next cluster key, if there is one, is the current key. */
  withNextKey(): Keyring {
    if (this.next === undefined) return this;
    const previous = new Keyring(this.clusterKey, this.tls);
    return new Keyring(this.next.clusterKey, this.tls, { previous });
  }

  /** Undefined if the process was given the cluster key. */
  get credential(): Credential | undefined {
    return this.#file?.credential;
  }

  get hasClusterKey(): boolean {
    return this.#clusterKey !== undefined;
  }

  /** Throws FORBIDDEN unless `hasClusterKey`. */
  get clusterKey(): Uint8Array {
    return this.requireClusterKey();
  }

  /** Throws FORBIDDEN unless `hasClusterKey`. */
  requireClusterKey(): Uint8Array {
    if (this.#clusterKey !== undefined) return this.#clusterKey;
    const principal = this.credential?.principal;
    const subject = principal === undefined ? "this credential" : describePrincipal(principal);
    throw new ClusterError("FORBIDDEN", `${subject} does not have administrator access`);
  }

  /** Throws FORBIDDEN unless this keyring can run a daemon of the role. */
  requireRole(role: Role): void {
    const principal = this.credential?.principal;
    if (principal === undefined || principal.role === role) return;
    const message = `cannot start with ${describePrincipal(principal)}: the ${role} role is required`;
    throw new ClusterError("FORBIDDEN", message);
  }

  hasSecret(name: SecretName): boolean {
    return this.hasClusterKey || this.credential?.secrets.has(name) === true;
  }

  /** Throws FORBIDDEN unless `hasSecret`. */
  secret(name: SecretName): Uint8Array {
    return this.credential?.secrets.get(name) ?? deriveSecret(this.clusterKey, name);
  }

  /** Returns the secret of each generation. Encrypt with the first, and decrypt with any. */
  secrets(name: SecretName): Generations<Uint8Array> {
    return mapGenerations(this.generations, (generation) => generation.secret(name));
  }

  /** Returns the contents of a key file with each cluster key. Throws FORBIDDEN. */
  exportClusterKeys(): string {
    const { clusterKey, next, previous } = this;
    return formatKeyFile({
      current: toHex(clusterKey),
      next: next && toHex(next.clusterKey),
      previous: previous && toHex(previous.clusterKey),
    });
  }

  /** Returns the PEM certificates of the CAs that clients should trust. */
  async exportAuthorities(): Promise<string> {
    const certificates = this.generations.map(
      async (each) => each.credential?.authority ?? (await each.authority()).certificate,
    );
    return (await Promise.all(certificates)).join("");
  }

  /** Obtains the cluster key, if one of the wrapped keys was made for this credential. */
  unlock(wrappedKeys: readonly WrappedKey[]): void {
    for (const { id, wrapped } of wrappedKeys) {
      const wrappingKey = this.credential?.wrappingKeys.get(id);
      if (wrappingKey !== undefined) this.#clusterKey ??= unwrapKey(wrappingKey, wrapped);
    }
  }

  /** Throws FORBIDDEN unless `hasClusterKey`. */
  authority(): Promise<Authority> {
    const { clusterKey } = this;
    this.#authority ??= import("./authority.ts").then((module) => module.openAuthority(clusterKey));
    return this.#authority;
  }

  /** Returns the same object until the certificate is renewed or its file is replaced. */
  async certificate(): Promise<OwnCertificate> {
    if (performance.now() - this.#reloadedAtMs >= RELOAD_INTERVAL_MS) await this.reload();
    if (this.credential !== undefined) return this.credential;
    this.#selfIssued ??= this.#issueOwnCertificate();
    const issued = this.#selfIssued;
    const { certificate } = await issued;
    // A certificate is also replaced if it is not yet valid, because the clock has been set back.
    const isDue =
      Date.now() >= renewalTimeOf(certificate) || Date.now() < Date.parse(certificate.validFrom);
    if (isDue && this.#selfIssued === issued) this.#selfIssued = this.#issueOwnCertificate();
    return await this.#selfIssued;
  }

  /**
   * Adopts the credential file if it has changed. If the file is unusable, keeps the current
   * credential and returns the reason.
   */
  async reload(): Promise<string | undefined> {
    const before = this.#file;
    if (before?.storage === undefined) return undefined;
    const { storage, path, credential: current } = before;
    try {
      const text = await storage.read();
      if (text === before.text || this.#file !== before) return undefined;
      if (this.isRotating || splitKeyFile(text).current !== text) {
        return `${path} has changed during a rotation of the cluster key; restart to use it`;
      }
      const credential = parseKeyFile(path, text);
      if (credential instanceof Uint8Array || !isSameHolder(credential, current)) {
        return `${path} no longer holds ${describePrincipal(current.principal)}; restart to use it`;
      }
      this.#file = { ...before, text, credential };
      return undefined;
    } catch (error) {
      if (!isClusterError(error)) throw error;
      return error.message;
    } finally {
      this.#reloadedAtMs = performance.now();
    }
  }

  /** Tests whether a renewal could be saved, by rewriting the file. Returns the error, if any. */
  async checkWritable(): Promise<string | undefined> {
    if (this.#file === undefined) return undefined;
    const { storage, path, text } = this.#file;
    if (storage === undefined) return `${path} is not a file`;
    return await storage.replace(text, text).then(
      () => undefined,
      (error: ClusterError) => error.message,
    );
  }

  /** Uses a renewed certificate, and saves it unless the file now holds another key. */
  async install(certificate: X509Certificate, { save }: { readonly save: boolean }): Promise<void> {
    await this.reload();
    const file = this.#file;
    if (file === undefined || !certificate.checkPrivateKey(file.credential.privateKey)) return;
    const credential = { ...file.credential, certificate };
    this.#file = { ...file, credential };
    if (save) await file.storage?.replace(formatCredential(credential), file.text);
  }

  async #issueOwnCertificate(): Promise<OwnCertificate> {
    const authority = await this.authority();
    const { describeLocalHost, generateKeyPair } = await import("./authority.ts");
    const { publicKey, privateKey } = generateKeyPair();
    const { name, addresses } = describeLocalHost();
    const certificate = await authority.issue({
      role: "monitor",
      name,
      pools: [],
      isSelfIssued: true,
      publicKey,
      hosts: [...new Set(["localhost", name, ...addresses, ...(this.tls.hosts ?? [])])],
      issuedAtMs: Date.now(),
      lifetimeMs: SELF_ISSUED_LIFETIME_MS,
    });
    return { privateKey, certificate, authority: authority.certificate };
  }
}

function isSameHolder(left: Credential, right: Credential): boolean {
  return (
    left.principal.role === right.principal.role &&
    left.principal.name === right.principal.name &&
    left.authority.publicKey.equals(right.authority.publicKey)
  );
}
