/** `kelp dashboard`: prints a one-time sign-in link. */
import type { Command } from "@commander-js/extra-typings";
import { createSignInLink } from "../../../admin/s3/users.ts";
import { subcommand } from "../../args/subcommand.ts";
import { perform } from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";

export function registerDashboardLink(program: Command): void {
  addQueryOptions(subcommand(program, "dashboard", "print a sign-in link for the web dashboard"))
    .option("--user <name>", "user to sign in as (default: the oldest admin user)")
    .addHelpText("after", "\nThe link works once, and expires after a day.")
    .action(async ({ user, ...flags }) => {
      const link = await perform(flags, createSignInLink, { user });
      await print(flags, link, ({ dashboard }) => [`${dashboard}\n`]);
    });
}
