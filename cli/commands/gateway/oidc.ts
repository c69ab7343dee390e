/** `kelp user oidc`: manages OpenID Connect providers, and binds their subjects to users. */
import type { Command } from "@commander-js/extra-typings";
import {
  bindIdentity,
  listProviders,
  putProvider,
  removeProvider,
  unbindIdentity,
} from "../../../admin/s3/oidc.ts";
import type { ProviderView } from "../../../admin/view/oidc-schemas.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { readInput } from "../../args/map-file.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import { perform } from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { formatFields, type TableOptions } from "../../output/table.ts";

export function registerOidc(parent: Command): void {
  const oidc = subcommand(parent, "oidc", "manage single sign-on and workload identities");
  const addCommand = (name: string, summary: string) =>
    addQueryOptions(subcommand(oidc, name, summary));
  registerCreate(oidc);
  addCommand("ls", "list providers and their settings").action(async (flags) =>
    print(flags, await perform(flags, listProviders, {}), (providers, options) =>
      providers.flatMap((provider) => ["\n", ...formatProvider(provider, options)]).slice(1),
    ),
  );
  addConfirmOption(addCommand("rm", "remove a provider, but keep its users"))
    .argument("<name>", "provider name")
    .action(async (name, flags) =>
      print(flags, await perform(flags, removeProvider, { name }), () => []),
    );
  addCommand("bind", "let a subject act as a user, and print its role ARN")
    .argument("<user>", "user name or ID")
    .argument("[provider]", "provider name")
    .argument("[subject]", "the sub claim of its tokens")
    .option("--off", "remove the user's identity instead")
    .action(async (user, provider, subject, flags) => {
      if (flags.off && provider === undefined)
        return await print(flags, await perform(flags, unbindIdentity, { user }), () => []);
      if (flags.off || provider === undefined || subject === undefined)
        throw usageError("specify either a provider and a subject, or --off");
      const bound = await perform(flags, bindIdentity, { user, provider, subject });
      await print(flags, bound, ({ roleArn }) => [`${roleArn}\n`]);
    });
}

function registerCreate(oidc: Command): void {
  addQueryOptions(subcommand(oidc, "create", "add an OpenID Connect provider"))
    .argument("<name>", "provider name: letters, digits, - and _")
    .argument("<issuer>", "issuer URL, exactly as in the iss claim")
    .option("--client-id <id>", "offer dashboard sign-in with this client")
    .option("--secret-file <file>", "file with the client's secret")
    .option("--scope <scope...>", "scopes besides openid, profile and email")
    .option("--admin-group <group...>", "groups that get the role admin")
    .option("--read-only-group <group...>", "groups that get the role read-only")
    .option("--user-group <group...>", "groups that get the role user; * for everyone")
    .option("--groups-claim <claim>", "claim that lists the groups (default: groups)")
    .option("--group-prefix <text>", "prefix for the groups' names in Kelp")
    .option("--audience <audience...>", "accept workload tokens for these audiences")
    .option("--ca-file <file>", "trust only the CA certificates in this PEM file")
    .option("--jwks-file <file>", "use these public keys instead of fetching them")
    .option("--replace", "replace all settings of an existing provider")
    .action(async (name, issuer, flags) => {
      const read = (file: string | undefined) => file && readInput(file).toString().trim();
      const provider = await perform(flags, putProvider, {
        name,
        issuer,
        clientId: flags.clientId,
        clientSecret: read(flags.secretFile),
        scopes: flags.scope,
        adminGroups: flags.adminGroup,
        readOnlyGroups: flags.readOnlyGroup,
        userGroups: flags.userGroup,
        groupsClaim: flags.groupsClaim,
        groupPrefix: flags.groupPrefix,
        audiences: flags.audience,
        ca: read(flags.caFile),
        jwks: read(flags.jwksFile),
        replace: flags.replace,
      });
      await print(flags, provider, formatProvider);
    });
}

function formatProvider(provider: ProviderView, options: TableOptions): string[] {
  const fields = Object.entries({
    provider: provider.name,
    issuer: provider.issuer,
    keys: provider.hasStaticKeys ? "static" : "fetched from the issuer",
    audience: provider.audiences,
    "client ID": provider.clientId,
    scope: provider.scopes,
    "groups claim": provider.clientId && provider.groupsClaim,
    "group prefix": provider.groupPrefix,
    "admin group": provider.adminGroups,
    "read-only group": provider.readOnlyGroups,
    "user group": provider.userGroups,
    "redirect URI": provider.redirectUris,
  }).flatMap(([title, values]) =>
    [values || []].flat().map((value): [string, string] => [title, value]),
  );
  return formatFields(fields, options);
}
