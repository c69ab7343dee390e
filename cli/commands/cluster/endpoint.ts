/** `kelp endpoint`: the name, floating address and certificate that clients use. */
import { lookup } from "node:dns/promises";
import { resolve } from "node:path";
import type { Command } from "@commander-js/extra-typings";
import { getEndpoint, removeEndpoint, setEndpoint } from "../../../admin/cluster/endpoint.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { describeHolders } from "../../../admin/view/address-holders.ts";
import type { EndpointStatus, EndpointView } from "../../../admin/view/endpoint-schemas.ts";
import {
  isInSharedDirectory,
  updateCertificateReader,
} from "../../../agent/host/certificate-reader.ts";
import { findLayout } from "../../../agent/layout/data-directory.ts";
import { isLocalAddress } from "../../../agent/layout/preflight.ts";
import { readPem } from "../../../cluster/auth/certificate-files.ts";
import { formatTime } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { ipOf } from "../../../cluster/coordination/endpoint.ts";
import { readJoinedHosts } from "../../../cluster/coordination/host-store.ts";
import { parseCount } from "../../args/parsers.ts";
import { addConfirmOption, type FlagsOf, subcommand } from "../../args/subcommand.ts";
import { type CommandContext, perform, withContext } from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { formatFields, type TableOptions } from "../../output/table.ts";
import { wrapLine } from "../../output/text.ts";
import { registerServerList } from "./server-list.ts";

export function registerEndpoint(program: Command): void {
  const endpoint = subcommand(program, "endpoint", "give the cluster one name and address");
  declareSet(endpoint).action(runSet);
  addQueryOptions(subcommand(endpoint, "info", "show the URLs, address and certificate")).action(
    async (flags) => print(flags, await perform(flags, getEndpoint, {}), formatStatus),
  );
  registerServerList(endpoint);
  addConfirmOption(addQueryOptions(subcommand(endpoint, "rm", "remove the endpoint"))).action(
    (flags) =>
      withContext(flags, async (context) => {
        const result = await runOperation(context, removeEndpoint, {});
        const local = await findLocalHost(context, flags.dir);
        if (local) await updateCertificateReader(local.directory);
        await print(flags, result, () => []);
      }),
  );
}

function declareSet(endpoint: Command) {
  return addQueryOptions(subcommand(endpoint, "set", "set or change the endpoint on all hosts"))
    .option("--name <name>", "DNS name, such as s3.example.com")
    .option("--address <ip/prefix...>", "floating addresses, which spread over the working hosts")
    .option("--no-address", "remove the floating addresses")
    .option("--cert <file>", "PEM certificate chain for the name; watched for renewals")
    .option("--key <file>", "PEM private key for --cert")
    .option("--no-cert", "use a certificate from the cluster's CA")
    .option("--proxy <cidr...>", "trust these reverse proxies, and accept their plain HTTP")
    .option("--no-proxy", "remove the proxies")
    .option(
      "--port <port>",
      "port in the S3 URL, such as 443 (default: the gateways', or 443 with a proxy)",
      parseCount,
    )
    .option("--dashboard-url <url>", "URL of the dashboard behind a proxy")
    .addHelpText("after", "\nSettings that you omit keep their values.");
}

async function runSet(flags: FlagsOf<typeof declareSet>): Promise<void> {
  const { name, address, cert, key, proxy, port, dashboardUrl } = flags;
  const paths = cert && key ? { certFile: resolve(cert), keyFile: resolve(key) } : undefined;
  if (!paths && (typeof cert === "string" || key !== undefined))
    throw usageError("--cert and --key must be given together");
  const input = {
    name,
    port,
    dashboardUrl,
    addresses: address === false ? [] : address?.join().split(","),
    proxies: proxy === false ? [] : proxy,
    ...(cert === false && { cert: "" }),
    ...(paths && { cert: await readPem(paths.certFile), key: await readPem(paths.keyFile) }),
  };
  const status = await withContext(flags, async (context) => {
    const local = await findLocalHost(context, flags.dir);
    // In a directory such as /tmp, any user could supply the next certificate.
    const host = Object.values(paths ?? {}).some(isInSharedDirectory) ? undefined : local?.name;
    const result = await runOperation(context, setEndpoint, input, paths && { host, ...paths });
    if (local && cert !== undefined) await updateCertificateReader(local.directory, paths);
    return result;
  });
  await print(flags, status, formatStatus);
  if (!flags.json && (name || address)) await checkDns(status.endpoint);
}

/** Returns this machine's host if its agent can write the endpoint record. */
async function findLocalHost({ session }: CommandContext, dir: string | undefined) {
  const { directory = "", layout } = findLayout(dir) ?? {};
  if (layout?.cluster !== session.cluster.id || !layout.member?.hasClusterKey) return undefined;
  if (!session.keyring.hasClusterKey) return undefined;
  // A storage host can put any name and role in its layout, to get the private key (invariant S33).
  const { name } = layout.member;
  const record = (await readJoinedHosts(session.client)).get(name);
  const isMonitorHost = record?.roles.includes("monitor") && (await isLocalAddress(record.address));
  return isMonitorHost ? { directory, name } : undefined;
}

/** Only warns, because the clients may use another resolver. */
async function checkDns(endpoint: EndpointView): Promise<void> {
  const { name, proxies } = endpoint;
  const expected = proxies.length > 0 ? [] : endpoint.addresses.map(ipOf);
  const found = await lookup(name, { all: true }).catch(() => []);
  const missing = expected.filter((ip) => !found.some(({ address }) => address === ip)).join(", ");
  if (found.length > 0 && !missing) return;
  process.stderr.write(
    wrapLine(`kelp: ${name} does not resolve${missing && ` to ${missing}`} on this host`) +
      `  Add DNS records for ${name} and *.${name}.\n`,
  );
}

function formatStatus({ endpoint }: EndpointStatus, options: TableOptions): string[] {
  if (!endpoint) return ["No endpoint is set. To set one, run kelp endpoint set --name NAME.\n"];
  const { s3Url, certificate, certificateFiles: files } = endpoint;
  const caveat = certificate?.coversBuckets === false ? " (only with the cluster's CA)" : "";
  const renewal = files ? `from ${files.host}:${files.certFile}` : "manual, with kelp endpoint set";
  const fields = Object.entries({
    S3: s3Url,
    Buckets: s3Url.replace("//", "//BUCKET.") + caveat,
    Dashboard: endpoint.dashboardUrl,
    ...Object.fromEntries(describeHolders(endpoint, "Address")),
    Proxies: endpoint.proxies.join(", "),
    Certificate: `from ${certificate?.issuer ?? "the cluster's CA; see kelp auth ca"}`,
    Expires: certificate && `${formatTime(certificate.expiresMs)} UTC`,
    Renewal: certificate ? renewal : "automatic",
  });
  return formatFields(
    fields.flatMap(([title, value]) => (value ? [[title, value] as const] : [])),
    options,
  );
}
