/** The TLS options of commands that work with any ZooKeeper server. */
import { access, constants } from "node:fs/promises";
import { Option } from "@commander-js/extra-typings";
import { openKeyring, readAuthorities } from "../../agent/layout/keyring.ts";
import { CertificateFiles } from "../../cluster/auth/certificate-files.ts";
import { describeVerifyError } from "../../cluster/auth/tls-policy.ts";
import { toUsageError, usageError } from "../../cluster/base/operation-error.ts";
import { coordinatorNetwork } from "../../cluster/coordination/identity.ts";
import { type StreamNetwork, withTls } from "../../cluster/net/stream.ts";
import type { TlsPolicy } from "../../cluster/net/tls.ts";
import { DEFAULT_MACHINE } from "../../cluster/runtime/machine.ts";
import { type FlagsOf, optionGroup } from "../args/subcommand.ts";

export type TlsFlags = FlagsOf<typeof addTlsOptions>;

export const addTlsOptions = optionGroup((command) => {
  const caHelp = "use TLS, and trust the CAs in this PEM file";
  return command
    .option(
      "--key-file <path>",
      "credential or cluster key, for TLS only (default: $KELP_KEY_FILE)",
    )
    .addOption(new Option("--tls-ca <file>", caHelp).conflicts("keyFile"))
    .option("--tls-cert <file>", "with --tls-ca: PEM client certificate")
    .option("--tls-key <file>", "its private key (default: in the --tls-cert file)");
});

/**
 * Returns the network on which to reach the servers. A key file supplies only certificates: the
 * session does not sign in to the cluster's accounts. `defaultKeyFile` is skipped if it cannot be
 * read, since a plaintext port needs no key.
 */
export async function openServerNetwork(
  flags: TlsFlags,
  defaultKeyFile: string | undefined,
): Promise<StreamNetwork> {
  const { network } = DEFAULT_MACHINE;
  const { tlsCa, tlsCert, tlsKey } = flags;
  if (tlsKey !== undefined && tlsCert === undefined) throw usageError("--tls-key needs --tls-cert");
  if (tlsCa !== undefined) return withTls(network, await createPolicy(tlsCa, flags));
  if (tlsCert !== undefined) throw usageError("--tls-cert needs --tls-ca");
  const keyFile = flags.keyFile ?? (await ifReadable(defaultKeyFile));
  return keyFile === undefined ? network : coordinatorNetwork(network, await openKeyring(keyFile));
}

async function ifReadable(path: string | undefined): Promise<string | undefined> {
  if (path === undefined) return undefined;
  return await access(path, constants.R_OK).then(
    () => path,
    () => undefined,
  );
}

async function createPolicy(caFile: string, { tlsCert, tlsKey }: TlsFlags): Promise<TlsPolicy> {
  const ca = await readAuthorities(caFile, "--tls-ca must be the path of a PEM certificate");
  const own =
    tlsCert === undefined ? { cert: "", key: "" } : await readCertificate(tlsCert, tlsKey);
  const identity = { ...own, ca: [ca] };
  return {
    checksHostName: true,
    allowsPlaintext: () => false,
    identity: () => Promise.resolve(identity),
    admit: ({ certificate, error }) =>
      error === undefined
        ? { certificate, principal: undefined }
        : `the certificate ${describeVerifyError(error)}; check --tls-ca and --server`,
    watch: () => () => {},
  };
}

async function readCertificate(certFile: string, keyFile = certFile) {
  try {
    return await (await CertificateFiles.open({ certFile, keyFile })).current();
  } catch (error) {
    throw toUsageError(error);
  }
}
