/**
 * Applies a file before the gateways start, for `kelp up --apply` and `kelp apply --at-start`.
 *
 * A new cluster fails until the file is applied. An existing cluster applies only a changed file,
 * so that a restart undoes no manual change, and it starts even if that fails.
 */
import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { applyDeclaration } from "../../../admin/apply/apply.ts";
import {
  type DeclarationFile,
  digestDeclaration,
  loadDeclaration,
} from "../../../admin/apply/file.ts";
import { OperationContext, waitUntil } from "../../../admin/core/context.ts";
import { createGatewayPools } from "../../../agent/local/initial-buckets.ts";
import { whyNotReady } from "../../../agent/local/local-cluster.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import { formatDuration, truncate } from "../../../cluster/base/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { announce } from "../../../cluster/coordination/announcements.ts";
import { readCredential } from "../../../cluster/coordination/credential-store.ts";
import { readLatestMap } from "../../../cluster/coordination/map-reader.ts";
import { STARTUP_LOCK_PATH } from "../../../cluster/coordination/paths.ts";
import {
  clearStartupProblem,
  readStartupFile,
  updateStartupFile,
} from "../../../cluster/coordination/startup-file.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { tryWithLock } from "../../../cluster/zookeeper/recipe/protected-node.ts";
import {
  type CommandContext,
  type ControllerFlags,
  withContextOn,
} from "../../connect/controller.ts";
import { withCluster } from "../../connect/coordinator.ts";

/** The longest that a file can delay the gateways of an existing cluster. */
const MAX_DELAY_MS = 60_000;
/** The controller and the OSDs of a new cluster may still be starting. */
const FIRST_START_WAIT = { timeoutMs: 600_000, hint: "Check the cluster with kelp status." };
const LOCK_RETRY_MS = 500;
const MAX_PROBLEM_LENGTH = 400;
/** Compose and the Helm chart create this credential just before their first gateway starts. */
const GATEWAY_CREDENTIAL = "gateways";

interface StartOptions {
  readonly path: string;
  readonly allowsLessProtection: boolean | undefined;
  readonly notify: (text: string) => void;
  /** Called before the file can create pools. The wait counts towards `MAX_DELAY_MS`. */
  readonly waitForOsds?: (() => Promise<unknown>) | undefined;
}

/** Throws only if the cluster is new or cannot be reached. */
export function applyAtStart(
  flags: ControllerFlags & { readonly allowLessProtection?: boolean | undefined },
  path: string,
  {
    notify = (text) => void process.stderr.write(`kelp: ${text}\n`),
    waitForOsds,
  }: Partial<Pick<StartOptions, "notify" | "waitForOsds">> = {},
): Promise<void> {
  const options = { path, allowsLessProtection: flags.allowLessProtection, notify, waitForOsds };
  return withCluster(flags, async (cluster) => {
    const { client } = cluster;
    if (await isFirstStart(client))
      return await withContextOn(cluster, flags, (context) => applyToNew(context, options));
    try {
      await withContextOn(cluster, flags, (context) => applyToExisting(context, options));
    } catch (error) {
      notify(`warning: starting without applying ${path}: ${messageOf(error)}`);
      const problem = `${path} was not applied at startup: ${messageOf(error)}`;
      await recordProblem(client, problem).catch((failure: unknown) =>
        notify(`cannot record that warning: ${messageOf(failure)}`),
      );
    }
  });
}

async function isFirstStart(client: ZooKeeperClient): Promise<boolean> {
  if ((await readCredential(client, GATEWAY_CREDENTIAL)) !== undefined) return false;
  // Read in the opposite order to the writes of `applyToNew`, which another pod may be running.
  // Only an existing cluster can have an unreadable map, and `applyToExisting` reports that.
  const map = await readLatestMap(client).catch(() => undefined);
  return (await readStartupFile(client))?.isFirstStart ?? map?.pools.size === 0;
}

async function applyToNew(context: CommandContext, options: StartOptions): Promise<void> {
  const { clock, session, caller } = context;
  const file = loadDeclaration(options.path, process.env, { regularFilesOnly: true });
  const wait = { ...FIRST_START_WAIT, progress: caller.progress };
  const readStatus = async () => (await context.request({ type: "queryStatus" }, "status")).status;
  const whyNoMap = async () =>
    (await canRecord(session.client)) ? undefined : "no map exists yet";
  await waitUntil(clock, whyNoMap, wait);
  await withStartupLock(context, async () => {
    if (await isApplied(context, file)) return;
    await updateStartupFile(session.client, { isFirstStart: true });
    await createGatewayPools(session);
    const expected = { osds: 1, requireClean: false };
    await waitUntil(clock, async () => whyNotReady(await readStatus(), expected), wait);
    await applyAndRecord(context, file, options);
  });
}

async function applyToExisting({ session, caller }: OperationContext, options: StartOptions) {
  const file = loadDeclaration(options.path, process.env, { regularFilesOnly: true });
  const abort = new AbortController();
  const context = new OperationContext(session, { ...caller, signal: abort.signal });
  const work = withStartupLock(context, async () => {
    if (await isApplied(context, file)) await clearStartupProblem(session.client);
    else await applyAndRecord(context, file, options);
  });
  const deadline = delay(MAX_DELAY_MS, undefined, { signal: abort.signal }).then(() => {
    throw new OperationError("TIMEOUT", `timed out after ${formatDuration(MAX_DELAY_MS)}`);
  });
  await Promise.race([work, deadline]).finally(() => abort.abort());
}

async function isApplied({ session }: OperationContext, file: DeclarationFile): Promise<boolean> {
  const digest = digestDeclaration(session.keyring, file);
  return (await readStartupFile(session.client))?.digest === digest;
}

async function applyAndRecord(
  context: OperationContext,
  file: DeclarationFile,
  { allowsLessProtection, notify, waitForOsds }: StartOptions,
): Promise<void> {
  await waitForOsds?.();
  context.caller.signal?.throwIfAborted();
  const { client, keyring } = context.session;
  const { skipped } = await applyDeclaration(context, file, {
    allowsLessProtection,
    // After a partial run, the previous file must count as changed too.
    onStart: () => updateStartupFile(client, { digest: undefined }),
    onChange: ({ subject, action }) => notify(`${subject}: ${action}`),
  });
  for (const text of skipped) notify(text);
  const digest = digestDeclaration(keyring, file);
  await updateStartupFile(client, { isFirstStart: false, digest, problem: undefined });
}

/** Waits for the lock, because the pods of all gateways apply the same file. */
async function withStartupLock(context: OperationContext, work: () => Promise<void>) {
  const { client } = context.session;
  if (!(await canRecord(client)))
    throw new OperationError("REJECTED", "upgrade all daemons to 0.4 first");
  const run = () => work().then(() => true);
  while (!(await tryWithLock(client, { directory: STARTUP_LOCK_PATH, id: randomUUID() }, run)))
    await delay(LOCK_RETRY_MS, undefined, { signal: context.caller.signal });
}

async function canRecord(client: ZooKeeperClient): Promise<boolean> {
  return (await readLatestMap(client)).features.has("release-0-4");
}

/** Shows the problem in `kelp doctor` and the dashboard, and sends it to the alert destinations once. */
async function recordProblem(client: ZooKeeperClient, text: string): Promise<void> {
  const problem = truncate(text.replaceAll(/\s+/g, " "), MAX_PROBLEM_LENGTH).toWellFormed();
  if ((await readStartupFile(client))?.problem === problem) return;
  await announce(client, "setup", problem);
  if (await canRecord(client)) await updateStartupFile(client, { problem });
}
