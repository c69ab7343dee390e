/** The operator's server certificate and private key: two PEM files that may be replaced. */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import { createSecureContext } from "node:tls";
import { ClusterError } from "../base/error.ts";
import { formatTime } from "../base/format.ts";
import { type Log, SILENT_LOG } from "../base/log.ts";
import { expiryOf } from "./certificate.ts";

/** Minimum time between two reads of the files. */
const RELOAD_INTERVAL_MS = 1_000;
const MAX_FILE_SIZE = 1 << 20;

export interface CertificatePaths {
  /** The server's certificate, followed by any intermediate certificates. */
  readonly certFile: string;
  readonly keyFile: string;
  /** Contents that the parent process has checked. They are used while the files are unusable. */
  readonly fallback?: ServerCertificate;
}

/** PEM texts. */
export interface ServerCertificate {
  readonly cert: string;
  readonly key: string;
}

export class CertificateFiles {
  readonly #paths: CertificatePaths;
  readonly #log: Log;
  #current: Promise<ServerCertificate>;
  #readAtMs = performance.now();
  #loggedProblem: string | undefined;

  private constructor(paths: CertificatePaths, log: Log, first: ServerCertificate) {
    this.#paths = paths;
    this.#log = log;
    this.#current = Promise.resolve(first);
  }

  /** Throws CONFIG_INVALID if a server could not use the files and there is no fallback. */
  static async open(paths: CertificatePaths, log: Log = SILENT_LOG): Promise<CertificateFiles> {
    const files = new CertificateFiles(paths, log, paths.fallback ?? (await load(paths)));
    if (paths.fallback !== undefined) files.#current = files.#reload(paths.fallback);
    return files;
  }

  /** Returns the same object until the files hold another usable certificate. Never rejects. */
  current(): Promise<ServerCertificate> {
    if (performance.now() - this.#readAtMs >= RELOAD_INTERVAL_MS) {
      this.#readAtMs = performance.now();
      this.#current = this.#current.then((previous) => this.#reload(previous));
    }
    return this.#current;
  }

  async #reload(previous: ServerCertificate): Promise<ServerCertificate> {
    try {
      const next = await load(this.#paths, previous);
      if (next !== previous) this.#log.info(`reloaded the certificate ${this.#paths.certFile}`);
      this.#loggedProblem = undefined;
      return next;
    } catch (error) {
      const { message } = error as Error;
      if (message !== this.#loggedProblem)
        this.#log.warn(`keeping the old certificate: ${message}`);
      this.#loggedProblem = message;
      return previous;
    }
  }
}

async function load(
  { certFile, keyFile }: CertificatePaths,
  previous?: ServerCertificate,
): Promise<ServerCertificate> {
  const [cert, key] = [await readPem(certFile), await readPem(keyFile)];
  if (cert === previous?.cert && key === previous.key) return previous;
  const leaf = check(() => new X509Certificate(cert), `${certFile} is not a PEM certificate`);
  const privateKey = check(
    () => createPrivateKey({ key, passphrase: "" }),
    `${keyFile} is not an unencrypted PEM private key`,
  );
  if (!leaf.checkPrivateKey(privateKey)) {
    throw invalid(`${keyFile} is not the key of the first certificate in ${certFile}`);
  }
  if (expiryOf(leaf) < Date.now()) {
    throw invalid(`the certificate in ${certFile} expired at ${formatTime(expiryOf(leaf))} UTC`);
  }
  check(() => createSecureContext({ cert, key }), `cannot use the certificates in ${certFile}`);
  return { cert, key };
}

async function readPem(path: string): Promise<string> {
  try {
    const stats = await stat(path);
    if (stats.isFile() && stats.size <= MAX_FILE_SIZE) return await readFile(path, "utf8");
  } catch (cause) {
    throw invalid(`cannot read ${path}: ${(cause as NodeJS.ErrnoException).code}`, cause);
  }
  throw invalid(`${path} is not a regular file of at most 1 MiB`);
}

function check<T>(parse: () => T, problem: string): T {
  try {
    return parse();
  } catch (cause) {
    const { reason, message } = cause as Error & { readonly reason?: string };
    throw invalid(`${problem} (${reason ?? message})`, cause);
  }
}

function invalid(message: string, cause?: unknown): ClusterError {
  return new ClusterError("CONFIG_INVALID", message, { cause });
}
