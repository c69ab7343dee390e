/** Restores of file systems and from backups into a destination of another owner (invariant H22). */
import { beforeAll, expect, test, vi } from "vitest";
import { EXIT_CODE } from "../../../cli/args/errors.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { NfsClient } from "../../fs/nfs/nfs-client.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { createUser, signingClient } from "../api/api-client.ts";

const cluster = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd");
const POLL = { timeout: 120_000, interval: 500 };

const run = (line: string) => runInProcess([...line.split(" "), "--dir", cluster.info.dir]);

async function kelp(line: string) {
  const { out, err, exitCode } = await run(`${line} --json`);
  expect(exitCode, `${line}: ${err}`).toBe(0);
  return JSON.parse(out);
}

async function expectQuestion(line: string, owners: RegExp): Promise<void> {
  const { exitCode, err } = await run(line);
  expect([exitCode, err]).toEqual([EXIT_CODE.rejected, expect.stringMatching(owners)]);
  const { restored, warnings } = await kelp(`${line} --yes`);
  expect([restored > 0, warnings]).toEqual([true, [expect.stringMatching(owners)]]);
}

beforeAll(async () => {
  for (const name of ["ann", "bob"]) {
    await createUser(cluster, name);
    await kelp(
      `user provisioner csi-${name} --access-key csi-${name} --secret-key ${"s".repeat(32)}`,
    );
    const s3 = signingClient(cluster.info.s3.endpoint, name);
    await vi.waitUntil(async () => (await s3.put(`/${name}`)).status === 200, POLL);
    await kelp(`bucket set ${name} --history 7d`);
    await s3.put(`/${name}/${name}`, "secret");
    await kelp(`fs create ${name}`);
    const client = await NfsClient.mount(cluster.info.nfs ?? "", `/${name}`, { reconnectMs: 50 });
    await client.create(client.root, name);
    client.close();
    await kelp(`fs set ${name} --history 7d`);
    await kelp(`user assign csi-${name} fs ${name}`);
  }
  await kelp("volume create disk --size 1M");
  await kelp("user assign csi-ann volume disk");
  const { endpoint, accessKey, secretKey } = cluster.info.s3;
  await kelp(`remote create self ${endpoint} --access-key=${accessKey} --secret-key=${secretKey}`);
  await kelp("backup enable self/backups --no-lock");
  await kelp("backup run");
}, 300_000);

test("a file system's history asks before it goes to another provisioner", async () => {
  await expect.poll(async () => (await run("history fs:ann --json")).out, POLL).toContain("fromMs");
  await expectQuestion("restore fs:ann/ann --at now --to fs:bob/a", /csi-ann .* csi-bob/);
  expect((await kelp("restore fs:ann/ann --at now --to fs:ann/a")).warnings).toEqual([]);
});

test("a file system's backup asks before it goes to another provisioner", async () => {
  const line = "restore fs:ann/ann --at now --from-backup --to";
  await expectQuestion(`${line} fs:bob/b`, /csi-ann .* csi-bob/);
  expect((await kelp(`${line} fs:ann/b`)).warnings).toEqual([]);
});

test("a bucket's backup asks before it goes to another user", () =>
  expectQuestion("restore s3://ann --at now --from-backup --to s3://bob", /user ann .* user bob/));

test("a volume's backup asks before it overwrites another provisioner's volume", async () => {
  const line = `restore volume:disk --at ${new Date().toISOString()} --from-backup`;
  expect((await kelp(line)).warnings).toEqual([]);
  await kelp("user assign csi-bob volume disk");
  await expectQuestion(line, /csi-ann .* csi-bob/);
});
