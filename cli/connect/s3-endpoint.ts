/** Finds the server and credentials for `kelp s3`, `kelp env` and `kelp bench s3`. */

import { randomBytes } from "node:crypto";
import { InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { endpointsOf } from "../../agent/layout/daemons.ts";
import { DIRECTORY_HELP, findLayout, resolveDirectory } from "../../agent/layout/data-directory.ts";
import { readAuthorities } from "../../agent/layout/keyring.ts";
import { caPath, keyPath } from "../../agent/layout/layout.ts";
import { findDefaultUser } from "../../agent/local/bootstrap.ts";
import { DEFAULT_REGION } from "../../client/s3/protocol/signing.ts";
import type { S3Endpoint } from "../../client/s3/s3-client.ts";
import { errorWithHint, usageError } from "../../cluster/base/operation-error.ts";
import {
  type AdvertisedUrl,
  advertiseUrl,
  type Endpoint,
  tryReadEndpoint,
} from "../../cluster/coordination/endpoint.ts";
import { readRegistrations } from "../../cluster/coordination/registration.ts";
import { HTTPS_PORT } from "../../cluster/net/tcp.ts";
import { findUnscopedKey } from "../../gateway/users/user.ts";
import { UserSeal } from "../../gateway/users/user-seal.ts";
import { UserStore } from "../../gateway/users/user-store.ts";
import { type FlagsOf, optionGroup } from "../args/subcommand.ts";
import { type ClusterSession, withCluster } from "./coordinator.ts";

export type EndpointFlags = FlagsOf<typeof addEndpointOptions>;

type Credentials = Pick<Required<S3Endpoint>, "accessKey" | "secretKey" | "sessionToken">;

/** `fallback` describes the server that is used without --endpoint. */
export const addEndpointOptions = optionGroup((command, fallback: string) =>
  command
    .addOption(
      new Option("--endpoint <url>", `S3 server (default: ${fallback})`)
        .argParser((text) => parseEndpointUrl(text))
        .conflicts("dir"),
    )
    .option("--dir <path>", DIRECTORY_HELP)
    .option("--access-key <key>", "access key (default with an endpoint: $AWS_ACCESS_KEY_ID)")
    .option("--secret-key <key>", "secret key (default with an endpoint: $AWS_SECRET_ACCESS_KEY)")
    .option("--region <name>", "region (default with an endpoint: $AWS_REGION or us-east-1)")
    .option("--ca-bundle <file>", "CAs to trust (default with an endpoint: $AWS_CA_BUNDLE)"),
);

function parseEndpointUrl(text: string, prefix = ""): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url !== undefined && /^https?:$/.test(url.protocol) && url.href === `${url.origin}/`) {
    return url;
  }
  const expected = "Expected a URL without a path, such as http://127.0.0.1:9000.";
  throw new InvalidArgumentError(prefix + expected);
}

/** Applies the endpoint variables of the AWS SDKs, unless an option already selects a server. */
export function withEndpointVariable(flags: EndpointFlags): EndpointFlags {
  const name = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"].find((each) => process.env[each]);
  if (name === undefined || flags.endpoint !== undefined || flags.dir !== undefined) return flags;
  const text = process.env[name] ?? "";
  return { ...flags, endpoint: parseEndpointUrl(text, `'${text}' is not valid for ${name}. `) };
}

/** The AWS_* keys apply only with an endpoint, since they may be meant for another server. */
export async function resolveEndpoint(
  flags: EndpointFlags,
): Promise<[URL, Required<S3Endpoint>, AdvertisedUrl]> {
  const url = flags.endpoint ?? findLocalGateway(flags.dir);
  const env = flags.endpoint === undefined ? {} : process.env;
  const isLocalUser = !(flags.endpoint || flags.accessKey || flags.secretKey);
  const [credentials, named] = isLocalUser
    ? await readDefaults(flags.dir, url)
    : [readCredentials(flags, env)];
  const { AWS_REGION, AWS_DEFAULT_REGION, AWS_CA_BUNDLE } = env;
  const region = flags.region || AWS_REGION || AWS_DEFAULT_REGION || DEFAULT_REGION;
  if (!/^[\w-]+$/.test(region)) throw usageError(`invalid region "${region}"`);
  const isTls = url.protocol === "https:";
  const host = url.hostname.replace(/^\[|\]$/g, "");
  const port = Number(url.port || (isTls ? 443 : 80));
  const defaultCa = flags.endpoint ? AWS_CA_BUNDLE : caPath(findDirectory(flags.dir));
  const caFile = flags.caBundle ?? defaultCa;
  const ca = isTls && caFile ? await readCaBundle(caFile) : undefined;
  return [
    url,
    { host, port, isTls, ca, region, ...credentials },
    advertiseUrl({ origin: url.origin, caFile: ca?.file }, named),
  ];
}

async function readCaBundle(file: string): Promise<S3Endpoint["ca"]> {
  return { file, pem: await readAuthorities(file, `cannot read CA certificates from ${file}`) };
}

function readCredentials(flags: EndpointFlags, env: NodeJS.ProcessEnv): Credentials {
  const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN } = env;
  const { accessKey = AWS_ACCESS_KEY_ID, secretKey = AWS_SECRET_ACCESS_KEY } = flags;
  // A session token belongs to the access key in the environment.
  const sessionToken = flags.accessKey === undefined ? AWS_SESSION_TOKEN : undefined;
  if (accessKey && secretKey) return { accessKey, secretKey, sessionToken };
  throw errorWithHint(
    "INVALID",
    `no ${accessKey ? "secret" : "access"} key specified`,
    "Use --access-key and --secret-key. With an endpoint, you can set AWS_ACCESS_KEY_ID and " +
      "AWS_SECRET_ACCESS_KEY instead.",
  );
}

function findDirectory(dir: string | undefined): string {
  return findLayout(dir)?.directory ?? resolveDirectory(dir);
}

function findLocalGateway(dir: string | undefined): URL {
  const layout = findLayout(dir)?.layout;
  const url = layout && endpointsOf(layout).s3;
  if (url) return new URL(url);
  throw errorWithHint(
    "INVALID",
    `no local cluster with a gateway exists in ${findDirectory(dir)}`,
    "Run kelp up, or pass its data directory with --dir PATH. For another S3 server, use " +
      "--endpoint URL.",
  );
}

/** The daemons of a storage host can write any gateway address into its layout (invariant S33). */
async function requireRegisteredGateway(client: ClusterSession["client"], url: URL): Promise<void> {
  const gateways = await readRegistrations(client, "gateway");
  const address = `${url.hostname}:${url.port || HTTPS_PORT}`;
  if ([...gateways.values()].some((gateway) => gateway.address === address)) return;
  throw errorWithHint("FAILED", `no gateway is running at ${address}`, "See kelp endpoint ls.");
}

function readDefaults(
  dir: string | undefined,
  url: URL,
): Promise<[Credentials, Endpoint | undefined]> {
  const directory = findDirectory(dir);
  return withCluster({ dir: directory }, async ({ client, keyring, keyFile }) => {
    if (keyFile !== keyPath(directory)) await requireRegisteredGateway(client, url);
    const users = new UserStore({ client, seal: new UserSeal(keyring), randomBytes });
    const found = findUnscopedKey(await findDefaultUser(users));
    if (found) {
      const { accessKey, secretKey } = found;
      const credentials = { accessKey, secretKey: secretKey.reveal(), sessionToken: undefined };
      return [credentials, await tryReadEndpoint(client)];
    }
    const problem = "the default user has no access key without a policy";
    throw errorWithHint("FAILED", problem, "Use --access-key and --secret-key.");
  });
}
