/** `kelp user`: manages S3 users, their access keys, their policies and their quotas. */

import { readFileSync } from "node:fs";
import { Argument, type Command, Option } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import { putBucketKey } from "../../../admin/s3/bucket-key.ts";
import {
  createAccessKey,
  createApiKey,
  createUser,
  getUser,
  listUsers,
  putProvisioner,
  removeAccessKey,
  removeApiKey,
  removePolicy,
  removeUser,
  revealUser,
  setPolicy,
  throwNoSuchKey,
  updateUser,
} from "../../../admin/s3/users.ts";
import { assignToProvisioner } from "../../../admin/security/assignment.ts";
import { countAccountKeys, revokeCompromisedKey } from "../../../admin/security/compromised-key.ts";
import type { KeyView, UserChange, UserView } from "../../../admin/view/schemas.ts";
import { withDeadline } from "../../../cluster/base/clock.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import {
  formatCount,
  formatQuota,
  formatRateLimit,
  formatTime,
} from "../../../cluster/base/format.ts";
import {
  isOperationError,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { USER_ROLES } from "../../../cluster/base/principal.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { readToEnd, STANDARD_INPUT } from "../../../cluster/runtime/standard-input.ts";
import { readSecret } from "../../args/map-file.ts";
import { parseCount, parseSize } from "../../args/parsers.ts";
import { addConfirmOption, type FlagsOf, optionGroup, subcommand } from "../../args/subcommand.ts";
import { perform, withContext } from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags } from "../../connect/coordinator.ts";
import { print, printList } from "../../output/output.ts";
import {
  type Cell,
  formatFields,
  numberColumn,
  type TableOptions,
  tabulate,
  textColumn,
} from "../../output/table.ts";
import { wrapLine } from "../../output/text.ts";
import { registerOidc } from "./oidc.ts";

/** `kelp user info` must also work while OSDs are down. */
const ACCOUNT_TIMEOUT_MS = 5_000;
const COMPROMISED_HELP = "it was stolen: also revoke temporary URL keys, and list what to review";

interface UserReport extends UserView {
  readonly tempUrlKeys?: number | "unknown" | undefined;
  readonly keys: readonly (UserView["keys"][number] & { readonly secretKey?: string })[];
}

export function formatUser(user: UserReport, options: TableOptions = {}): string[] {
  const keyFields = user.keys.flatMap(
    ({ accessKey, secretKey, createdMs, policy, readsAllBuckets }): [string, Cell][] => [
      ["access key", `${accessKey}, created ${formatTime(createdMs)}`],
      ...(readsAllBuckets ? [["key access", "reads all buckets"] satisfies [string, Cell]] : []),
      ...formatPolicyField("key policy", policy),
      ...(secretKey === undefined ? [] : [["secret key", secretKey] satisfies [string, Cell]]),
    ],
  );
  return formatFields(
    [
      ["user", user.name],
      ["id", user.id],
      ["display name", user.displayName],
      ["e-mail", user.email || "-"],
      ["tenant", user.tenant || "-"],
      ["role", user.role],
      ...optionalField("groups", user.groups.join(", ")),
      ...optionalField("managed by", user.managedBy),
      ...optionalField("OIDC issuer", user.oidc?.issuer),
      ...optionalField("OIDC subject", user.oidc?.subject),
      ["state", stateCell(user)],
      ["quota", formatS3Quota(user)],
      ...optionalField("rate limit", user.rateLimit && formatRateLimit(user.rateLimit)),
      ["buckets", `at most ${formatCount(user.bucketsMax)}`],
      ["created", formatTime(user.createdMs)],
      ...formatPolicyField("user policy", user.policy),
      ...keyFields,
      ...optionalField("TempURL keys", user.tempUrlKeys?.toString()),
      ...user.apiKeys.map(({ accessKey, createdMs, isRgwAdmin }): [string, Cell] => [
        isRgwAdmin ? "RGW admin key" : "API key",
        `${accessKey}, created ${formatTime(createdMs)}`,
      ]),
    ],
    options,
  );
}

export function optionalField(title: string, text: string | undefined): [string, Cell][] {
  return text ? [[title, text]] : [];
}

function formatPolicyField(title: string, policy: string | undefined): [string, Cell][] {
  return policy === undefined ? [] : [[title, "set; see kelp user policy"]];
}

export function formatUsers(users: readonly UserView[], options: TableOptions = {}): string[] {
  return tabulate(users, options, [
    textColumn("NAME", (user) => user.name),
    numberColumn("KEYS", (user) => user.keys.length),
    textColumn("ROLE", (user) => user.role),
    textColumn("STATE", stateCell),
    textColumn("QUOTA", formatS3Quota),
    textColumn("E-MAIL", (user) => user.email || "-"),
    textColumn("DISPLAY NAME", (user) => user.displayName),
  ]);
}

function stateCell({ isSuspended, policy }: UserView): Cell {
  if (isSuspended) return { text: "suspended", style: "warning" };
  return policy === undefined ? "active" : "restricted";
}

/** Swift or an earlier build may have stored a limit of 0, which allows nothing. */
export function formatS3Quota({
  quota: { bytesMax, objectsMax },
}: Pick<UserView, "quota">): string {
  if (bytesMax === 0 || objectsMax === 0) return bytesMax === 0 ? "0 B" : "0 objects";
  return formatQuota({ quotaBytes: bytesMax ?? 0, quotaObjects: objectsMax ?? 0 });
}

/** `file` may be "-" for standard input. */
function readPolicy(file: string): string {
  try {
    return (file === "-" ? readToEnd(STANDARD_INPUT) : readFileSync(file)).toString();
  } catch (cause) {
    throw usageError(`cannot read ${file}: ${messageOf(cause)}`, cause);
  }
}

export function registerUser(program: Command): void {
  const user = subcommand(program, "user", "manage S3 users, keys and quotas");
  registerCreate(user);
  registerProvisioner(user);
  registerViews(user);
  registerKeys(user);
  registerOidc(user);
  registerPolicy(user);
  registerChanges(user);
}

function addUserCommand(user: Command, name: string, summary: string) {
  return addQueryOptions(subcommand(user, name, summary)).argument("<user>", "user name or ID");
}

const addKeyOptions = optionGroup((command) =>
  command
    .option("--access-key <key>", "access key ID (default: generated)")
    .option(
      "--secret-key <key>",
      "secret key; - reads it from standard input (default: generated)",
    ),
);

/** Standard input is read here and not in an option parser, so that parsing never blocks. */
function readKey({
  accessKey,
  secretKey,
  policy,
}: FlagsOf<typeof addKeyOptions> & { policy?: string }) {
  return {
    accessKey,
    secretKey: secretKey && readSecret(secretKey),
    policy: policy === undefined ? undefined : readPolicy(policy),
  };
}

const addAccessOptions = optionGroup((command) =>
  command
    .addOption(
      new Option("--role <role>", "role in the dashboard and the admin API").choices(USER_ROLES),
    )
    .addOption(new Option("--admin", "short for --role admin").conflicts("role"))
    .option("--groups <names>", 'groups, separated by commas; "" for none')
    .option("--request-rate <n>", "requests per second and gateway; 0 for no limit", parseCount)
    .option("--bandwidth <size>", "bytes per second and gateway; 0 for no limit", parseSize),
);

function readAccess(flags: FlagsOf<typeof addAccessOptions>): UserChange {
  const { requestRate: requestsPerSecond, bandwidth: bytesPerSecond } = flags;
  const hasLimit = (requestsPerSecond ?? bytesPerSecond) !== undefined;
  return {
    role: flags.admin ? "admin" : flags.role,
    groups: flags.groups?.split(",").filter(Boolean),
    rateLimit: hasLimit ? { requestsPerSecond, bytesPerSecond } : undefined,
  };
}

function registerCreate(user: Command): void {
  const create = subcommand(user, "create", "create a user and print its access and secret key");
  addAccessOptions(addKeyOptions(addQueryOptions(create)))
    .argument("<name>", "user name: letters, digits and _.@+=,-")
    .option("--id <id>", "canonical user ID shown as the S3 owner (default: the name)")
    .option("--reuse-id", "reuse the ID of a removed user and inherit its buckets")
    .option("--display-name <text>", "display name (default: the name)")
    .option("--email <address>", "email address, usable in ACL grants")
    .option("--tenant <name>", "tenant; each tenant has its own bucket namespace")
    .option("--policy <file>", "restrict the user with this JSON policy")
    .action(async (name, flags) => {
      const { id, reuseId, displayName, email, tenant } = flags;
      const input = { name, id, reuseId, displayName, email, tenant, ...readKey(flags) };
      await printKey(flags, await perform(flags, createUser, { ...readAccess(flags), ...input }));
    });
}

function registerProvisioner(user: Command): void {
  addQueryOptions(subcommand(user, "provisioner", "set up a user for the CSI or Cinder driver"))
    .description("Create a provisioner unless it exists, and make the given key its only API key.")
    .argument("<name>", "user name")
    .requiredOption("--access-key <key>", "API key ID")
    .requiredOption("--secret-key <key>", "at least 32 random characters; - reads standard input")
    .option("--reuse-id", "inherit the volumes and file systems of a removed user")
    .action(async (name, { accessKey, secretKey, reuseId, ...flags }) => {
      const input = { name, accessKey, secretKey: readSecret(secretKey), reuseId };
      await print(flags, (await perform(flags, putProvisioner, input)).user, formatUser);
    });
  addUserCommand(user, "assign", "let a provisioner manage an existing volume or file system")
    .addArgument(new Argument("<kind>", "kind of resource").choices(["volume", "fs"] as const))
    .argument("<name>", "name of the volume or file system")
    .action(async (user, kind, name, flags) =>
      print(flags, await perform(flags, assignToProvisioner, { user, kind, name }), () => []),
    );
}

function printKey(flags: MapFlags, key: KeyView): Promise<void> {
  const fields = Object.entries({ "access key": key.accessKey, "secret key": key.secretKey });
  return print(flags, key, (_, options) => formatFields(fields, options));
}

function registerViews(user: Command): void {
  addQueryOptions(subcommand(user, "ls", "list users"))
    .option("--detail", "include state and quotas")
    .action(async (flags) => {
      const users = await perform(flags, listUsers, {});
      const names = users.map(({ name }) => name);
      if (flags.detail) await print(flags, users, formatUsers);
      else await printList(flags, names);
    });
  addUserCommand(user, "info", "show a user's details")
    .option("--secrets", "include secret keys")
    .action(async (user, flags) => {
      const found = flags.secrets
        ? await perform(flags, revealUser, { user })
        : await perform(flags, getUser, { user });
      const count = await withContext(flags, (context) =>
        withDeadline(countAccountKeys(context, found.id), ACCOUNT_TIMEOUT_MS, realClock),
      ).catch((error) => (isOperationError(error, "NO_GATEWAY") ? 0 : undefined));
      const tempUrlKeys = count === 0 ? undefined : (count ?? ("unknown" as const));
      await print(flags, { ...found, tempUrlKeys }, formatUser);
    });
}

function registerKeys(user: Command): void {
  const key = subcommand(user, "key", "add or remove S3 keys and API keys").description(
    "Add or remove keys. An API key has its user's role in the admin API and the dashboard. An S3 key does not.",
  );
  const s3Options = ["accessKey", "secretKey", "policy", "readAllBuckets", "bucket", "readOnly"];
  addKeyOptions(addUserCommand(key, "create", "add an access key and print it with its secret key"))
    .option("--policy <file>", "restrict the key with this JSON policy")
    .option("--read-all-buckets", "let it read every owner's buckets and write nothing")
    .addOption(
      new Option(
        "--bucket <name>",
        "create this bucket and limit the key to it; safe to repeat",
      ).conflicts(["policy", "readAllBuckets"]),
    )
    .option("--read-only", "with --bucket, allow only listing and downloading")
    .addOption(
      new Option("--api", "add an API key; its secret is printed only this once").conflicts(
        s3Options,
      ),
    )
    .option(
      "--rgw-admin",
      "with --api, let CloudStack manage users and buckets through RGW's admin API",
    )
    .action(async (user, { bucket, readOnly, api, rgwAdmin: isRgwAdmin, ...flags }) => {
      if (api)
        return await printKey(flags, await perform(flags, createApiKey, { user, isRgwAdmin }));
      if (isRgwAdmin) throw usageError("--rgw-admin needs --api");
      if (bucket !== undefined) {
        const { policy: _, ...pair } = readKey(flags);
        const input = { user, bucket, access: readOnly ? "read" : "write", ...pair } as const;
        return await printKey(flags, await perform(flags, putBucketKey, input));
      }
      if (readOnly) throw usageError("--read-only needs --bucket");
      const input = { user, readsAllBuckets: flags.readAllBuckets, ...readKey(flags) };
      await printKey(flags, await perform(flags, createAccessKey, input));
    });
  registerKeyRemoval(key);
}

function registerKeyRemoval(key: Command): void {
  addConfirmOption(addUserCommand(key, "rm", "revoke an S3 key or an API key"))
    .argument("<access-key>", "key ID, as shown by kelp user info")
    .option("--compromised", COMPROMISED_HELP)
    .action(async (user, accessKey, flags) => {
      const input = { user, accessKey };
      if (!flags.compromised) {
        const changed = await withContext(flags, async (context) => {
          const { apiKeys } = await runOperation(context, getUser, { user });
          const isApiKey = apiKeys.some((each) => each.accessKey === accessKey);
          return await runOperation(context, isApiKey ? removeApiKey : removeAccessKey, input);
        });
        return await print(flags, changed, formatUser);
      }
      const report = await perform(flags, revokeCompromisedKey, input);
      const lines = [
        `${user} no longer has key ${accessKey} or any temporary URL key.`,
        "Review what else the thief may have added or changed:",
        ...report.review.map((item) => `- ${item}`),
      ];
      await print(flags, report, () => lines.map(wrapLine));
      if (!report.isComplete)
        throw new OperationError(
          "FAILED",
          "the list is incomplete; see its items that were not checked",
        );
    });
}

function registerPolicy(user: Command): void {
  addUserCommand(user, "policy", "print or replace the policy of a user or an access key")
    .description(
      "Print or replace the policy that restricts a user or one of its access keys. A policy never grants access.",
    )
    .argument("[file]", "the new policy as JSON; - for standard input")
    .option("--access-key <key>", "use the policy of this key instead of the user's")
    .option("--off", "remove the policy")
    .action(async (user, file, { accessKey, off, ...flags }) => {
      if (off && file !== undefined) throw usageError("--off cannot be used with a file");
      if (off)
        return await print(
          flags,
          await perform(flags, removePolicy, { user, accessKey }),
          formatUser,
        );
      if (file === undefined) return await printPolicy(flags, user, accessKey);
      const input = { user, accessKey, policy: readPolicy(file) };
      await print(flags, await perform(flags, setPolicy, input), formatUser);
    });
}

async function printPolicy(
  flags: MapFlags,
  name: string,
  accessKey: string | undefined,
): Promise<void> {
  const user = await perform(flags, getUser, { user: name });
  const holder =
    accessKey === undefined ? user : user.keys.find((key) => key.accessKey === accessKey);
  const { policy } = holder ?? throwNoSuchKey(user, accessKey);
  const owner = accessKey === undefined ? `user ${user.name}` : `access key ${accessKey}`;
  if (policy === undefined) throw new OperationError("NOT_FOUND", `${owner} has no policy`);
  await print(flags, JSON.parse(policy), (value) => [`${JSON.stringify(value, null, 2)}\n`]);
}

function registerChanges(user: Command): void {
  addAccessOptions(
    addUserCommand(user, "set", "change a user's role, quota or other attributes, or suspend it"),
  )
    .option("--display-name <text>", "display name")
    .option("--email <address>", 'email address, usable in ACL grants; "" removes it')
    .option(
      "--quota <size>",
      "maximum size of all its buckets, e.g. 10GiB; 0 for no limit",
      parseSize,
    )
    .option("--max-objects <n>", "maximum objects in all its buckets; 0 for no limit", parseCount)
    .option("--max-buckets <n>", "maximum number of buckets", parseCount)
    .option("--suspend", "disable all its keys")
    .option("--no-suspend", "enable its keys again")
    .action(async (user, flags) => {
      const { displayName, email, maxBuckets: bucketsMax, suspend: isSuspended } = flags;
      const { quota: bytesMax, maxObjects: objectsMax } = flags;
      const quota = (bytesMax ?? objectsMax) === undefined ? undefined : { bytesMax, objectsMax };
      const input = {
        user,
        displayName,
        email,
        bucketsMax,
        isSuspended,
        quota,
        ...readAccess(flags),
      };
      await print(flags, await perform(flags, updateUser, input), formatUser);
    });
  addConfirmOption(addUserCommand(user, "rm", "remove a user and all its keys")).action(
    async (user, flags) => print(flags, await perform(flags, removeUser, { user }), () => []),
  );
}
