/** The operator's server certificate and private key: two PEM files that may be replaced. */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import { createSecureContext } from "node:tls";
import { configError } from "../base/error.ts";
import { formatTime } from "../base/format.ts";
import { type Log, SILENT_LOG } from "../base/log.ts";
import { expiryOf } from "./certificate.ts";
import { ReloadingFile } from "./reloading-file.ts";

const MAX_FILE_SIZE = 1 << 20;

export interface CertificatePaths {
  /** The server's certificate, followed by any intermediate certificates. */
  readonly certFile: string;
  readonly keyFile: string;
  /** Contents that the parent process has checked. They are used while the files are unusable. */
  readonly fallback?: ServerCertificate;
}

/** A certificate chain and its private key, both PEM-encoded. */
export interface ServerCertificate {
  readonly cert: string;
  readonly key: string;
}

export class CertificateFiles extends ReloadingFile<ServerCertificate> {
  /** Throws CONFIG_INVALID if the files are unusable and there is no fallback. */
  static async open(paths: CertificatePaths, log: Log = SILENT_LOG): Promise<CertificateFiles> {
    return new CertificateFiles(paths.fallback ?? (await load(paths)), {
      load: (previous) => load(paths, previous),
      kind: "certificate",
      path: paths.certFile,
      log,
    });
  }
}

async function load(
  { certFile, keyFile }: CertificatePaths,
  previous?: ServerCertificate,
): Promise<ServerCertificate> {
  const [cert, key] = [await readPem(certFile), await readPem(keyFile)];
  if (cert === previous?.cert && key === previous.key) return previous;
  checkCertificate({ cert, key }, { certFile, keyFile }, Date.now());
  return { cert, key };
}

/** Returns the first certificate. Throws CONFIG_INVALID if the pair is unusable or has expired. */
export function checkCertificate(
  { cert, key }: ServerCertificate,
  { certFile, keyFile }: CertificatePaths,
  nowMs: number,
): X509Certificate {
  const leaf = check(() => new X509Certificate(cert), `${certFile} is not a PEM certificate`);
  const privateKey = check(
    () => createPrivateKey({ key, passphrase: "" }),
    `${keyFile} is not an unencrypted PEM private key`,
  );
  if (!leaf.checkPrivateKey(privateKey)) {
    throw configError(`${keyFile} is not the key of the first certificate in ${certFile}`);
  }
  if (expiryOf(leaf) < nowMs) {
    throw configError(
      `the certificate in ${certFile} expired at ${formatTime(expiryOf(leaf))} UTC`,
    );
  }
  check(() => createSecureContext({ cert, key }), `cannot use the certificates in ${certFile}`);
  return leaf;
}

export async function readPem(path: string): Promise<string> {
  try {
    const stats = await stat(path);
    if (stats.isFile() && stats.size <= MAX_FILE_SIZE) return await readFile(path, "utf8");
  } catch (cause) {
    throw configError(`cannot read ${path}: ${(cause as NodeJS.ErrnoException).code}`, cause);
  }
  throw configError(`${path} is not a regular file of at most 1 MiB`);
}

function check<T>(parse: () => T, problem: string): T {
  try {
    return parse();
  } catch (cause) {
    const { reason, message } = cause as Error & { readonly reason?: string };
    throw configError(`${problem} (${reason ?? message})`, cause);
  }
}
