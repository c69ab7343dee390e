/** `kelp user`: who may use the S3 API, with which keys, and for how much. */
import { randomBytes } from "node:crypto";
import type { Command } from "commander";
import { keyPair } from "../../../gateway/users/key-pair.ts";
import { newUser, type User, type UserKey, withoutKey } from "../../../gateway/users/user.ts";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { CommandError } from "../../args/failure.ts";
import { countOperand, sizeOperand } from "../../args/operand.ts";
import {
  CONFIRM_FLAG,
  type Confirmed,
  subcommand,
  takesConfirmation,
} from "../../args/subcommand.ts";
import { type MapFlags, takesMap } from "../../connect/latest-map.ts";
import { print, screen } from "../../output/output.ts";
import { secretOperand, withUsers } from "./user-access.ts";
import { keyLines, userLines, userReport, userTable } from "./user-report.ts";

export function registerUser(program: Command): void {
  const user = program
    .command("user")
    .summary("make, change and look at users of the S3 API")
    .description("Makes, changes and shows who may use the S3 API, with which keys.");
  registerCreate(user);
  registerViews(user);
  registerKeys(user);
  registerChanges(user);
}

function onUser(user: Command, name: string, summary: string): Command {
  return takesMap(subcommand(user, name, summary)).argument("<user>", "its name or id");
}

interface KeyFlags extends MapFlags {
  readonly accessKey?: string;
  readonly secretKey?: string;
}

function takesKey(command: Command): Command {
  return command
    .option("--access-key <key>", "one that clients have already (made up)")
    .option("--secret-key <key>", "its other part; - reads it from standard input (made up)");
}

function keyOf({ accessKey, secretKey: given }: KeyFlags): UserKey {
  // Not while the words are parsed: whoever only checks them would wait for somebody to type.
  const secretKey = given && secretOperand(given);
  return keyPair({ accessKey, secretKey, createdMs: Date.now(), randomBytes });
}

interface CreateFlags extends KeyFlags {
  readonly id?: string;
  readonly reuseId?: true;
  readonly displayName?: string;
  readonly email?: string;
  readonly tenant?: string;
  readonly admin?: true;
}

function registerCreate(user: Command): void {
  takesKey(takesMap(subcommand(user, "create", "make a user with a key, and print both its parts")))
    .argument("<name>", "letters, digits and _.@+=,-")
    .option("--id <id>", "what S3 shows as an owner, if not the name")
    .option("--reuse-id", "allow the id of a removed user, and inherit its buckets")
    .option("--display-name <text>", "as S3 shows it (the name)")
    .option("--email <address>", "others can give it access by this")
    .option("--tenant <name>", "its buckets have names of their own")
    .option("--admin", "it may use the admin API")
    .action(async (name: string, flags: CreateFlags) => {
      const { id, displayName, email, tenant, admin: isAdmin } = flags;
      const key = keyOf(flags);
      const given = { name, id, displayName, email, tenant, isAdmin };
      const made = newUser({ ...given, createdMs: key.createdMs, keys: [key] });
      await withUsers(flags, undefined, async (users) => {
        await printKey(flags, await users.create(made, flags), key);
      });
    });
}

/** Whoever makes a key wants to give it to somebody: both its parts are printed. */
async function printKey(flags: MapFlags, user: User, key: UserKey): Promise<void> {
  const { accessKey } = key;
  const secretKey = key.secretKey.reveal();
  await print(flags, {
    value: () => ({ ...userReport(user), accessKey, secretKey }),
    lines: () => keyLines(key, screen()),
  });
}

function registerViews(user: Command): void {
  takesMap(subcommand(user, "ls", "list users"))
    .option("--detail", "with their state and quotas")
    .action((flags: MapFlags & { readonly detail?: true }) =>
      withUsers(flags, undefined, async (store) => {
        const users = await store.list(({ message }) => {
          process.stderr.write(`kelp: ${message}\n`);
        });
        const names = users.map(({ name }) => name);
        const isLong = flags.detail === true;
        await print(flags, {
          value: () => (isLong ? users.map((one) => userReport(one)) : names),
          lines: () => (isLong ? userTable(users, screen()) : names.map((name) => `${name}\n`)),
        });
      }),
    );
  onUser(user, "info", "print what is known about a user")
    .option("--secrets", "with its secret keys")
    .action((name: string, flags: MapFlags & { readonly secrets?: true }) =>
      withUsers(flags, name, async (users) => {
        const found = await users.get(name);
        const withSecrets = flags.secrets;
        await print(flags, {
          value: () => userReport(found, { withSecrets }),
          lines: () => userLines(found, { ...screen(), withSecrets }),
        });
      }),
    );
}

function registerKeys(user: Command): void {
  const key = user
    .command("key")
    .summary("give a user further keys, and take them back")
    .description("Gives a user further keys, and takes them back.");
  takesKey(onUser(key, "add", "give a user a further key, and print both its parts")).action(
    (name: string, flags: KeyFlags) =>
      withUsers(flags, name, async (users) => {
        const added = keyOf(flags);
        const has = await users.update(name, (one) => ({ ...one, keys: [...one.keys, added] }));
        await printKey(flags, has, added);
      }),
  );
  onUser(key, "rm", "take a key back: from now on it opens nothing")
    .argument("<access-key>", "as kelp user info shows it")
    .action((name: string, accessKey: string, flags: MapFlags) =>
      changed(flags, name, (one) => {
        const left = withoutKey(one, accessKey);
        if (left !== undefined) return left;
        const has = one.keys.map((each) => each.accessKey).join(", ") || "none";
        const message = `${one.name} has no access key ${accessKey}; it has ${has}`;
        throw new CommandError(EXIT_CODE.refused, message);
      }),
    );
}

interface ModifyFlags extends MapFlags {
  readonly displayName?: string;
  readonly email?: string;
  readonly admin?: boolean;
  readonly maxBuckets?: number;
}

interface QuotaFlags extends MapFlags {
  readonly bytes?: number;
  readonly objects?: number;
}

function registerChanges(user: Command): void {
  onUser(user, "suspend", "let none of a user's keys count").action(
    (name: string, flags: MapFlags) =>
      changed(flags, name, (one) => ({ ...one, isSuspended: true })),
  );
  onUser(user, "resume", "let a suspended user's keys count again").action(
    (name: string, flags: MapFlags) =>
      changed(flags, name, (one) => ({ ...one, isSuspended: false })),
  );
  onUser(user, "modify", "change what is known about a user")
    .option("--display-name <text>", "as S3 shows it")
    .option("--email <address>", 'others can give it access by this; "" for none')
    .option("--admin", "it may use the admin API")
    .option("--no-admin", "it may not")
    .option("--max-buckets <n>", "how many it may have", countOperand)
    .action((name: string, flags: ModifyFlags) =>
      changed(flags, name, (one) => ({
        ...one,
        displayName: flags.displayName ?? one.displayName,
        email: flags.email ?? one.email,
        isAdmin: flags.admin ?? one.isAdmin,
        bucketsMax: flags.maxBuckets ?? one.bucketsMax,
      })),
    );
  onUser(user, "quota", "limit what all buckets of a user may hold together")
    .option("--bytes <size>", "as 10GiB; 0 for no limit", sizeOperand)
    .option("--objects <n>", "0 for no limit", countOperand)
    .action((name: string, { bytes, objects, ...flags }: QuotaFlags) => {
      if (bytes === undefined && objects === undefined) {
        throw new CommandError(EXIT_CODE.usage, "say how much: --bytes 10GiB or --objects 1000");
      }
      return changed(flags, name, ({ quota, ...one }) => {
        const bytesMax = bytes ?? quota.bytesMax;
        const objectsMax = objects ?? quota.objectsMax;
        return {
          ...one,
          quota: { ...(bytesMax ? { bytesMax } : {}), ...(objectsMax ? { objectsMax } : {}) },
        };
      });
    });
  takesConfirmation(onUser(user, "rm", "remove a user and all its keys")).action(remove);
}

/** Prints what has become of the user. */
async function changed(flags: MapFlags, name: string, edit: (user: User) => User): Promise<void> {
  await withUsers(flags, name, async (users) => {
    const user = await users.update(name, edit);
    await print(flags, {
      value: () => userReport(user),
      lines: () => userLines(user, screen()),
    });
  });
}

async function remove(name: string, flags: MapFlags & Confirmed): Promise<void> {
  await withUsers(flags, name, async (users) => {
    const user = await users.get(name);
    if (flags.yesIReallyMeanIt !== true) {
      const message =
        `this removes ${user.name} and its keys for good, and leaves its buckets to nobody; ` +
        `kelp user suspend can be undone; add ${CONFIRM_FLAG} if that is meant`;
      throw new CommandError(EXIT_CODE.refused, message);
    }
    await users.remove(name);
    await print(flags, { value: () => ({ name: user.name, removed: true }), lines: () => [] });
  });
}
