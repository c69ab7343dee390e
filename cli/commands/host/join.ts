/** `kelp join`: adds this machine to a cluster that `kelp bootstrap` created. */

import { X509Certificate } from "node:crypto";
import { readFile } from "node:fs/promises";
import type { Command } from "@commander-js/extra-typings";
import { findOwnAddress, requestJoin } from "../../../agent/host/join-client.ts";
import { requireLocalAddress } from "../../../agent/host/preflight.ts";
import { withDirectoryErrors } from "../../../agent/layout/data-directory.ts";
import {
  type HostLayout,
  readHostLayout,
  resolveHostDirectory,
  s3UrlOf,
} from "../../../agent/layout/host-layout.ts";
import { caPath } from "../../../agent/layout/layout.ts";
import { keyIdOf } from "../../../cluster/auth/certificate.ts";
import { toHex } from "../../../cluster/base/bytes.ts";
import { formatDuration, sanitize } from "../../../cluster/base/format.ts";
import {
  errorWithHint,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { type JoinToken, parseToken } from "../../../cluster/coordination/join-tokens.ts";
import { print } from "../../output/output.ts";
import { formatFields } from "../../output/table.ts";
import {
  addSetupOptions,
  describeRestart,
  notify,
  parseHostAddress,
  planSetup,
  requireSameHost,
  type SetupFlags,
  saveGrant,
  startHost,
  withMarker,
} from "./setup.ts";

const TOKEN_VARIABLE = "KELP_TOKEN";

interface Flags extends SetupFlags {
  readonly tokenFile?: string;
}

export function registerJoin(program: Command): void {
  addSetupOptions(program.command("join"))
    .summary("add this machine to a cluster")
    .description(
      "Add this machine to a cluster that kelp bootstrap created, and start its daemons in " +
        "the background. The token decides which daemons it runs. If it is interrupted, run " +
        "it again.",
    )
    .argument("[token]", `from kelp bootstrap or kelp token create (default: $${TOKEN_VARIABLE})`)
    .option("--token-file <path>", "read the token from a file")
    .option(
      "--address <ip>",
      "address of this host (default: the one that routes to the cluster)",
      parseHostAddress,
    )
    .action(join);
}

async function join(text: string | undefined, flags: Flags): Promise<void> {
  const token = await readToken(text, flags);
  const directory = resolveHostDirectory(flags.dir);
  const existing = readHostLayout(directory);
  if (existing !== undefined) {
    await requireSameCluster(directory, token);
    await requireSameHost(existing, flags);
  }
  const layout = existing ?? (await joinCluster(directory, token, flags));
  await startHost(directory, layout, flags);
  const { name, address, roles } = layout;
  const osds = layout.osds.map(({ id, disk }) => ({ id, disk }));
  const endpoint = roles.includes("gateway") ? s3UrlOf(layout) : undefined;
  await print(flags, { name, address, roles, osds, endpoint }, (_, { paint }) => [
    `${paint("good", "Joined")} as ${name} after ${formatDuration(performance.now())}.\n`,
    ...formatFields([
      ["  address", address],
      ["  roles", roles.join(", ")],
      ...osds.map(({ id, disk }) => [`  osd.${id}`, disk] as const),
      ...(endpoint === undefined ? [] : [["  S3", endpoint] as const]),
    ]),
    `\n${describeRestart(flags)}\n`,
  ]);
}

async function readToken(argument: string | undefined, { tokenFile }: Flags): Promise<JoinToken> {
  const fromEnvironment = process.env[TOKEN_VARIABLE];
  delete process.env[TOKEN_VARIABLE]; // The daemons inherit the environment.
  if (argument !== undefined && tokenFile !== undefined) {
    throw usageError("give either a token or --token-file");
  }
  const fromFile =
    tokenFile && (await withDirectoryErrors(tokenFile, () => readFile(tokenFile, "utf8")));
  const text = argument ?? fromFile ?? fromEnvironment;
  if (!text)
    throw usageError(`no token; pass it before --disk, or use --token-file or ${TOKEN_VARIABLE}`);
  const token = parseToken(text.trim());
  if (token !== undefined) return token;
  throw usageError("the token is malformed; copy all of it, or run kelp token create for another");
}

async function requireSameCluster(directory: string, { authority }: JoinToken): Promise<void> {
  const pem = await withDirectoryErrors(directory, () => readFile(caPath(directory)));
  if (keyIdOf(new X509Certificate(pem).publicKey) === toHex(authority)) return;
  const hint = "Remove the host from that cluster with kelp host rm first.";
  throw errorWithHint("INVALID", `${directory} belongs to another cluster`, hint);
}

async function joinCluster(directory: string, token: JoinToken, flags: Flags): Promise<HostLayout> {
  if (flags.address !== undefined) await requireLocalAddress(flags.address);
  const address = await findOwnAddress(token, flags.address);
  const { roles } = token;
  const request = { directory, address, roles, mayRunMonitor: roles.includes("monitor") };
  const plan = await planSetup({ kind: "join", ...request }, flags);
  return await withMarker(plan, async (undo) => {
    notify(`joining as ${plan.applicant.name} at ${address}`);
    const result = await requestJoin(token, plan.applicant).catch(async (error: unknown) => {
      await undo();
      throw error;
    });
    if (result.type === "granted") return await saveGrant(plan, result);
    const reason = sanitize(result.message);
    if (result.type === "failed") {
      const hint = "Run the same command again to complete it.";
      throw errorWithHint("TIMEOUT", `the join did not finish: ${reason}`, hint);
    }
    await undo();
    throw new OperationError("REJECTED", `cannot join: ${reason}`);
  });
}
