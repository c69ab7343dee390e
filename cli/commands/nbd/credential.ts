/** `kelp nbd credential`: writes a client certificate in the layout that QEMU and libnbd expect. */
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { Command } from "@commander-js/extra-typings";
import { issueNbdCredential, type SaveKey } from "../../../admin/security/credentials.ts";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { isNbdClient } from "../../../block/nbd/negotiation.ts";
import { formatPrivateKey, parseCredential } from "../../../cluster/auth/credential.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { formatTime } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { createDirectory } from "../../../cluster/kv/durable-directory.ts";
import { writeOutputFile } from "../../args/output-file.ts";
import { parseDuration } from "../../args/parsers.ts";
import { type FlagsOf, subcommand } from "../../args/subcommand.ts";
import { perform } from "../../connect/controller.ts";
import { addQueryOptions, resolveCluster } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { formatFields } from "../../output/table.ts";
import { parseLifetime, parseName } from "../auth/auth.ts";

const FILE_NAMES = ["ca-cert.pem", "client-cert.pem", "client-key.pem"] as const;
/** A running QEMU keeps its old key, so the operator needs time to migrate or restart each guest. */
const DEFAULT_GRACE_MS = 7 * 86_400_000;
const ROLE = "client";

export function registerCredential(nbd: Command): void {
  declareCredential(nbd).action(issue);
}

type Flags = FlagsOf<typeof declareCredential>;

function declareCredential(nbd: Command) {
  return addQueryOptions(
    subcommand(nbd, "credential", "issue the TLS certificate of an NBD client"),
  )
    .description(
      "Issue the TLS certificate of an NBD client, such as a hypervisor, and write the " +
        "directory that QEMU, libvirt and libnbd expect. The client can open only the volumes " +
        "given to it with kelp volume grant. Revoke the certificate with kelp auth revoke.",
    )
    .argument("<name>", "name of the client, e.g. hypervisor1", parseName)
    .requiredOption("--out <directory>", "directory in which to create the files")
    .option("--lifetime <duration>", "validity of the certificate (default: 3650d)", parseLifetime)
    .option("--rotate", "replace the key of an existing client")
    .option("--grace <duration>", "how long the old key stays valid (default: 7d)", parseDuration);
}

async function issue(name: string, flags: Flags): Promise<void> {
  const { out, rotate, lifetime: lifetimeMs, grace: graceMs = DEFAULT_GRACE_MS } = flags;
  const paths = FILE_NAMES.map((file) => join(out, file));
  checkArguments(name, flags, paths);
  const save: SaveKey = async (credential, keyId) => {
    const keyring = await openKeyring(resolveCluster(flags).keyFile);
    const authorities = await keyring.exportAuthorities();
    await createDirectory(out);
    for (const [index, text] of splitCredential(credential, authorities).entries())
      await writeOutputFile(paths[index] as string, [utf8(text)]);
    const hint = `Unless kelp auth ls --json shows the key ID ${keyId}, delete the files in ${out}.`;
    return { hint, discard: () => Promise.all(paths.map((path) => rm(path))) };
  };
  const issued = await perform(
    flags,
    issueNbdCredential,
    { name, lifetimeMs, rotate, graceMs },
    save,
  );
  await print(flags, { ...issued, directory: out }, ({ expiresAtMs }) => [
    ...formatFields([
      ["name", name],
      ["expires", `${formatTime(expiresAtMs)} UTC`],
      ["directory", out],
    ]),
    "\nKeep client-key.pem secret. ",
    flags.rotate
      ? `The old key is valid until ${formatTime(Date.now() + graceMs)} UTC.\n`
      : "Give the client a volume with kelp volume grant.\n",
  ]);
}

function checkArguments(name: string, { rotate, grace }: Flags, paths: readonly string[]): void {
  if (!isNbdClient({ role: ROLE, name }))
    throw usageError(`the name "${name}" is reserved for a host agent; choose another`);
  if (grace !== undefined && !rotate) throw usageError("--grace needs --rotate");
  const existing = paths.find((path) => existsSync(path));
  if (existing !== undefined)
    throw usageError(`${existing} already exists and will not be overwritten`);
}

/** Returns the contents of FILE_NAMES. They omit the credential's password for the coordinator. */
function splitCredential(text: string, authorities: string): readonly string[] {
  const credential = parseCredential(text);
  assert(credential !== undefined, "a new credential must be valid");
  const { certificate, privateKey } = credential;
  return [authorities, certificate.toString(), formatPrivateKey(privateKey)];
}
