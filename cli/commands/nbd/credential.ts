/** `kelp nbd credential`: writes a client certificate in the layout that QEMU and libnbd expect. */
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { Command } from "@commander-js/extra-typings";
import { isNbdClient } from "../../../block/nbd/negotiation.ts";
import { formatPrivateKey, parseCredential } from "../../../cluster/auth/credential.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { formatTime } from "../../../cluster/base/format.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import { describePrincipal } from "../../../cluster/base/principal.ts";
import {
  CredentialStore,
  MAX_LIFETIME_MS,
  readCredential,
} from "../../../cluster/coordination/credential-store.ts";
import { createDirectory } from "../../../cluster/kv/durable-directory.ts";
import { writeOutputFile } from "../../args/output-file.ts";
import { parseDuration } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { type ClusterSession, withCluster } from "../../connect/coordinator.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { print } from "../../output/output.ts";
import { formatFields } from "../../output/table.ts";
import { audit, parseLifetime, parseName, rejection } from "../auth/auth.ts";

const FILE_NAMES = ["ca-cert.pem", "client-cert.pem", "client-key.pem"] as const;
/** A running QEMU keeps its old key, so the operator needs time to migrate or restart each guest. */
const DEFAULT_GRACE_MS = 7 * 86_400_000;
const ROLE = "client";

interface Flags extends MapFlags {
  readonly out: string;
  readonly lifetime?: number;
  readonly rotate?: true;
  readonly grace?: number;
}

export function registerCredential(nbd: Command): void {
  addQueryOptions(subcommand(nbd, "credential", "issue the TLS certificate of an NBD client"))
    .description(
      "Issue the TLS certificate of an NBD client, such as a hypervisor, and write the " +
        "directory that QEMU, libvirt and libnbd expect. The client can open only the volumes " +
        "given to it with kelp volume grant. Revoke the certificate with kelp auth revoke.",
    )
    .argument("<name>", "name of the client, e.g. hypervisor1", parseName)
    .requiredOption("--out <directory>", "directory in which to create the files")
    .option("--lifetime <duration>", "validity of the certificate (default: 3650d)", parseLifetime)
    .option("--rotate", "replace the key of an existing client")
    .option("--grace <duration>", "how long the old key stays valid (default: 7d)", parseDuration)
    .action(issue);
}

async function issue(name: string, flags: Flags): Promise<void> {
  // QEMU cannot renew its certificate, so the default lifetime is the longest one.
  const { out, lifetime: lifetimeMs = MAX_LIFETIME_MS, grace: graceMs = DEFAULT_GRACE_MS } = flags;
  const paths = FILE_NAMES.map((file) => join(out, file));
  checkArguments(name, flags, paths);
  await withCluster(flags, async (session) => {
    const store = new CredentialStore(session);
    const previous = await readPrevious(session, name, flags);
    const settings = { role: ROLE, pools: [], hosts: [], lifetimeMs } as const;
    const prepared = await store.prepare(name, settings, previous);
    await createDirectory(out);
    for (const [index, text] of splitCredential(prepared.text).entries())
      await writeOutputFile(paths[index] as string, [utf8(text)]);
    const { keyId, expiresAtMs } = prepared.record;
    // A commit that fails may still take effect, so the files must then remain.
    const isCommitted = await store.commit(prepared, graceMs).catch((error: Error) => {
      const hint = `Unless kelp auth ls --json shows the key ID ${keyId}, delete the files in ${out}.`;
      throw errorWithHint("FAILED", error.message, hint, error);
    });
    if (!isCommitted) {
      await Promise.all(paths.map((path) => rm(path)));
      throw rejection(`another command changed credential "${name}"`, "Try again.");
    }
    const subject = describePrincipal({ role: ROLE, name });
    await audit(session, `${flags.rotate ? "rotated" : "created"} ${subject}`);
    await print(flags, { name, keyId, expiresAtMs, directory: out }, () => [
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
  });
}

function checkArguments(name: string, { rotate, grace }: Flags, paths: readonly string[]): void {
  if (!isNbdClient({ role: ROLE, name }))
    throw usageError(`the name "${name}" is reserved for a host agent; choose another`);
  if (grace !== undefined && !rotate) throw usageError("--grace needs --rotate");
  if ((grace ?? 0) > MAX_LIFETIME_MS) throw usageError("--grace must be at most 3650d");
  const existing = paths.find((path) => existsSync(path));
  if (existing !== undefined)
    throw usageError(`${existing} already exists and will not be overwritten`);
}

async function readPrevious({ client }: ClusterSession, name: string, { rotate }: Flags) {
  const previous = await readCredential(client, name);
  if (previous === undefined) {
    if (rotate) throw rejection(`credential "${name}" does not exist`, "Omit --rotate.");
  } else if (previous.record.role !== ROLE || previous.record.pools.length > 0) {
    throw rejection(`credential "${name}" exists and is not for NBD`, "Choose another name.");
  } else if (!rotate) {
    throw rejection(`credential "${name}" already exists`, "Replace its key with --rotate.");
  }
  return previous;
}

/** Returns the contents of FILE_NAMES. They omit the credential's password for the coordinator. */
function splitCredential(text: string): readonly string[] {
  const credential = parseCredential(text);
  assert(credential !== undefined, "a new credential must be valid");
  const { authority, certificate, privateKey } = credential;
  return [authority.toString(), certificate.toString(), formatPrivateKey(privateKey)];
}
