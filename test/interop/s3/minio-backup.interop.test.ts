/** Locked backups on a real MinIO, whose listings and dates differ from those of S3. */
import { join } from "node:path";
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { AsOfStore, findTampering } from "../../../admin/repository/as-of.ts";
import { prepareLocks, probeRemote } from "../../../admin/repository/probe.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import {
  attackRepository,
  listAllVersions,
  openBackdated,
  openStore,
} from "../../admin/backup/attack.ts";
import { backUp, KEY, restore, seriesIn, TARGET } from "../../admin/backup/locked-remote.ts";
import { REAL_IO } from "../../admin/backup/real-io.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { condaToolPath, interopTool } from "../../harness/interop.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const MINIO = condaToolPath("minio");

interopTool({ command: MINIO, condaPackage: "minio-server" })("MinIO", () => {
  const home = useTemporaryDirectory(beforeAll);

  test("a repository that was locked later survives an intruder who hides its directories", async () => {
    const address = `127.0.0.1:${(await freePorts(1))[0]}`;
    const access = { url: `http://${address}`, accessKey: "minioadmin", secretKey: "minioadmin" };
    const env = { HOME: home, MINIO_BROWSER: "off", MINIO_UPDATE: "off" };
    const server = new Daemon([MINIO, "server", "--address", address, join(home, "data")], { env });
    const [plain, store] = [openStore(access, TARGET), openStore(access, TARGET)];
    onTestFinished(async () => {
      for (const { client } of [plain, store]) client.close();
      await server.kill("SIGKILL");
    });
    await vi.waitFor(() => plain.ensureBucket({ hasObjectLock: true }), {
      timeout: 60_000,
      interval: 500,
    });
    await backUp(plain, 1, { isLocked: false });
    expect(await prepareLocks(store, REAL_IO, () => {})).toBe(true);
    expect(await probeRemote(store, REAL_IO, true)).toEqual({
      deletion: "locked",
      canBackdate: true,
    });
    for (const id of [2, 3, 4, 5]) await backUp(store, id);
    const series = seriesIn(store);
    // Backups 1 and 2 are pruned, but the second is still locked.
    expect(await listAllVersions(store, series.pathOf("manifest"))).toHaveLength(4);

    const newest = assertDefined(
      (await listAllVersions(store, series.pathOf("manifest"))).at(-1),
      "a manifest",
    );
    await attackRepository(access, TARGET, KEY);
    expect(await listAllVersions(store, series.pathOf(0))).toEqual([]);
    const { isTampered, suggestedMs = 0 } = await findTampering(store, series.repository);
    expect(isTampered).toBe(true);
    expect(await restore(new AsOfStore(store, suggestedMs), 3)).toEqual([
      "day 3",
      "day 4",
      "day 5",
    ]);

    const { key, versionId, modifiedMs } = newest;
    await openBackdated(store, KEY, modifiedMs - 1).write(key, Buffer.from("forged"));
    await expect(restore(new AsOfStore(store, suggestedMs))).rejects.toMatchObject({ code: "IO" });
    expect(await restore(new AsOfStore(store, suggestedMs, true))).toEqual(["day 5"]);

    // The status warns about this: a request that claims to be replication ignores the lock.
    expect(await store.readLock(key, versionId)).toBeGreaterThan(Date.now());
    const headers = { "x-amz-replication-status": "REPLICA" };
    await store.send(
      { method: "PUT", key, query: { versionId }, headers },
      Buffer.from("replaced"),
    );
    expect(`${await store.get(key, versionId)}`).toBe("replaced");
  }, 180_000);
});
