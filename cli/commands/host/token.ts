/** `kelp host add` and `kelp host token`: create, list and revoke the tokens with which hosts join. */
import { type Command, InvalidArgumentError } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import {
  createJoinToken,
  MAX_TOKEN_LIFETIME_MS,
  removeJoinToken,
  suggestHostRoles,
} from "../../../admin/security/credentials.ts";
import { DEFAULT_TOKEN_LIFETIME_MS } from "../../../agent/host/admission.ts";
import { formatQuantity, formatTime } from "../../../cluster/base/format.ts";
import {
  DEFAULT_TOKEN_ROLES,
  HOST_ROLES,
  type HostRole,
  readJoinedHosts,
} from "../../../cluster/coordination/host-store.ts";
import { listTokens } from "../../../cluster/coordination/join-tokens.ts";
import { parseCount, parseDuration } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { perform, withContext } from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags, withCluster } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { formatTable } from "../../output/table.ts";

const ADD_HELP = `
Roles:
  monitor  receive the cluster key, which grants full access, and run a monitor
           when the cluster needs one
  osd      run an OSD on each disk
  gateway  run an S3 gateway, which can read every S3 secret key
  nbd      run a block server, which can read and write every volume
  nfs      run an NFS server, which can read and write every file system

The default roles are ${DEFAULT_TOKEN_ROLES}. Until three hosts have the monitor role,
it is added too, except with --uses, --token-only or --json.`;

export function registerHostAdd(parent: Command): void {
  addQueryOptions(subcommand(parent, "add", "print the command with which another host joins"))
    .option("--token-only", "print only the token, for scripts")
    .option("--roles <list>", "roles of the new host", parseRoles)
    .option("--rack <name>", "rack of the new host")
    .option("--lifetime <duration>", "how long the token is valid (default: 24h)", parseLifetime)
    .option(
      "--uses <n>",
      "how many hosts may join (default: 1 with the monitor role, else any)",
      parseCount,
    )
    .addHelpText("after", ADD_HELP)
    .action(({ lifetime: lifetimeMs = DEFAULT_TOKEN_LIFETIME_MS, uses, ...flags }) =>
      withContext(flags, async (context) => {
        // The monitor role grants the cluster key, so scripts and reusable tokens must ask for it.
        const isExplicit = flags.roles || flags.tokenOnly || flags.json || uses;
        const roles = isExplicit ? flags.roles : await suggestHostRoles(context.session.client);
        const input = { roles, lifetimeMs, uses, rack: flags.rack };
        const created = await runOperation(context, createJoinToken, input);
        await print(flags, created, () =>
          flags.tokenOnly ? [`${created.token}\n`] : formatJoinSteps(created),
        );
      }),
    );
}

export function registerHostReplace(parent: Command): void {
  addQueryOptions(
    subcommand(parent, "replace", "print the command with which a machine replaces a host"),
  )
    .argument("<host>", "name of the dead or reinstalled host")
    .option("--roles <list>", "the host's roles, if its record is lost or not trusted", parseRoles)
    .action(async (host, { roles, ...flags }) => {
      const input = { host, roles, lifetimeMs: DEFAULT_TOKEN_LIFETIME_MS };
      const created = await perform(flags, createJoinToken, input);
      await print(flags, created, () => formatJoinSteps(created, host));
    });
}

const OLD_KEY_WARNING = `
The old system disk holds the cluster key. If it is no longer in use, erase it.
If you cannot, run kelp auth rotate-cluster-key afterwards.
`;

function formatJoinSteps(
  { token, roles, usesLeft, expiresAtMs }: Awaited<ReturnType<typeof createJoinToken.run>>,
  rejoiningHost?: string,
): string[] {
  const hosts = usesLeft === undefined ? "any number of hosts" : formatQuantity(usesLeft, "host");
  return [
    rejoiningHost
      ? `Install Kelp on the machine that becomes ${rejoiningHost}. It may have another address.\n` +
        "Attach the surviving disks without formatting them, and a blank disk for each\nlost one. Then run this there, with all of their devices or mount points:\n"
      : "Install Kelp on the new host, and run this there. DIR may be a blank device:\n",
    `  kelp join ${token}${roles.includes("osd") ? " --disk /dev/NAME..." : ""}\n\n`,
    `The token works for ${hosts}, until ${formatTime(expiresAtMs)} UTC.\n`,
    `Keep it secret: it grants the roles ${roles.join(", ")}.\n`,
    roles.includes("monitor") ? "The monitor role includes the cluster key.\n" : "",
    rejoiningHost && roles.includes("monitor") ? OLD_KEY_WARNING : "",
  ];
}

export function registerToken(parent: Command): void {
  const token = subcommand(parent, "token", "list or revoke the tokens of kelp host add");
  addQueryOptions(subcommand(token, "ls", "list the tokens that are valid")).action(list);
  addQueryOptions(subcommand(token, "rm", "revoke a token; hosts that have joined stay"))
    .alias("revoke")
    .argument("<id>", "ID from kelp host token ls, or the token itself")
    .action(async (idOrToken, flags) => {
      const result = await perform(flags, removeJoinToken, { idOrToken });
      await print(flags, result, ({ id }) => [`revoked token ${id}\n`]);
    });
}

function list(flags: MapFlags): Promise<void> {
  return withCluster(flags, async ({ client }) => {
    const names = new Map([...(await readJoinedHosts(client))].map(([name, { id }]) => [id, name]));
    const tokens = [...(await listTokens(client))]
      .map(([id, { roles, expiresAtMs, usesLeft, hostId, rack }]) => {
        const host = hostId === undefined ? undefined : (names.get(hostId) ?? "a removed host");
        return { id, roles, expiresAtMs, usesLeft, host, rack };
      })
      .filter(({ expiresAtMs }) => expiresAtMs > Date.now());
    const columns = ["ID", "ROLES", "USES LEFT", "EXPIRES (UTC)"].map((title) => ({ title }));
    const rows = tokens.map(({ host, roles, rack, ...each }) => [
      each.id,
      host ? `rejoin of ${host}` : roles.join() + (rack ? ` in ${rack}` : ""),
      `${each.usesLeft ?? "any"}`,
      formatTime(each.expiresAtMs),
    ]);
    await print(flags, tokens, (_, options) =>
      rows.length === 0
        ? ["no tokens; create one with kelp host add\n"]
        : formatTable(columns, rows, options),
    );
  });
}

function parseRoles(text: string): HostRole[] {
  const names = new Set(text.split(","));
  const roles = HOST_ROLES.filter((role) => names.has(role));
  if (roles.length === names.size) return roles;
  throw new InvalidArgumentError(`Expected a comma-separated subset of ${HOST_ROLES}.`);
}

function parseLifetime(text: string): number {
  const lifetimeMs = parseDuration(text);
  if (lifetimeMs > 0 && lifetimeMs <= MAX_TOKEN_LIFETIME_MS) return lifetimeMs;
  throw new InvalidArgumentError("Expected a positive duration of up to 365d.");
}
