/** `kelp token`: creates, lists and revokes the tokens with which hosts join. */
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import {
  createJoinToken,
  MAX_TOKEN_LIFETIME_MS,
  removeJoinToken,
} from "../../../admin/operations/credentials.ts";
import { DEFAULT_TOKEN_LIFETIME_MS } from "../../../agent/host/admission.ts";
import { formatTime } from "../../../cluster/base/format.ts";
import {
  DEFAULT_TOKEN_ROLES,
  HOST_ROLES,
  type HostRole,
  readJoinedHosts,
} from "../../../cluster/coordination/host-store.ts";
import { listTokens } from "../../../cluster/coordination/join-tokens.ts";
import { parseCount, parseDuration } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { perform } from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags, withCluster } from "../../connect/coordinator.ts";
import { print, printLine } from "../../output/output.ts";
import { formatTable } from "../../output/table.ts";

const ROLES_HELP = `
Roles:
  monitor  receive the cluster key, which grants full access, and run a monitor
           when the cluster needs one
  osd      run an OSD on each disk
  gateway  run an S3 gateway, which can read every S3 secret key
  nbd      run a block server, which can read and write every volume
  nfs      run an NFS server, which can read and write every file system

Only the token is printed to standard output.`;

export function registerToken(program: Command): void {
  const token = subcommand(program, "token", "manage the tokens with which hosts join");
  addQueryOptions(subcommand(token, "create", "create a token for kelp join"))
    .option("--roles <list>", `roles that it grants (default: ${DEFAULT_TOKEN_ROLES})`, parseRoles)
    .option("--lifetime <duration>", "how long it is valid (default: 24h)", parseLifetime)
    .option(
      "--uses <n>",
      "how many hosts may join (default: 1 with the monitor role, else any)",
      parseCount,
    )
    .addOption(
      new Option(
        "--host <name>",
        "let this existing host rejoin, with its roles and OSDs",
      ).conflicts("uses"),
    )
    .addHelpText("after", ROLES_HELP)
    .action(async ({ roles, lifetime = DEFAULT_TOKEN_LIFETIME_MS, ...flags }) => {
      const created = await perform(flags, createJoinToken, {
        roles,
        lifetimeMs: lifetime,
        uses: flags.uses,
        host: flags.host,
      });
      await printLine(flags, created, created.token);
    });
  addQueryOptions(subcommand(token, "ls", "list the tokens that are valid")).action(list);
  addQueryOptions(subcommand(token, "rm", "revoke a token; hosts that have joined stay"))
    .alias("revoke")
    .argument("<id>", "ID from kelp token ls, or the token itself")
    .action(async (idOrToken, flags) => {
      const result = await perform(flags, removeJoinToken, { idOrToken });
      await print(flags, result, ({ id }) => [`revoked token ${id}\n`]);
    });
}

function list(flags: MapFlags): Promise<void> {
  return withCluster(flags, async ({ client }) => {
    const names = new Map([...(await readJoinedHosts(client))].map(([name, { id }]) => [id, name]));
    const tokens = [...(await listTokens(client))]
      .map(([id, { roles, expiresAtMs, usesLeft, hostId }]) => {
        const host = hostId === undefined ? undefined : (names.get(hostId) ?? "a removed host");
        return { id, roles, expiresAtMs, usesLeft, host };
      })
      .filter(({ expiresAtMs }) => expiresAtMs > Date.now());
    const columns = ["ID", "ROLES", "USES LEFT", "EXPIRES (UTC)"].map((title) => ({ title }));
    const rows = tokens.map((each) => [
      each.id,
      each.host ? `rejoin of ${each.host}` : each.roles.join(),
      `${each.usesLeft ?? "any"}`,
      formatTime(each.expiresAtMs),
    ]);
    await print(flags, tokens, (_, options) =>
      rows.length === 0
        ? ["no tokens; create one with kelp token create\n"]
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
