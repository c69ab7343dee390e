import { randomBytes } from "node:crypto";
import { expect, onTestFinished, test } from "vitest";
import { exportState } from "../../../admin/backup/state/export.ts";
import { restoreState } from "../../../admin/backup/state/restore.ts";
import { enableBackups } from "../../../admin/operations/backup/enable.ts";
import { runBackups } from "../../../admin/operations/backup/run.ts";
import { OperationContext, type Session } from "../../../admin/operations/context.ts";
import { openIndex } from "../../../admin/operations/gateway.ts";
import {
  createRemote,
  hideRemoteKey,
  removeRemote,
  updateRemote,
} from "../../../admin/operations/remotes.ts";
import { startReplication, stopReplication } from "../../../admin/operations/replication.ts";
import { resolveCluster } from "../../../cli/connect/coordinator.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { deriveGatewaySecrets } from "../../../cluster/auth/secrets.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { DEFAULT_MACHINE } from "../../../cluster/runtime/machine.ts";
import { RemoteStore } from "../../../gateway/remotes/remote-store.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { openStore } from "./attack.ts";

const cluster = useLocalCluster("--single");

async function openSession(): Promise<Session> {
  const { coordinator, keyFile } = resolveCluster({ dir: cluster.directory });
  const access = { coordinator, keyring: await Keyring.open(keyFile) };
  const client = openCoordinator({ ...access, ...DEFAULT_MACHINE, sessionTimeoutMs: 30_000 });
  onTestFinished(() => client.close());
  await client.connected();
  const fail = (error: unknown) => expect.fail(String(error));
  return { ...access, client, label: "test", log: SILENT_LOG, fail, onClose: onTestFinished };
}

test("gateways can read the backups' key only while an operator shares it", async () => {
  const session = await openSession();
  const admin = new OperationContext(session, { role: "admin", author: "ann" });
  const api = new OperationContext(session, { role: "apiAdmin", author: "eve" });
  const { endpoint: url, accessKey, secretKey } = cluster.info.s3;
  const far = { name: "far", url, accessKey, secretKey };
  const secrets = deriveGatewaySecrets(session.keyring, "remotes");
  const asGateway = new RemoteStore((await openIndex(admin)).index, secrets, randomBytes);
  const isExposed = async () =>
    (await asGateway.list()).some((remote) => remote.secretKey.reveal() === secretKey);
  const hide = async () => [await hideRemoteKey(admin, "far"), await isExposed()];
  await createRemote.run(admin, far);
  expect(await hide()).toEqual([undefined, false]);
  await updateRemote.run(api, far);

  const store = openStore(far, "far/photos");
  await store.ensureBucket().finally(() => store.client.close());
  const replication = { bucket: "photos", target: "far/copy" };
  const grants = [{ type: "group", name: "lab", buckets: "lab" } as const];
  await expect(updateRemote.run(api, { name: "far", grants })).rejects.toMatchObject({
    code: "DENIED",
  });
  await expect(startReplication.run(api, replication)).rejects.toMatchObject({ code: "DENIED" });
  await expect(startReplication.run(admin, { ...replication, bucket: "typo" })).rejects.toThrow();
  expect(await isExposed()).toBe(false);
  await startReplication.run(admin, replication);
  expect(await hide()).toEqual([expect.any(String), true]);
  await stopReplication.run(admin, { bucket: "photos" });
  expect(await hide()).toEqual([undefined, false]);

  await createRemote.run(admin, { ...far, name: "twin" });
  expect(await hide()).toEqual([expect.any(String), true]);
  const { data } = await exportState(admin);
  await removeRemote.run(admin, { name: "far" });
  await restoreState(admin, data, { isDryRun: false });
  expect(await isExposed()).toBe(false);
  // This tests the connection with the restored key.
  await updateRemote.run(admin, { name: "far", accessKey });

  await createRemote.run(admin, { ...far, name: "vault" });
  await enableBackups.run(admin, { target: "vault/backups" });
  expect(await isExposed()).toBe(false);
});

test("only the operator can point locked backups at another server", async () => {
  const session = await openSession();
  const admin = new OperationContext(session, { role: "admin", author: "ann" });
  const api = new OperationContext(session, { role: "apiAdmin", author: "eve" });
  const { endpoint: url, accessKey, secretKey } = cluster.info.s3;
  const vault = { name: "safe", url, accessKey, secretKey };
  await createRemote.run(admin, vault);
  await enableBackups.run(admin, { target: "safe/locked", isLocked: true });
  await updateRemote.run(api, { ...vault, url: url.replace("127.0.0.1", "localhost") });
  expect(await runBackups.run(admin, {})).toEqual({ backups: [], problems: [expect.any(String)] });
  await expect(enableBackups.run(api, {})).rejects.toMatchObject({ code: "REJECTED" });
  await enableBackups.run(admin, {});
  expect((await runBackups.run(admin, {})).problems).toEqual([]);
}, 120_000);
