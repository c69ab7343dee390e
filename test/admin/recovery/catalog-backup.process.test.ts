/** Recovery of the volume catalog from its incremental backup, on a cluster from `kelp up`. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { loadBackup, salvageBackup } from "../../../admin/recovery/catalog-backup.ts";
import { SnapshotPool } from "../../../admin/recovery/snapshot-pool.ts";
import { withVolumes } from "../../../cli/commands/volume/session.ts";
import { withCluster } from "../../../cli/connect/coordinator.ts";
import { JOURNAL_ATTRIBUTE } from "../../../client/class/catalog-journal.ts";
import { withClusterClient } from "../../../client/service-connection.ts";
import { decodeUtf8 } from "../../../cluster/base/bytes.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { readLosses } from "../../../cluster/coordination/loss-list.ts";
import { BackupDownload } from "../../../monitor/backup/backup-service.ts";
import { joinParts } from "../../block/volume/memory-cluster.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const POLL = { timeout: 90_000, interval: 500 };
const DATA = Buffer.alloc(4_096, "kelp");
const dir = useTemporaryDirectory(beforeAll);

const run = (line: string) => runInProcess([...line.split(" "), "--dir", dir]);

async function kelp(line: string) {
  const { out, err, exitCode } = await run(`${line} --json`);
  expect(exitCode, err).toBe(0);
  return JSON.parse(out);
}

async function start() {
  const up = spawnKelp(["up", "--dir", dir, "--port=0", "--monitors=1", "--osds=1", "--no-nfs"]);
  onTestFinished(async () => void (await up.kill("SIGINT")), POLL.timeout);
  await up.waitForLine(/Ready/);
  return up;
}

const load = () =>
  withVolumes({ dir }, ({ volumes }, { session }) =>
    loadBackup(session.client, volumes.catalog.address),
  );
const listBackup = async () =>
  salvageBackup(await load())?.entries.map(({ key }) => decodeUtf8(key));
const listLosses = async () =>
  (await withCluster({ dir }, ({ client }) => readLosses(client))).map(({ target }) => target);
const removeCatalog = () =>
  withVolumes({ dir }, ({ volumes }) => volumes.catalog.operate([{ type: "remove" }]));

test("volumes survive the loss of their catalog together with the monitors", async () => {
  const up = await start();
  for (const name of "ab") await kelp(`volume create ${name} --size 8M`);
  await expect.poll(listBackup, POLL).toEqual(["a", "b"]);
  await kelp("volume create c --size 8M");
  await withVolumes({ dir }, async ({ volumes }) => {
    const disk = await volumes.attach({ name: "c" });
    await disk.write(0, DATA);
    await disk.close();
    const noJournal = { type: "compareAttribute", name: JOURNAL_ATTRIBUTE } as const;
    expect((await volumes.catalog.operate([noJournal])).type).toBe("failed");
  });
  await kelp("volume rm b --yes");
  await expect.poll(listBackup, POLL).toEqual(["a", "c"]);
  await removeCatalog();
  await withCluster({ dir }, (session) =>
    withClusterClient(session, async (client) => {
      const details = { createdMs: Date.now(), mapEpoch: (await client.ready()).epoch };
      await new SnapshotPool(client, poolId(1)).add(
        new BackupDownload(session),
        details,
        2,
        session.machine,
      );
    }),
  );
  await up.kill("SIGINT");
  await rm(join(dir, "mon.1", "kelp"), { recursive: true });

  await kelp("cluster recover");
  await start();
  await run("check --repair --yes");
  expect(await kelp("volume ls")).toMatchObject([{ name: "a" }, { name: "c" }]);
  await withVolumes({ dir }, async ({ volumes }) => {
    const disk = await volumes.attach({ name: "c" });
    expect(joinParts(await disk.read({ offset: 0, length: DATA.length }))).toEqual(DATA);
    await disk.close();
  });

  // A backup that lacks a partition is still used, and the operator learns of it.
  await kelp("volume create d --size 8M");
  await expect.poll(listBackup, POLL).toEqual(["a", "c", "d"]);
  await removeCatalog();
  const { path, partitions } = await load();
  expect((await listLosses()).join()).not.toContain(path);
  await withCluster({ dir }, ({ client }) => client.delete(`${path}/${[...partitions.keys()][0]}`));
  const survivors = await listBackup();
  await run("check --repair --yes");
  expect((await listLosses()).join()).toContain(path);
  for (const name of survivors ?? []) await kelp(`volume info ${name}`);
}, 400_000);
