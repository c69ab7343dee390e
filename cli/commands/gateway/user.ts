/** `kelp user`: manages S3 users, their access keys, their policies and their quotas. */

import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import type { Command } from "@commander-js/extra-typings";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { formatCount, formatQuota, formatTime } from "../../../cluster/base/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { compactIdentityPolicy } from "../../../gateway/s3/access/identity-policy.ts";
import {
  createKeyPair,
  MAX_KEY_POLICY_BYTES,
  MAX_USER_POLICY_BYTES,
  newUser,
  type User,
  type UserKey,
  withoutKey,
  withPolicy,
} from "../../../gateway/users/user.ts";
import { readUserNames } from "../../../gateway/users/user-journal.ts";
import { UserSeal } from "../../../gateway/users/user-seal.ts";
import { UserStore } from "../../../gateway/users/user-store.ts";
import { formatUnknownName } from "../../args/did-you-mean.ts";
import { parseCount, parseSize } from "../../args/parsers.ts";
import {
  addConfirmOption,
  type ConfirmFlags,
  optionGroup,
  requireConfirmation,
  subcommand,
} from "../../args/subcommand.ts";
import { withCluster } from "../../connect/coordinator.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { print, terminalOptions } from "../../output/output.ts";
import {
  type Cell,
  type Column,
  formatFields,
  formatTable,
  type TableOptions,
} from "../../output/table.ts";

export interface ReportOptions extends TableOptions {
  /** Secret keys are omitted unless this is set. */
  readonly withSecrets?: boolean | undefined;
}

interface KeyReport extends Omit<UserKey, "secretKey"> {
  readonly secretKey: string | undefined;
}

export interface UserReport extends Omit<User, "keys"> {
  readonly keys: readonly KeyReport[];
}

export function toUserReport(user: User, { withSecrets = false }: ReportOptions = {}): UserReport {
  const keys = user.keys.map(({ secretKey, ...key }) => ({
    ...key,
    secretKey: withSecrets ? secretKey.reveal() : undefined,
  }));
  return { ...user, keys };
}

export function formatUser(user: User, options: ReportOptions = {}): string[] {
  const { keys } = toUserReport(user, options);
  const keyFields = keys.flatMap(
    ({ accessKey, secretKey, createdMs, policy }): [string, Cell][] => [
      ["access key", `${accessKey}, created ${formatTime(createdMs)}`],
      ...formatPolicyField("key policy", policy),
      ...(secretKey === undefined ? [] : [["secret key", secretKey] satisfies [string, Cell]]),
    ],
  );
  return formatFields(
    [
      ["user", user.name],
      ["id", user.id],
      ["display name", user.displayName],
      ["e-mail", orDash(user.email)],
      ["tenant", orDash(user.tenant)],
      ["state", stateCell(user)],
      ["quota", formatUserQuota(user)],
      ["buckets", `at most ${formatCount(user.bucketsMax)}`],
      ["created", formatTime(user.createdMs)],
      ...formatPolicyField("user policy", user.policy),
      ...keyFields,
    ],
    options,
  );
}

function formatPolicyField(title: string, policy: string | undefined): [string, Cell][] {
  return policy === undefined ? [] : [[title, "set; see kelp user policy get"]];
}

export function formatKey({ accessKey, secretKey }: UserKey, options: TableOptions = {}): string[] {
  const fields = [
    ["access key", accessKey],
    ["secret key", secretKey.reveal()],
  ] as const;
  return formatFields(fields, options);
}

const COLUMNS: readonly Column[] = [
  { title: "NAME" },
  { title: "KEYS", align: "right" },
  { title: "STATE" },
  { title: "QUOTA" },
  { title: "E-MAIL" },
  { title: "DISPLAY NAME" },
];

export function formatUsers(users: readonly User[], options: TableOptions = {}): string[] {
  const rows = users.map((user) => [
    user.name,
    String(user.keys.length),
    stateCell(user),
    formatUserQuota(user),
    orDash(user.email),
    user.displayName,
  ]);
  return formatTable(COLUMNS, rows, options);
}

function stateCell({ isSuspended, isAdmin, policy }: User): Cell {
  if (isSuspended) return { text: "suspended", style: "warning" };
  if (policy !== undefined) return "restricted";
  return isAdmin ? "admin" : "active";
}

function formatUserQuota({ quota: { bytesMax = 0, objectsMax = 0 } }: User): string {
  return formatQuota({ quotaBytes: bytesMax, quotaObjects: objectsMax });
}

function orDash(text: string): string {
  return text === "" ? "-" : text;
}

/**
 * Runs `body` with the user store and converts OperationError to OperationError. `name` is the user that
 * must exist, if any; it is used for suggestions. `flags.policy` is set if `body` stores a policy.
 */
async function withUsers(
  flags: MapFlags,
  name: string | undefined,
  body: (users: UserStore) => Promise<void>,
): Promise<void> {
  await withCluster(flags, async ({ client, keyring }) => {
    try {
      await body(new UserStore({ client, seal: new UserSeal(keyring), randomBytes }));
    } catch (error) {
      if (!(error instanceof OperationError)) throw error;
      if (error.code !== "NOT_FOUND" || name === undefined)
        throw toOperationError(error, error.message);
      const names = await readUserNames({ client });
      throw toOperationError(error, formatUnknownName({ kind: "user" }, name, names));
    }
  });
}

function toOperationError(cause: OperationError, message: string): OperationError {
  const code = cause.code === "INVALID" ? "INVALID" : "REJECTED";
  return new OperationError(code, message, { cause });
}

/** "-" reads the secret from standard input, because other local users can see command lines. */
export function readSecret(text: string): string {
  return text === "-" ? readFileSync(0, "utf8").trim() : text;
}

/** Returns the text to store. `file` may be "-" for standard input. */
function readPolicy(file: string | undefined, maxBytes: number): string | undefined {
  if (file === undefined) return undefined;
  try {
    return compactIdentityPolicy(readFileSync(file === "-" ? 0 : file, "utf8"), maxBytes);
  } catch (cause) {
    throw policyError(file, cause as Error);
  }
}

function policyError(file: string, cause: Error): OperationError {
  const problem = cause instanceof S3Error ? "invalid policy in" : "cannot read";
  return new OperationError("INVALID", `${problem} ${file}: ${cause.message}`, { cause });
}

export function registerUser(program: Command): void {
  const user = program
    .command("user")
    .summary("manage S3 users, keys and quotas")
    .description("Manage S3 users and their access keys, policies and quotas.");
  registerCreate(user);
  registerViews(user);
  registerKeys(user);
  registerPolicies(user);
  registerChanges(user);
}

function addUserCommand(user: Command, name: string, summary: string) {
  return addQueryOptions(subcommand(user, name, summary)).argument("<user>", "user name or ID");
}

interface KeyFlags extends MapFlags {
  readonly accessKey?: string;
  readonly secretKey?: string;
  /** The path of a policy file. */
  readonly policy?: string;
}

const addKeyOptions = optionGroup((command) =>
  command
    .option("--access-key <key>", "access key ID (default: generated)")
    .option(
      "--secret-key <key>",
      "secret key; - reads it from standard input (default: generated)",
    ),
);

function createKey({ accessKey, secretKey: argument }: KeyFlags): UserKey {
  // Read stdin here and not in an option parser, so that parsing arguments never blocks.
  const secretKey = argument && readSecret(argument);
  return createKeyPair({ accessKey, secretKey, createdMs: Date.now(), randomBytes });
}

function registerCreate(user: Command): void {
  addKeyOptions(
    addQueryOptions(
      subcommand(user, "create", "create a user and print its access and secret key"),
    ),
  )
    .argument("<name>", "user name: letters, digits and _.@+=,-")
    .option("--id <id>", "canonical user ID shown as the S3 owner (default: the name)")
    .option("--reuse-id", "reuse the ID of a removed user and inherit its buckets")
    .option("--display-name <text>", "display name (default: the name)")
    .option("--email <address>", "email address, usable in ACL grants")
    .option("--tenant <name>", "tenant; each tenant has its own bucket namespace")
    .option("--admin", "allow access to the admin API")
    .option("--policy <file>", "restrict the user with this JSON policy")
    .action(async (name, flags) => {
      const { id, displayName, email, tenant, admin: isAdmin } = flags;
      const key = createKey(flags);
      const policy = readPolicy(flags.policy, MAX_USER_POLICY_BYTES);
      const attributes = { name, id, displayName, email, tenant, isAdmin, policy };
      const created = newUser({ ...attributes, createdMs: key.createdMs, keys: [key] });
      await withUsers(flags, undefined, async (users) => {
        await printKey(flags, await users.create(created, flags), key);
      });
    });
}

/** Prints a newly created key, including its secret. */
async function printKey(flags: MapFlags, user: User, key: UserKey): Promise<void> {
  const { accessKey } = key;
  const secretKey = key.secretKey.reveal();
  await print(flags, { ...toUserReport(user), accessKey, secretKey }, () =>
    formatKey(key, terminalOptions()),
  );
}

function registerViews(user: Command): void {
  addQueryOptions(subcommand(user, "ls", "list users"))
    .option("--detail", "include state and quotas")
    .action((flags) =>
      withUsers(flags, undefined, async (store) => {
        const users = await store.list(({ message }) => {
          process.stderr.write(`kelp: ${message}\n`);
        });
        if (flags.detail === true) {
          const reports = users.map((user) => toUserReport(user));
          await print(flags, reports, (_, options) => formatUsers(users, options));
        } else {
          const names = users.map(({ name }) => name);
          await print(flags, names, () => names.map((name) => `${name}\n`));
        }
      }),
    );
  addUserCommand(user, "info", "show a user's details")
    .option("--secrets", "include secret keys")
    .action((name, flags) =>
      withUsers(flags, name, async (users) => {
        const found = await users.get(name);
        const withSecrets = flags.secrets;
        await print(flags, toUserReport(found, { withSecrets }), () =>
          formatUser(found, { ...terminalOptions(), withSecrets }),
        );
      }),
    );
}

function registerKeys(user: Command): void {
  const key = user
    .command("key")
    .summary("add or remove access keys")
    .description("Add or remove a user's access keys.");
  addKeyOptions(addUserCommand(key, "create", "add an access key and print it with its secret key"))
    .option("--policy <file>", "restrict the key with this JSON policy")
    .action((name, flags) =>
      withUsers(flags, name, async (users) => {
        const added = {
          ...createKey(flags),
          policy: readPolicy(flags.policy, MAX_KEY_POLICY_BYTES),
        };
        const updated = await users.update(name, (current) => ({
          ...current,
          keys: [...current.keys, added],
        }));
        await printKey(flags, updated, added);
      }),
    );
  addUserCommand(key, "rm", "revoke an access key")
    .argument("<access-key>", "access key ID, as shown by kelp user info")
    .action((name, accessKey, flags) =>
      updateUser(
        flags,
        name,
        (current) => withoutKey(current, accessKey) ?? throwNoSuchKey(current, accessKey),
      ),
    );
}

function throwNoSuchKey(user: User, accessKey: string | undefined): never {
  const keys = user.keys.map((each) => each.accessKey).join(", ") || "none";
  const message = `${user.name} has no access key ${accessKey}; keys: ${keys}`;
  throw new OperationError("REJECTED", message);
}

interface PolicyFlags extends MapFlags {
  readonly accessKey?: string;
}

function registerPolicies(user: Command): void {
  const group = user
    .command("policy")
    .summary("restrict a user or an access key")
    .description("Restrict a user or one of its access keys. A policy never grants access.");
  const addCommand = (name: string, summary: string) =>
    addUserCommand(group, name, summary).option(
      "--access-key <key>",
      "use the policy of this key instead of the user's",
    );
  const replace = (accessKey: string | undefined, policy?: string) => (current: User) =>
    withPolicy(current, accessKey, policy) ?? throwNoSuchKey(current, accessKey);
  addCommand("set", "set the policy of a user or an access key")
    .argument("<file>", "JSON policy; - reads it from standard input")
    .action((name, file, { accessKey, ...flags }) => {
      const maxBytes = accessKey === undefined ? MAX_USER_POLICY_BYTES : MAX_KEY_POLICY_BYTES;
      const edit = replace(accessKey, readPolicy(file, maxBytes));
      return updateUser({ ...flags, policy: file }, name, edit);
    });
  addCommand("get", "print the policy of a user or an access key")
    .alias("info")
    .action(printPolicy);
  addCommand("rm", "remove the policy of a user or an access key").action((name, flags) =>
    updateUser(flags, name, replace(flags.accessKey)),
  );
}

function printPolicy(name: string, { accessKey, ...flags }: PolicyFlags): Promise<void> {
  return withUsers(flags, name, async (users) => {
    const user = await users.get(name);
    const { policy } =
      accessKey === undefined
        ? user
        : (user.keys.find((key) => key.accessKey === accessKey) ?? throwNoSuchKey(user, accessKey));
    if (policy === undefined) {
      const owner = accessKey === undefined ? `user ${user.name}` : `access key ${accessKey}`;
      throw new OperationError("REJECTED", `${owner} has no policy`);
    }
    const document: object = JSON.parse(policy);
    await print(flags, document, () => [`${JSON.stringify(document, undefined, 2)}\n`]);
  });
}

function registerChanges(user: Command): void {
  addUserCommand(user, "suspend", "suspend a user, disabling all its keys").action((name, flags) =>
    updateUser(flags, name, (current) => ({ ...current, isSuspended: true })),
  );
  addUserCommand(user, "resume", "re-enable a suspended user").action((name, flags) =>
    updateUser(flags, name, (current) => ({ ...current, isSuspended: false })),
  );
  addUserCommand(user, "set", "change a user's attributes")
    .option("--display-name <text>", "display name")
    .option("--email <address>", 'email address, usable in ACL grants; "" removes it')
    .option("--admin", "allow access to the admin API")
    .option("--no-admin", "deny access to the admin API")
    .option("--max-buckets <n>", "maximum number of buckets", parseCount)
    .action((name, flags) =>
      updateUser(flags, name, (current) => ({
        ...current,
        displayName: flags.displayName ?? current.displayName,
        email: flags.email ?? current.email,
        isAdmin: flags.admin ?? current.isAdmin,
        bucketsMax: flags.maxBuckets ?? current.bucketsMax,
      })),
    );
  addUserCommand(user, "quota", "set the quota for all of a user's buckets combined")
    .option("--bytes <size>", "maximum size, e.g. 10GiB; 0 for no limit", parseSize)
    .option("--objects <n>", "maximum number of objects; 0 for no limit", parseCount)
    .action((name, { bytes, objects, ...flags }) => {
      if (bytes === undefined && objects === undefined) {
        throw new OperationError("INVALID", "specify a limit with --bytes or --objects");
      }
      return updateUser(flags, name, ({ quota, ...current }) => {
        const bytesMax = bytes ?? quota.bytesMax;
        const objectsMax = objects ?? quota.objectsMax;
        return {
          ...current,
          quota: { ...(bytesMax ? { bytesMax } : {}), ...(objectsMax ? { objectsMax } : {}) },
        };
      });
    });
  addConfirmOption(addUserCommand(user, "rm", "remove a user and all its keys")).action(remove);
}

/** Applies `edit` and prints the updated user. */
async function updateUser(
  flags: MapFlags & { readonly policy?: string },
  name: string,
  edit: (user: User) => User,
): Promise<void> {
  await withUsers(flags, name, async (users) => {
    const user = await users.update(name, edit);
    await print(flags, toUserReport(user), () => formatUser(user, terminalOptions()));
  });
}

async function remove(name: string, flags: MapFlags & ConfirmFlags): Promise<void> {
  await withUsers(flags, name, async (users) => {
    const user = await users.get(name);
    requireConfirmation(
      flags,
      `removing ${user.name} deletes its keys and orphans its buckets, unlike kelp user suspend`,
    );
    await users.remove(name);
    await print(flags, { name: user.name, removed: true }, () => []);
  });
}
