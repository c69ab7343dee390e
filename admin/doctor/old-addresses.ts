/** Finds the access rules and settings that name an address or a subnet that the hosts have left. */
import { decodeUtf8Lossy } from "../../cluster/base/bytes.ts";
import { listCentralConfig } from "../../cluster/coordination/central-config.ts";
import { addressesOf, readEndpoint } from "../../cluster/coordination/endpoint.ts";
import { type AddressChange, readMoves } from "../../cluster/coordination/host-moves.ts";
import { listLocalAddresses } from "../../cluster/net/floating-ip.ts";
import { parseIpRange } from "../../cluster/net/ip-range.ts";
import { attempt } from "../cluster/probes.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { openFileSystems } from "../files/file-systems.ts";
import { openIndex, openWebhooks } from "../s3/gateway.ts";
import { openRemotes } from "../s3/remotes.ts";
import { openUsers } from "../s3/users.ts";
import { formatBucketName } from "../view/buckets.ts";
import { json, text } from "../view/json-schema.ts";

const SEARCH_TIMEOUT_MS = 30_000;

/** Reports `subject`, with the command `fix`, if `text` contains an old address. */
type Check = (subject: string, text: string | undefined, fix: string) => void;

/**
 * The places to search, by name. Each passes all of its texts that can hold addresses to `check`.
 */
const SOURCES: Record<string, (context: OperationContext, check: Check) => Promise<void>> = {
  async settings({ session: { client } }, check) {
    for (const { who, name, text } of await listCentralConfig(client))
      check(`setting ${name}`, text, `kelp config set ${who} ${name} VALUE`);
    const endpoint = await readEndpoint(client);
    check("floating address", `${addressesOf(endpoint)}`, "kelp endpoint set --address IP/PREFIX");
    check("proxies", endpoint?.proxies.join(), "kelp endpoint set --proxy CIDR");
  },
  async "file systems"(context, check) {
    const { fileSystems } = await openFileSystems(context);
    for (const { name, settings, grants = [] } of await fileSystems.list()) {
      check(`clients of ${name}`, settings.clients.join(), `kelp fs set ${name} --clients LIST`);
      for (const [host, addresses] of grants)
        check(`grant of ${name} to ${host}`, addresses.join(), `attach it to ${host} again`);
    }
  },
  async policies(context, check) {
    const users = await openUsers(context).list(({ message }) =>
      context.session.log.error(message),
    );
    for (const { name, policy, keys } of users) {
      const fix = `kelp user policy ${name} FILE`;
      check(`policy of user ${name}`, policy, fix);
      for (const { accessKey, policy } of keys)
        check(`policy of key ${accessKey}`, policy, `${fix} --access-key ${accessKey}`);
    }
    for await (const bucket of (await openIndex(context)).buckets.listAll()) {
      const name = formatBucketName(bucket);
      const policy = bucket.settings.get("policy");
      const fix = `kelp bucket policy ${name} FILE`;
      check(`policy of bucket ${name}`, policy && decodeUtf8Lossy(policy), fix);
    }
  },
  async "remotes and webhooks"(context, check) {
    const remotes = await openRemotes(context);
    for (const { name, url } of await remotes.list())
      check(`remote ${name}`, new URL(url).hostname, `kelp remote set ${name} --url URL`);
    const webhooks = await openWebhooks(context);
    for (const { webhook } of (await webhooks.list()) ?? [])
      check(`webhook ${webhook.name}`, new URL(webhook.url).hostname, "kelp bucket webhook --help");
  },
};

export const listOldAddresses = defineOperation({
  name: "host.old-address.list",
  summary: "List the access rules and settings that name the hosts' old addresses",
  allow: [],
  // `pending` are the moves that the cluster has not recorded yet.
  input: { pending: json.array(json.object({ from: text, to: text })) },
  output: "internal",
  async run(context, { pending }) {
    const recorded = await readMoves(context.session.client);
    const select = createOldAddressFilter([...recorded.values(), ...pending]);
    const outdated: { subject: string; addresses: string[]; fix: string }[] = [];
    const check: Check = (subject, text, fix) => {
      const addresses = select(text ?? "");
      if (addresses.length > 0) outdated.push({ subject, addresses, fix });
    };
    // A source that fails or times out is listed as unchecked, and does not fail the operation.
    const searches = Object.entries(SOURCES).map(async ([name, search]) => {
      const { error } = await attempt(context.clock, search(context, check), SEARCH_TIMEOUT_MS);
      return error === undefined ? [] : [`${name}: ${error}`];
    });
    return { unchecked: (await Promise.all(searches)).flat(), outdated };
  },
  audit: "read-only",
});

/**
 * Returns a function that lists the addresses and ranges in a text that the hosts have left. The old
 * prefix length is unknown, so this assumes that of the new subnet, or else /24 or /64.
 */
export function createOldAddressFilter(moves: readonly AddressChange[]) {
  const local = listLocalAddresses().flatMap(({ cidr }) => cidr ?? []);
  const subnetMoves = moves.map(({ from, to }) => {
    const subnet = local.find((cidr) => overlaps(cidr, to));
    const defaultPrefix = to.includes(":") ? 64 : 24;
    const prefix = subnet?.split("/")[1] ?? defaultPrefix;
    return { from: `${from}/${prefix}`, to: `${to}/${prefix}` };
  });
  const allMoves = [...moves, ...subnetMoves];
  const isOld = (range: string) =>
    allMoves.some(({ from, to }) => overlaps(range, from) && !overlaps(range, to));
  return (text: string): string[] => {
    const words = new Set(text.match(/[\w.:/]+/g));
    return [...words].filter(isOld);
  };
}

/** Whether two IP addresses or CIDR ranges overlap. Returns false if either text is not one. */
function overlaps(left: string, right: string): boolean {
  const first = parseIpRange(left);
  const second = parseIpRange(right);
  if (first === undefined || second === undefined) return false;
  return first.start.match(second.start, Math.min(first.bits, second.bits));
}
