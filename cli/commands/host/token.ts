/** `kelp token`: creates, lists and revokes the tokens with which hosts join. */
import { type Command, InvalidArgumentError } from "@commander-js/extra-typings";
import { createToken, DEFAULT_TOKEN_LIFETIME_MS } from "../../../agent/host/admission.ts";
import { parseToken } from "../../../agent/host/join-protocol.ts";
import { formatTime } from "../../../cluster/base/format.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { HOST_ROLES, type HostRole } from "../../../cluster/coordination/host-store.ts";
import { listTokens, revokeToken, tokenIdOf } from "../../../cluster/coordination/join-tokens.ts";
import { parseDuration } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { withCluster } from "../../connect/coordinator.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { print } from "../../output/output.ts";
import { formatTable } from "../../output/table.ts";

const MAX_LIFETIME_MS = 365 * 86_400_000;

const ROLES_HELP = `
Roles:
  monitor  receive the cluster key, which grants full access, and run a monitor
           when the cluster needs one
  osd      run an OSD on each disk
  gateway  run an S3 gateway, which can read every S3 secret key

Only the token is printed to standard output.`;

interface CreateFlags extends MapFlags {
  readonly roles?: readonly HostRole[];
  readonly lifetime?: number;
}

export function registerToken(program: Command): void {
  const token = subcommand(program, "token", "manage the tokens with which hosts join");
  addQueryOptions(subcommand(token, "create", "create a token for kelp join"))
    .option("--roles <list>", `roles that it grants (default: ${HOST_ROLES})`, parseRoles)
    .option("--lifetime <duration>", "how long it is valid (default: 24h)", parseLifetime)
    .addHelpText("after", ROLES_HELP)
    .action(create);
  addQueryOptions(subcommand(token, "ls", "list the tokens that are valid")).action(list);
  addQueryOptions(subcommand(token, "rm", "revoke a token; hosts that have joined stay"))
    .alias("revoke")
    .argument("<id>", "ID from kelp token ls, or the token itself")
    .action(revoke);
}

function create(flags: CreateFlags): Promise<void> {
  const { roles = HOST_ROLES, lifetime = DEFAULT_TOKEN_LIFETIME_MS } = flags;
  return withCluster(flags, async (session) => {
    const created = await createToken(session, roles, lifetime);
    await print(flags, created, ({ token }) => [`${token}\n`]);
  });
}

function list(flags: MapFlags): Promise<void> {
  return withCluster(flags, async ({ client }) => {
    const tokens = [...(await listTokens(client))]
      .map(([id, { roles, expiresAtMs }]) => ({ id, roles, expiresAtMs }))
      .filter(({ expiresAtMs }) => expiresAtMs > Date.now());
    const columns = ["ID", "ROLES", "EXPIRES (UTC)"].map((title) => ({ title }));
    const rows = tokens.map((each) => [each.id, each.roles.join(), formatTime(each.expiresAtMs)]);
    await print(flags, tokens, (_, options) =>
      rows.length === 0
        ? ["no tokens; create one with kelp token create\n"]
        : formatTable(columns, rows, options),
    );
  });
}

function revoke(text: string, flags: MapFlags): Promise<void> {
  const secret = parseToken(text)?.secret;
  const id = secret === undefined ? text : tokenIdOf(secret);
  return withCluster(flags, async ({ client }) => {
    if (!(await listTokens(client)).has(id)) {
      throw errorWithHint("REJECTED", `token ${id} does not exist`, "See kelp token ls.");
    }
    await revokeToken(client, id);
    await print(flags, { id }, () => [`revoked token ${id}\n`]);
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
  if (lifetimeMs > 0 && lifetimeMs <= MAX_LIFETIME_MS) return lifetimeMs;
  throw new InvalidArgumentError("Expected a positive duration of up to 365d.");
}
