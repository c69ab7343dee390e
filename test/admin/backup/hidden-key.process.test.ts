import { randomBytes } from "node:crypto";
import { expect, onTestFinished, test } from "vitest";
import { disableBackups } from "../../../admin/backup/access.ts";
import { enableBackups } from "../../../admin/backup/enable.ts";
import { runBackups } from "../../../admin/backup/run.ts";
import { exportState } from "../../../admin/backup/state/export.ts";
import { restoreState } from "../../../admin/backup/state/restore.ts";
import { OperationContext, type Session } from "../../../admin/core/context.ts";
import { readPlan, readProgress, updatePlan } from "../../../admin/repository/plan.ts";
import { openIndex } from "../../../admin/s3/gateway.ts";
import { createRemote, removeRemote, updateRemote } from "../../../admin/s3/remotes.ts";
import { startReplication, stopReplication } from "../../../admin/s3/replication.ts";
import { resolveCluster } from "../../../cli/connect/coordinator.ts";
import { readKeyring } from "../../../cluster/auth/key-file.ts";
import { deriveGatewaySecrets } from "../../../cluster/auth/secrets.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { readAnnouncements } from "../../../cluster/coordination/announcements.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { RemoteStore } from "../../../gateway/remotes/remote-store.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { openStore } from "./attack.ts";

const cluster = useLocalCluster("--single");

const expectRefusal = (result: Promise<unknown>) =>
  expect(result).rejects.toMatchObject({ code: "REJECTED" });

async function createKeys(user: string) {
  const { accessKey, secretKey } = JSON.parse(await cluster.kelp("user", "create", user, "--json"));
  return { accessKey, secretKey };
}

async function openSession(): Promise<Session> {
  const { coordinator, keyFile } = resolveCluster({ dir: cluster.directory });
  const access = { coordinator, keyring: await readKeyring(keyFile) };
  const client = openCoordinator({ ...access, ...REAL_MACHINE, sessionTimeoutMs: 30_000 });
  onTestFinished(() => client.close());
  await client.connected();
  const fail = (error: unknown) => expect.fail(String(error));
  return {
    ...access,
    client,
    machine: REAL_MACHINE,
    label: "test",
    log: SILENT_LOG,
    fail,
    onClose: onTestFinished,
  };
}

test("backups and gateways share no key, whichever comes first", async () => {
  const session = await openSession();
  const admin = new OperationContext(session, { role: "admin", author: "ann" });
  const api = new OperationContext(session, { role: "apiAdmin", author: "eve" });
  const { endpoint: url, accessKey, secretKey } = cluster.info.s3;
  const far = { name: "far", url, accessKey, secretKey };
  const secrets = deriveGatewaySecrets(session.keyring, "remotes");
  const asGateway = new RemoteStore((await openIndex(admin)).index, secrets, randomBytes);
  const isExposed = async () =>
    (await asGateway.list()).some((remote) => remote.secretKey.reveal() === secretKey);
  await createRemote.run(admin, far);
  const store = openStore(far, "far/photos");
  await store.ensureBucket().finally(() => store.client.close());
  const replication = { bucket: "photos", target: "far/copy" };
  const grants = [{ type: "group", name: "lab", buckets: "lab" } as const];
  const enable = () => enableBackups.run(admin, { target: "far/backups" });

  await startReplication.run(admin, replication);
  await expectRefusal(enable());
  await stopReplication.run(admin, { bucket: "photos" });
  await updateRemote.run(admin, { name: "far", grants });
  await expectRefusal(enable());
  await updateRemote.run(admin, { name: "far", grants: [] });
  await createRemote.run(admin, { ...far, name: "twin" });
  await expectRefusal(enable());
  const otherKeys = await createKeys("other");
  await updateRemote.run(admin, { name: "twin", ...otherKeys });
  expect(await isExposed()).toBe(true);
  await enable();

  for (const caller of [admin, api]) {
    await expectRefusal(startReplication.run(caller, replication));
    await expectRefusal(updateRemote.run(caller, { name: "far", grants }));
    await expectRefusal(createRemote.run(caller, { ...far, name: "third" }));
    await expectRefusal(updateRemote.run(caller, { ...far, name: "twin" }));
    await expectRefusal(updateRemote.run(caller, { name: "far", ...otherKeys }));
    await updateRemote.run(caller, far);
    expect(await isExposed()).toBe(false);
    await removeRemote.run(caller, { name: "far" });
    await expectRefusal(createRemote.run(caller, { ...far, grants }));
    await createRemote.run(caller, far);
    expect(await isExposed()).toBe(false);
  }

  const { data } = await exportState(admin);
  await removeRemote.run(admin, { name: "far" });
  await createRemote.run(admin, { ...far, name: "renamed" });
  await restoreState(admin, data, { isDryRun: false });
  expect(await isExposed()).toBe(false);
  // This tests the connection with the restored key.
  await updateRemote.run(admin, { name: "far", accessKey });
}, 120_000);

test("an earlier build's schedule on a shared remote keeps running, and shows the risk", async () => {
  const session = await openSession();
  const admin = new OperationContext(session, { role: "admin", author: "ann" });
  await startReplication.run(admin, { bucket: "photos", target: "twin/shared-copy" });
  const earlier = { target: "twin/shared", coversAll: undefined, changedMs: Date.now() };
  await updatePlan(session.client, (plan) => plan && { ...plan, ...earlier });
  expect(await runBackups.run(admin, {})).toMatchObject({
    backups: [{ name: "@state" }],
    problems: [],
  });
  expect((await readProgress(session.client)).risks).toContainEqual(
    expect.stringContaining("twin"),
  );
  await expectRefusal(enableBackups.run(admin, {}));
}, 120_000);

test("only the operator can point locked backups at another server", async () => {
  const session = await openSession();
  const admin = new OperationContext(session, { role: "admin", author: "ann" });
  const api = new OperationContext(session, { role: "apiAdmin", author: "eve" });
  const url = cluster.info.s3.endpoint;
  const vault = { name: "safe", url, ...(await createKeys("safe")) };
  await createRemote.run(admin, vault);
  await enableBackups.run(admin, { target: "safe/locked", isLocked: true });
  await updateRemote.run(admin, { ...vault, url: url.replace("127.0.0.1", "localhost") });
  expect(await runBackups.run(admin, {})).toEqual({ backups: [], problems: [expect.any(String)] });
  await expect(enableBackups.run(api, {})).rejects.toMatchObject({ code: "DENIED" });
  await enableBackups.run(admin, {});
  expect((await runBackups.run(admin, {})).problems).toEqual([]);
}, 120_000);

test("A5: only the CLI excludes, starves or stops locked backups, which is announced", async () => {
  const session = await openSession();
  const api = new OperationContext(session, { role: "apiAdmin", author: "eve" });
  const plan = await readPlan(session.client);
  expect(plan?.isLocked).toBe(true);
  for (const attempt of [
    () => enableBackups.run(api, { excluded: ["s3://photos"] }),
    () => enableBackups.run(api, { intervalMs: plan?.keepMs }),
    () => updateRemote.run(api, { name: "safe", bytesPerSecond: 1 }),
    () => removeRemote.run(api, { name: "safe" }),
    () => disableBackups.run(api, {}),
  ])
    await expect(attempt()).rejects.toMatchObject({ code: "DENIED" });
  expect(await readPlan(session.client)).toEqual(plan);

  const { length } = (await readAnnouncements(session.client)).entries;
  await cluster.kelp("backup", "enable", "--exclude", "s3://photos");
  await cluster.kelp("backup", "disable");
  const { entries } = await readAnnouncements(session.client);
  expect(entries.slice(length)).toMatchObject([
    { text: expect.stringContaining("s3://photos") },
    {},
  ]);
  expect(await cluster.kelp("log", "--security", "--json")).toContain("s3://photos");
}, 120_000);
