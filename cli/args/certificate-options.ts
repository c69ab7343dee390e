/** The options that name the operator's certificate for an HTTPS port. */
import type { CertificatePaths } from "../../cluster/auth/certificate-files.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { type FlagsOf, optionGroup } from "./subcommand.ts";

export type CertificateFlags = FlagsOf<typeof addCertificateOptions>;

export const addCertificateOptions = optionGroup((command) =>
  command
    .option("--tls-cert <file>", "serve HTTPS with this PEM certificate or chain")
    .option("--tls-key <file>", "PEM private key for --tls-cert"),
);

export function readCertificatePaths(flags: CertificateFlags): CertificatePaths | undefined {
  const { tlsCert: certFile, tlsKey: keyFile } = flags;
  if (certFile !== undefined && keyFile !== undefined) return { certFile, keyFile };
  if (certFile === undefined && keyFile === undefined) return undefined;
  throw usageError("--tls-cert and --tls-key must be given together");
}
