/** The options that name the operator's certificate for an HTTPS port. */
import type { Command } from "commander";
import type { CertificatePaths } from "../../cluster/auth/certificate-files.ts";
import { usageError } from "../../cluster/base/operation-error.ts";

export interface CertificateFlags {
  readonly tlsCert?: string;
  readonly tlsKey?: string;
}

export function addCertificateOptions(command: Command): Command {
  return command
    .option("--tls-cert <file>", "serve HTTPS with this PEM certificate or chain")
    .option("--tls-key <file>", "PEM private key for --tls-cert");
}

export function readCertificatePaths(flags: CertificateFlags): CertificatePaths | undefined {
  const { tlsCert: certFile, tlsKey: keyFile } = flags;
  if (certFile !== undefined && keyFile !== undefined) return { certFile, keyFile };
  if (certFile === undefined && keyFile === undefined) return undefined;
  throw usageError("--tls-cert and --tls-key must be given together");
}
