/**
 * Copies a renewed certificate from this host's files to the endpoint record (invariant S12). The
 * certificate is the operator's, for the cluster's public name. A tool such as certbot renews the
 * files, and the endpoint record names the one host that has them.
 */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { isDeepStrictEqual } from "node:util";
import {
  type CertificatePaths,
  readPem,
  type ServerCertificate,
} from "../../cluster/auth/certificate-files.ts";
import { configError, isClusterError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { updateEndpoint } from "../../cluster/coordination/endpoint.ts";
import {
  coversBuckets,
  type EndpointAccess,
  parseOperatorCertificate,
  sealCertificate,
  unsealCertificate,
} from "../../cluster/coordination/endpoint-certificates.ts";
import type { Job } from "../../cluster/jobs/job-runner.ts";

const POLL_INTERVAL_MS = 15_000;
const READER_TIMEOUT_MS = 10_000;

interface RenewalContext extends EndpointAccess {
  readonly host: string;
  readonly log: Log;
}

/**
 * Returns the socket of the reader for these files (see certificate-reader.ts). Its name depends on
 * the paths, so that a reader of other files is never used by mistake.
 */
export function readerSocketOf({ certFile, keyFile }: CertificatePaths): string {
  const hash = createHash("sha256").update(`${certFile}\0${keyFile}`).digest("hex");
  return `/run/kelp-certificate-${hash.slice(0, 16)}.sock`;
}

export function createCertificateJob(context: RenewalContext): Job {
  let failures = 0;
  const run: Job["run"] = async (_, alerts) => {
    try {
      await publishRenewal(context);
      failures = 0;
    } catch (error) {
      if (!isClusterError(error, "CONFIG_INVALID")) throw error;
      failures += 1;
      // Raise the alert only from the second failure on. The first may be a renewal that has
      // replaced only one of the two files so far.
      if (failures === 1) throw error;
      const detail = `${context.host} cannot renew the certificate: ${error.message}`;
      alerts.raise("ENDPOINT_CERTIFICATE", detail);
    }
  };
  return { name: "certificate import", deletesData: false, intervalMs: POLL_INTERVAL_MS, run };
}

/** Throws CONFIG_INVALID, and keeps the stored certificate, if the files are unusable. */
export async function publishRenewal({ client, keyring, machine, host, log }: RenewalContext) {
  await updateEndpoint(client, async (old) => {
    if (old?.certificateFiles?.host !== host) return old;
    const { name, certificateFiles: paths } = old;
    const texts = await readFiles(paths);
    const renewed = parseOperatorCertificate(name, texts, machine.clock.wallMs(), paths);
    const stored = unsealCertificate(keyring, old.operatorCertificate);
    if (isDeepStrictEqual(renewed, stored)) return old;
    if (stored && coversBuckets(stored, name) && !coversBuckets(renewed, name))
      throw configError(`${paths.certFile} no longer covers *.${name}`);
    log.info(`publishing the renewed certificate ${paths.certFile}`);
    return { ...old, operatorCertificate: sealCertificate(keyring, renewed, machine) };
  });
}

/** Reads the files directly or, if that fails, through root's reader. */
async function readFiles(paths: CertificatePaths): Promise<ServerCertificate> {
  try {
    return { cert: await readPem(paths.certFile), key: await readPem(paths.keyFile) };
  } catch (error) {
    const path = readerSocketOf(paths);
    if (!existsSync(path)) throw error;
    const socket = connect({ path, signal: AbortSignal.timeout(READER_TIMEOUT_MS) });
    const both = await text(socket.on("error", () => {})).catch(() => "");
    // The reader sends both files as one text. The parser picks the PEM blocks of each kind from
    // it.
    if (both !== "") return { cert: both, key: both };
    throw configError(`cannot read ${paths.certFile}; see journalctl -u 'kelp-certificate@*'`);
  }
}
