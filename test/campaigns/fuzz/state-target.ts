/** Restores mutated state archives into an in-memory cluster that has no clients. */
import { deepStrictEqual } from "node:assert";
import { parseDestination } from "../../../admin/alerts/destination.ts";
import { updateDestinations } from "../../../admin/alerts/destination-store.ts";
import { clusterState } from "../../../admin/backup/state/archive.ts";
import { exportState } from "../../../admin/backup/state/export.ts";
import { restoreState } from "../../../admin/backup/state/restore.ts";
import { OperationContext, type Session } from "../../../admin/core/context.ts";
import { createFileSystem } from "../../../admin/files/file-systems.ts";
import { grantAccess } from "../../../admin/s3/bucket-settings.ts";
import { openAccounts, openIndex, openMasterKeys, putWebhook } from "../../../admin/s3/gateway.ts";
import { openRemotes } from "../../../admin/s3/remotes.ts";
import { createUser } from "../../../admin/s3/users.ts";
import { LocalDaemons } from "../../../agent/testing/local-daemons.ts";
import { createMemoryStorage } from "../../../agent/testing/storage.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { randomChance } from "../../../cluster/base/prng.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { updateProviders } from "../../../gateway/oidc/provider.ts";
import { privateAcl } from "../../../gateway/s3/access/acl.ts";
import { storedAcl } from "../../../gateway/s3/handlers/stored-settings.ts";
import type { System } from "./runner.ts";
import { encodeInput, succeeds, type Trial, trialTarget } from "./trial.ts";

/** The name of every record. A trial replaces it with an unused one of the same length. */
const NAME = "fuzz1000";
/** The other trials are dry runs, because each restore makes the later ones slower. */
const APPLIED_SHARE = 0.05;

export async function startStateTarget(onFailure: (reason: string) => void): Promise<System> {
  const storage = await createMemoryStorage({ osds: 1 });
  const cluster = new LocalDaemons(storage);
  const access = {
    coordinator: (await cluster.start("us-east-1")).zookeeper,
    keyring: storage.keyring,
  };
  const client = openCoordinator({ ...access, ...REAL_MACHINE, sessionTimeoutMs: 30_000 });
  const closers: (() => Promise<void>)[] = [];
  const session: Session = {
    ...access,
    client,
    machine: REAL_MACHINE,
    label: "fuzz",
    log: SILENT_LOG,
    fail: (error) => onFailure(String(error)),
    onClose: (close) => closers.push(close),
  };
  const context = new OperationContext(session, { role: "admin", author: "fuzz" });
  await client.connected();
  await createRecords(context, NAME);
  const template = Buffer.from((await exportState(context)).data).toString("latin1");
  let number = 1_001;
  const restore = async (trial: Trial) => {
    const isDryRun = !trial.isIntact && !randomChance(trial.prng, APPLIED_SHARE);
    const renamed = template.replaceAll(NAME, `fuzz${isDryRun ? number : number++}`);
    const data = encodeInput(
      trial,
      clusterState,
      decode(clusterState, Buffer.from(renamed, "latin1")),
    );
    const isAccepted = await succeeds(
      restoreState(context, data, { isDryRun }),
      OperationError,
      CodecError,
    );
    // A restore must not store a record that the next backup cannot read.
    if (!isDryRun) deepStrictEqual((await exportState(context)).omissions, []);
    return isAccepted;
  };
  return {
    targets: [trialTarget({ StateArchive: restore })],
    async stop() {
      await Promise.all(closers.map((close) => close()));
      await client.close();
      await cluster.stop().catch((error) => onFailure(`a cluster daemon failed: ${error.stack}`));
    },
  };
}

async function createRecords(context: OperationContext, name: string): Promise<void> {
  const url = "http://127.0.0.1:1";
  await createUser.run(context, { name, groups: [name], accessKey: name, secretKey: name });
  const Statement = { Effect: "Allow", Principal: { AWS: name }, Action: "*", Resource: "*" };
  const settings = new Map([
    ["acl", encode(storedAcl, privateAcl(name))],
    ["policy", utf8(JSON.stringify({ Statement }))],
  ] as const);
  const { buckets } = await openIndex(context);
  await buckets.create({ tenant: "", name, owner: name, bucketsMax: 1, settings });
  await grantAccess.run(context, { bucket: name, type: "group", name, access: "read" });
  await updateDestinations(context.session, () => [parseDestination({ id: name, name, url })]);
  await putWebhook.run(context, { name, url, owners: [name] });
  await createFileSystem.run(context, { name });
  await (await openMasterKeys(context)).create(name);
  await (await openAccounts(context)).update(name, () => new Map([["x-account-meta-a", "b"]]));
  const remote = { name, url, region: name, accessKey: name, secretKey: new Secret(name) };
  await (await openRemotes(context)).add({ ...remote, grants: [] });
  const provider = { name, issuer: `${url}/${name}`, audiences: [name], scopes: [] };
  const groups = { adminGroups: [name], readOnlyGroups: [], userGroups: [] };
  await updateProviders(context.session.client, () => [
    { ...provider, ...groups, groupsClaim: name, groupPrefix: name },
  ]);
}
