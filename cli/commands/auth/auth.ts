/** `kelp auth`: issues, lists, rotates and revokes the credentials of daemons and users. */
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { isIP } from "node:net";
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import {
  CREDENTIAL_NAME,
  type CredentialEntry,
  createCredential,
  listCredentials,
  MIN_LIFETIME_MS,
  revokeCredential,
  rotateCredential,
  type SaveKey,
  shareCredential,
} from "../../../admin/security/credentials.ts";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { createKeyFile, readKeyring } from "../../../cluster/auth/key-file.ts";
import { toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { formatTime } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { ROLES } from "../../../cluster/base/principal.ts";
import { MAX_LIFETIME_MS, SHARED_ROLES } from "../../../cluster/coordination/credential-store.ts";
import { digestOf } from "../../../cluster/coordination/identity.ts";
import { renameDurably } from "../../../cluster/kv/durable-file.ts";
import { writeOutputFile } from "../../args/output-file.ts";
import { collect, parseDuration } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { perform, withContext } from "../../connect/controller.ts";
import {
  addQueryOptions,
  type ClusterSession,
  type MapFlags,
  resolveKeyFile,
  withCluster,
} from "../../connect/coordinator.ts";
import { type OutputFlags, print, printLine } from "../../output/output.ts";
import { formatFields, formatTable } from "../../output/table.ts";
import { registerClusterKey } from "./cluster-key.ts";

const DEFAULT_GRACE_MS = 3_600_000;
const MAX_HOST_LENGTH = 253;

const KEEP_SECRET = "Keep the file secret, with mode 600, and pass it with --key-file.\n";
const HOST_HELP = "host name or IP address to serve TLS on (repeatable)";
const ROLES_HELP = `
Roles:
  osd      replicate data and report to the controller; a credential named
           osd.N works only for that OSD
  gateway  read S3 users, and use the pools of the S3 gateway
  nbd      use the pools that hold volumes, and fence other block servers
  nfs      use the pools that hold file systems, and fence other NFS servers
  client   connect to the ZooKeeper port, and use the pools given with --pool
  admin    run every command, including disaster recovery
  monitor  run a standalone controller; monitors themselves use the cluster key`;

export function registerAuth(program: Command): void {
  const auth = subcommand(
    program,
    "auth",
    "manage the credentials of daemons and operators",
  ).description(
    "Manage credentials. A credential is a file with a TLS certificate for one role. Pass it " +
      "to any daemon or command with --key-file, instead of the cluster key. Certificates " +
      "renew themselves while they are in use. For S3 keys, see kelp user.",
  );
  addQueryOptions(subcommand(auth, "ls", "list credentials")).action(list);
  addQueryOptions(subcommand(auth, "create", "issue a credential"))
    .argument("<name>", "name of the credential, e.g. osd.3 or alice", parseName)
    .addOption(
      new Option("--role <role>", "what the credential allows")
        .choices(ROLES)
        .makeOptionMandatory(),
    )
    .requiredOption("--out <file>", "credential file to create")
    .option("--pool <name>", "pool that a client may use (repeatable)", collect)
    .option("--host <name>", HOST_HELP, collectHost)
    .option("--lifetime <duration>", "validity of each certificate (default: 365d)", parseLifetime)
    .addHelpText("after", ROLES_HELP)
    .action(
      async (name, { role, pool: pools = [], host: hosts, lifetime: lifetimeMs, ...flags }) => {
        const { out } = flags;
        if (existsSync(out)) throw usageError(`${out} already exists and will not be overwritten`);
        const input = { name, role, pools, hosts, lifetimeMs };
        const entry = await perform(flags, createCredential, input, saveTo(out));
        await printIssued(flags, entry, [KEEP_SECRET]);
      },
    );
  addQueryOptions(subcommand(auth, "rotate", "replace the key of a credential"))
    .description(
      "Replace the key of a credential. Copy the new file over the old one within the grace " +
        "period; running daemons switch to it without a restart.",
    )
    .argument("<name>", "name of the credential", parseName)
    .requiredOption("--out <file>", "credential file to create or replace")
    .option("--grace <duration>", "how long the old key stays valid (default: 1h)", parseDuration)
    .addOption(
      new Option("--role <role>", "expected role; needed once per new cluster key").choices(ROLES),
    )
    .option("--pool <name>", "expected pool of a client (repeatable)", collect)
    .option("--host <name>", HOST_HELP, collectHost)
    .option("--lifetime <duration>", "validity of each certificate", parseLifetime)
    .action(async (name, flags) => {
      const { out, role, pool: pools = [], grace: graceMs = DEFAULT_GRACE_MS } = flags;
      const { entry, hasWrappedKey } = await withContext(flags, async (context) => {
        await requireReplaceable(name, out, context.session);
        const input = { name, graceMs, role, pools, hosts: flags.host, lifetimeMs: flags.lifetime };
        return await runOperation(context, rotateCredential, input, saveTo(out));
      });
      const until = `${formatTime(Date.now() + graceMs)} UTC`;
      await printIssued(flags, entry, [
        `Copy the file over the old one${graceMs === 0 || hasWrappedKey ? " now" : ""}.\n`,
        ...(graceMs > 0 ? [`Daemons accept the old key until ${until}.\n`] : []),
      ]);
    });
  addQueryOptions(subcommand(auth, "revoke", "revoke a credential and close its connections"))
    .alias("rm")
    .argument("<name>", "name of the credential", parseName)
    .option("--force", "revoke a name that is not listed, e.g. after disaster recovery")
    .action(async (name, flags) => {
      const result = await perform(flags, revokeCredential, { name, force: flags.force });
      await printLine(flags, result, `revoked credential "${name}"`);
    });
  addQueryOptions(subcommand(auth, "ca", "print the certificate of the cluster's CA")).action(
    printAuthority,
  );
  const tokenSummary = "print the token for Prometheus service discovery";
  addQueryOptions(subcommand(auth, "prometheus-token", tokenSummary)).action(printPrometheusToken);
  registerIdempotentCommands(auth);
  registerClusterKey(auth);
}

async function printPrometheusToken(flags: MapFlags): Promise<void> {
  await withCluster(flags, async ({ keyring }) => {
    const token = toHex(keyring.secret("prometheusToken"));
    await printLine(flags, { token }, token);
  });
}

/** These commands can run before every start of a container. */
function registerIdempotentCommands(auth: Command): void {
  subcommand(auth, "create-key", "create a cluster key file, unless it exists")
    .argument("<file>", "key file")
    .option("--json", "print the result as JSON")
    .action(createKey);
  const roleOption = new Option("--role <role>", "what the credential allows");
  addQueryOptions(subcommand(auth, "get-or-create", "fetch a credential that replicas share"))
    .description(
      "Write the file of a shared credential, and issue the credential if it does not exist. " +
        "Every run obtains the same key until the credential is rotated or revoked. Needs the " +
        "cluster key or an admin credential.",
    )
    .argument("<name>", "name of the credential, e.g. gateways", parseName)
    .addOption(roleOption.choices(SHARED_ROLES).makeOptionMandatory())
    .requiredOption("--out <file>", "credential file to create or replace")
    .option("--host <name>", HOST_HELP, collectHost)
    .action((name, { role, host: hosts, ...flags }) =>
      withContext(flags, async (context) => {
        await requireReplaceable(name, flags.out, context.session);
        const { text, entry } = await runOperation(context, shareCredential, { name, role, hosts });
        await writeOutputFile(flags.out, [utf8(text)]);
        await printIssued(flags, entry, [KEEP_SECRET]);
      }),
    );
}

async function createKey(file: string, flags: OutputFlags): Promise<void> {
  const isNew = !existsSync(file);
  if (isNew) await createKeyFile(file);
  else (await readKeyring(file)).requireClusterKey();
  await printLine(flags, { file, isNew }, `${file} (${isNew ? "created" : "existing"})`);
}

async function list(flags: MapFlags): Promise<void> {
  const entries = await perform(flags, listCredentials, {});
  const columns = ["NAME", "ROLE", "EXPIRES (UTC)", "POOLS"].map((title) => ({ title }));
  const rows = entries.map(({ name, role, expiresAtMs, pools }) => [
    name,
    role,
    expiresAtMs < Date.now() ? "expired" : formatTime(expiresAtMs),
    pools.join(", "),
  ]);
  await print(flags, entries, (_, options) =>
    rows.length === 0
      ? ["no credentials; issue one with kelp auth create\n"]
      : formatTable(columns, rows, options),
  );
}

async function requireReplaceable(
  name: string,
  out: string,
  session: ClusterSession,
): Promise<void> {
  if (!existsSync(out) || (await isFileOf(name, out, session))) return;
  const problem = `${out} is not the file of this cluster's credential "${name}"`;
  throw usageError(`${problem} and will not be overwritten`);
}

async function isFileOf(name: string, path: string, { keyring }: ClusterSession): Promise<boolean> {
  const owners = keyring.generations.map((each) => digestOf(each, "owner"));
  return (await readKeyring(path)).generations.some(
    ({ credential }) =>
      credential?.principal.name === name && owners.includes(credential.ownerDigest),
  );
}

/** Prints the CA's certificate from the key file alone, so the cluster need not be running. */
async function printAuthority(flags: MapFlags): Promise<void> {
  const keyring = await openKeyring(resolveKeyFile(flags));
  const pem = await keyring.exportAuthorities();
  await print(flags, { certificate: pem }, () => [pem]);
}

/** Syncs a temporary file, and renames it into place once the credential is recorded. */
function saveTo(out: string): SaveKey {
  return async (text, keyId) => {
    const pending = `${out}.${keyId.slice(0, 8)}`;
    await writeOutputFile(pending, [utf8(text)]);
    const hint = `If kelp auth ls --json shows the key ID ${keyId}, rename ${pending} to ${out}. Otherwise delete it.`;
    return { hint, commit: () => renameDurably(pending, out), discard: () => rm(pending) };
  };
}

async function printIssued(
  flags: MapFlags & { readonly out: string },
  entry: CredentialEntry,
  advice: readonly string[],
): Promise<void> {
  const pools = entry.pools.length === 0 ? "" : ` (${entry.pools.join(", ")})`;
  await print(flags, { ...entry, file: flags.out }, () => [
    ...formatFields([
      ["name", entry.name],
      ["role", `${entry.role}${pools}`],
      ["expires", `${formatTime(entry.expiresAtMs)} UTC, unless renewed by use`],
      ["file", flags.out],
    ]),
    "\n",
    ...advice,
  ]);
}

export function parseName(text: string): string {
  if (CREDENTIAL_NAME.test(text)) return text;
  throw new InvalidArgumentError('Expected up to 48 lower-case letters, digits, ".", "_" or "-".');
}

export function parseLifetime(text: string): number {
  const lifetimeMs = parseDuration(text);
  if (lifetimeMs >= MIN_LIFETIME_MS && lifetimeMs <= MAX_LIFETIME_MS) return lifetimeMs;
  throw new InvalidArgumentError("Expected a duration from 10s to 3650d.");
}

function collectHost(text: string, previous?: readonly string[]): string[] {
  const isName = /^(?:\*\.)?[a-z0-9][a-z0-9.-]*$/i.test(text) && text.length <= MAX_HOST_LENGTH;
  if (isName || (isIP(text) !== 0 && !text.includes("%"))) return collect(text, previous);
  throw new InvalidArgumentError("Expected a host name or an IP address, without a port.");
}
