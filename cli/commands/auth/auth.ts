/** `kelp auth`: issues, lists, rotates and revokes the credentials of daemons and users. */
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { isIP } from "node:net";
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { formatTime } from "../../../cluster/base/format.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import { describePrincipal, ROLES, type Role } from "../../../cluster/base/principal.ts";
import { withControllerClient } from "../../../cluster/coordination/client-messenger.ts";
import {
  type CredentialRecord,
  CredentialStore,
  DEFAULT_LIFETIME_MS,
  MAX_ADMINS,
  MAX_HOSTS,
  MAX_LIFETIME_MS,
  MAX_POOLS,
  type PreparedCredential,
  readCredential,
  SHARED_ROLES,
  type SharedRole,
} from "../../../cluster/coordination/credential-store.ts";
import { readLatestMap } from "../../../cluster/coordination/map-reader.ts";
import { renameDurably } from "../../../cluster/kv/durable-file.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { writeOutputFile } from "../../args/output-file.ts";
import { parseDuration } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { userName } from "../../connect/controller.ts";
import { type ClusterSession, resolveKeyFile, withCluster } from "../../connect/coordinator.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { type OutputFlags, print } from "../../output/output.ts";
import { formatFields, formatTable } from "../../output/table.ts";

/** Daemons check for renewal every two seconds, so a shorter certificate could expire first. */
const MIN_LIFETIME_MS = 10_000;
const DEFAULT_GRACE_MS = 3_600_000;
const AUDIT_TIMEOUT_MS = 2_000;
const MAX_HOST_LENGTH = 253;

const HOST_HELP = "host name or IP address to serve TLS on (repeatable)";
const ROLES_HELP = `
Roles:
  osd      replicate data and report to the controller; a credential named
           osd.N works only for that OSD
  gateway  read S3 users, and use the pools of the S3 gateway
  nbd      use the pools that hold volumes, and fence other NBD servers
  nfs      use the pools that hold file systems, and fence other NFS servers
  client   read and write objects in the pools given with --pool
  admin    run every command, including disaster recovery
  monitor  run a standalone controller; monitors themselves use the cluster key`;

interface CreateFlags extends MapFlags {
  readonly role: Role;
  readonly out: string;
  readonly pool?: readonly string[];
  readonly host?: readonly string[];
  readonly lifetime?: number;
}

interface RotateFlags extends MapFlags {
  readonly out: string;
  readonly grace?: number;
}

export function registerAuth(program: Command): void {
  const auth = program
    .command("auth")
    .summary("manage the credentials of daemons and operators")
    .description(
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
    .action(create);
  addQueryOptions(subcommand(auth, "rotate", "replace the key of a credential"))
    .description(
      "Replace the key of a credential. Copy the new file over the old one within the grace " +
        "period; running daemons switch to it without a restart.",
    )
    .argument("<name>", "name of the credential", parseName)
    .requiredOption("--out <file>", "credential file to create or replace")
    .option("--grace <duration>", "how long the old key stays valid (default: 1h)", parseDuration)
    .action(rotate);
  addQueryOptions(subcommand(auth, "revoke", "revoke a credential and close its connections"))
    .alias("rm")
    .argument("<name>", "name of the credential", parseName)
    .option("--force", "revoke a name that is not listed, e.g. after disaster recovery")
    .action(revoke);
  addQueryOptions(subcommand(auth, "ca", "print the certificate of the cluster's CA")).action(
    printAuthority,
  );
  const tokenSummary = "print the token for Prometheus service discovery";
  addQueryOptions(subcommand(auth, "prometheus-token", tokenSummary)).action(printPrometheusToken);
  registerIdempotentCommands(auth);
}

async function printPrometheusToken(flags: MapFlags): Promise<void> {
  await withCluster(flags, async ({ keyring }) => {
    const token = toHex(keyring.secret("prometheusToken"));
    await print(flags, { token }, () => [`${token}\n`]);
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
    .action(getOrCreate);
}

async function createKey(file: string, flags: OutputFlags): Promise<void> {
  const isNew = !existsSync(file);
  if (isNew) await createKeyFile(file);
  else (await Keyring.open(file)).requireClusterKey();
  await print(flags, { file, isNew }, () => [`${file} (${isNew ? "created" : "existing"})\n`]);
}

async function getOrCreate(
  name: string,
  flags: Omit<CreateFlags, "pool" | "lifetime"> & { readonly role: SharedRole },
): Promise<void> {
  const { role, out, host: hosts } = flags;
  if (hosts !== undefined && hosts.length > MAX_HOSTS) {
    throw usageError(`a credential can have at most ${MAX_HOSTS} hosts`);
  }
  await withCluster(flags, async (session) => {
    await requireReplaceable(name, out, session);
    const map = await readLatestMap(session.client);
    const shared = await new CredentialStore(session).getOrCreate(name, role, hosts);
    if (shared === undefined) {
      const problem = `credential "${name}" exists and is not a shared ${role} credential`;
      throw rejection(problem, "Choose another name, or revoke it.");
    }
    await writeOutputFile(out, [utf8(shared.text)]);
    if (shared.isNew) await audit(session, `created ${describePrincipal({ role, name })}`);
    await printIssued(flags, toEntry(name, shared.record, map), [
      "Keep the file secret, with mode 600, and pass it with --key-file.\n",
    ]);
  });
}

async function list(flags: MapFlags): Promise<void> {
  await withCluster(flags, async (session) => {
    const map = await readLatestMap(session.client);
    const records = await new CredentialStore(session).list();
    const entries = [...records].map(([name, record]) => toEntry(name, record, map));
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
  });
}

async function create(name: string, flags: CreateFlags): Promise<void> {
  const { role, out, pool: poolNames = [], host: hosts = [] } = flags;
  if ((role === "client") !== poolNames.length > 0) {
    throw usageError(
      role === "client" ? "--role client needs --pool" : "--pool needs --role client",
    );
  }
  if (poolNames.length > MAX_POOLS || hosts.length > MAX_HOSTS) {
    throw usageError(`a credential can have at most ${MAX_POOLS} pools and ${MAX_HOSTS} hosts`);
  }
  if (existsSync(out)) throw usageError(`${out} already exists and will not be overwritten`);
  await withCluster(flags, async (session) => {
    const store = new CredentialStore(session);
    const map = await readLatestMap(session.client);
    const pools = [...new Set(poolNames)].map((poolName) => findPool(map, poolName));
    if ((await readCredential(session.client, name)) !== undefined) {
      throw rejection(`credential "${name}" already exists`, "Replace it with kelp auth rotate.");
    }
    if (role === "admin") await requireRoomForAdmin(store);
    const lifetimeMs = flags.lifetime ?? DEFAULT_LIFETIME_MS;
    const prepared = await store.prepare(name, { role, pools, hosts, lifetimeMs });
    await save(store, prepared, flags);
    await audit(session, `created ${describePrincipal({ role, name })}`);
    await printIssued(flags, toEntry(name, prepared.record, map), [
      "Keep the file secret, with mode 600, and pass it with --key-file.\n",
    ]);
  });
}

async function rotate(name: string, flags: RotateFlags): Promise<void> {
  const { out, grace: graceMs = DEFAULT_GRACE_MS } = flags;
  if (graceMs > MAX_LIFETIME_MS) throw usageError("--grace must be at most 3650d");
  await withCluster(flags, async (session) => {
    await requireReplaceable(name, out, session);
    const store = new CredentialStore(session);
    const previous = await readCredential(session.client, name);
    if (previous === undefined) throw notFound(name, "List credentials with kelp auth ls.");
    const map = await readLatestMap(session.client);
    const prepared = await store.prepare(name, previous.record, previous);
    await save(store, prepared, { out, graceMs });
    await audit(session, `rotated ${describePrincipal({ ...previous.record, name })}`);
    const until = `${formatTime(Date.now() + graceMs)} UTC`;
    const isUrgent = graceMs === 0 || previous.record.escrow !== undefined;
    await printIssued(flags, toEntry(name, prepared.record, map), [
      `Copy the file over the old one${isUrgent ? " now" : ""}.\n`,
      ...(graceMs > 0 ? [`Daemons accept the old key until ${until}.\n`] : []),
    ]);
  });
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
  const { credential } = await Keyring.open(path);
  const { publicKey } = (await keyring.authority()).certificate;
  return credential?.principal.name === name && credential.authority.publicKey.equals(publicKey);
}

async function revoke(name: string, flags: MapFlags & { readonly force?: true }): Promise<void> {
  await withCluster(flags, async (session) => {
    const store = new CredentialStore(session);
    const stored = await readCredential(session.client, name);
    if (stored === undefined && flags.force !== true) {
      throw notFound(name, "If disaster recovery lost its record, use --force.");
    }
    if (session.keyring.credential?.principal.name === name) {
      const hint = "Use another admin credential or the cluster key.";
      throw rejection(`credential "${name}" cannot revoke itself`, hint);
    }
    await store.revoke(name);
    await audit(session, `revoked credential "${name}"`);
    await print(flags, { name }, () => [`revoked credential "${name}"\n`]);
  });
}

/** Prints the CA's certificate from the key file alone, so the cluster need not be running. */
async function printAuthority(flags: MapFlags): Promise<void> {
  const keyring = await openKeyring(resolveKeyFile(flags));
  const certificate = keyring.credential?.authority ?? (await keyring.authority()).certificate;
  const pem = certificate.toString();
  await print(flags, { certificate: pem }, () => [pem]);
}

/** Syncs a temporary file, records the credential, and then renames the file into place. */
async function save(
  store: CredentialStore,
  prepared: PreparedCredential,
  { out, graceMs }: { readonly out: string; readonly graceMs?: number },
): Promise<void> {
  // A commit that fails or is interrupted may still take effect, so this file must then remain.
  const pending = `${out}.${prepared.record.keyId.slice(0, 8)}`;
  await writeOutputFile(pending, [utf8(prepared.text)]);
  const isCommitted = await store.commit(prepared, graceMs).catch((error: Error) => {
    const hint = `If kelp auth ls --json shows the key ID ${prepared.record.keyId}, rename ${pending} to ${out}. Otherwise delete it.`;
    throw errorWithHint("FAILED", error.message, hint, error);
  });
  if (!isCommitted) {
    await rm(pending);
    throw rejection(`another command changed credential "${prepared.name}"`, "Try again.");
  }
  await renameDurably(pending, out);
}

/** Adds a cluster log event. The change is already committed, so a failure is only a warning. */
export async function audit(session: ClusterSession, text: string): Promise<void> {
  const author = session.keyring.credential?.principal.name ?? userName();
  await withControllerClient(session, (controller) =>
    controller.request({ type: "audit", author, text }, { timeoutMs: AUDIT_TIMEOUT_MS }),
  ).catch(() => process.stderr.write("kelp: cannot record the change in the cluster log\n"));
}

async function requireRoomForAdmin(store: CredentialStore): Promise<void> {
  const admins = [...(await store.list()).values()].filter(({ role }) => role === "admin");
  if (admins.length < MAX_ADMINS) return;
  throw rejection(`the limit of ${MAX_ADMINS} admin credentials is reached`, "Revoke one first.");
}

function toEntry(name: string, record: CredentialRecord, map: OsdMap) {
  const { role, hosts, keyId, createdMs, expiresAtMs } = record;
  const names = new Map([...map.poolSettings].map(([id, pool]) => [id as number, pool.name]));
  const pools = record.pools.map((id) => names.get(id) ?? `${id} (deleted)`);
  return { name, role, pools, hosts, keyId, createdMs, expiresAtMs };
}

async function printIssued(
  flags: MapFlags & { readonly out: string },
  entry: ReturnType<typeof toEntry>,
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

function findPool(map: OsdMap, name: string): number {
  for (const [id, pool] of map.poolSettings) if (pool.name === name) return id;
  throw rejection(`pool "${name}" does not exist`, "List pools with kelp pool ls.");
}

function notFound(name: string, hint: string): Error {
  return rejection(`credential "${name}" does not exist`, hint);
}

export function rejection(problem: string, hint: string): Error {
  return errorWithHint("REJECTED", `${problem}; nothing was changed`, hint);
}

export function parseName(text: string): string {
  if (/^[a-z0-9][a-z0-9._-]{0,47}$/.test(text)) return text;
  throw new InvalidArgumentError('Expected up to 48 lower-case letters, digits, ".", "_" or "-".');
}

export function parseLifetime(text: string): number {
  const lifetimeMs = parseDuration(text);
  if (lifetimeMs >= MIN_LIFETIME_MS && lifetimeMs <= MAX_LIFETIME_MS) return lifetimeMs;
  throw new InvalidArgumentError("Expected a duration from 10s to 3650d.");
}

function collect(text: string, previous: readonly string[] = []): string[] {
  return [...previous, text];
}

function collectHost(text: string, previous?: readonly string[]): string[] {
  const isName = /^(?:\*\.)?[a-z0-9][a-z0-9.-]*$/i.test(text) && text.length <= MAX_HOST_LENGTH;
  if (isName || (isIP(text) !== 0 && !text.includes("%"))) return collect(text, previous);
  throw new InvalidArgumentError("Expected a host name or an IP address, without a port.");
}
