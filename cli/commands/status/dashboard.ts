/** `kelp dashboard`: prints a one-time sign-in link. */
import { randomBytes } from "node:crypto";
import type { Command } from "@commander-js/extra-typings";
import { formatSignInLink, SignIns } from "../../../admin/api/sign-ins.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { httpUrlOf, readRegistrations } from "../../../cluster/coordination/registration.ts";
import { findUnscopedKey, type User } from "../../../gateway/users/user.ts";
import { UserSeal } from "../../../gateway/users/user-seal.ts";
import { UserStore } from "../../../gateway/users/user-store.ts";
import { subcommand } from "../../args/subcommand.ts";
import { withCluster } from "../../connect/coordinator.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { print } from "../../output/output.ts";

interface Flags extends MapFlags {
  readonly user?: string;
}

export function registerDashboardLink(program: Command): void {
  addQueryOptions(subcommand(program, "dashboard", "print a sign-in link for the web dashboard"))
    .option("--user <name>", "user to sign in as (default: the oldest admin user)")
    .addHelpText("after", "\nThe link works once, and expires after a day.")
    .action(printLink);
}

function printLink(flags: Flags): Promise<void> {
  return withCluster(flags, async ({ client, keyring }) => {
    const dashboards = [...(await readRegistrations(client, "dashboard")).values()];
    const [url] = dashboards.map((daemon) => httpUrlOf(daemon)).toSorted();
    if (url === undefined) {
      const hint = "Set kelp.dashboardPort on a monitor, or pass --dashboard to kelp controller.";
      throw errorWithHint("REJECTED", "no dashboard is running", hint);
    }
    const users = await new UserStore({ client, seal: new UserSeal(keyring), randomBytes }).list(
      () => {},
    );
    const { user, credentials } = selectUser(users, flags.user);
    const link = formatSignInLink(
      url,
      await new SignIns(client, keyring).create("link", credentials),
    );
    await print(flags, { dashboard: link, user: user.name }, () => [`${link}\n`]);
  });
}

function selectUser(users: readonly User[], name: string | undefined) {
  for (const user of users.toSorted((left, right) => left.createdMs - right.createdMs)) {
    const credentials = user.policy === undefined ? findUnscopedKey(user) : undefined;
    const isMatch = name === undefined ? user.isAdmin : user.name === name;
    if (isMatch && credentials !== undefined && !user.isSuspended) return { user, credentials };
  }
  const [problem, hint] =
    name === undefined
      ? ["no admin user can sign in", "Create one with kelp user create NAME --admin."]
      : [
          `user ${name} does not exist, is suspended or has no key that can sign in`,
          "A key or user with a policy cannot sign in. See kelp user info.",
        ];
  throw errorWithHint("REJECTED", problem, hint);
}
