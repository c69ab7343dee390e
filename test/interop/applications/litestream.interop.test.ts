/** Litestream replicates a SQLite database to a bucket while it is being written. */
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { condaToolPath, interopTool } from "../../harness/interop.ts";
import { ApplicationCluster, BUCKET, POLL, REGION } from "./application-cluster.ts";

const LITESTREAM = { command: condaToolPath("litestream"), condaPackage: "litestream" };
const SQLITE = { command: "/usr/bin/sqlite3", debianPackage: "sqlite3" };
const CONFIG = "litestream.yml";

interopTool(SQLITE)("SQLite", () => {
  interopTool(LITESTREAM)("with Litestream", () => {
    const site = ApplicationCluster.use();
    const original = join(site.home, "original.db");
    const restored = join(site.home, "restored.db");

    const query = (file: string, sql: string) =>
      site.run([SQLITE.command, "-cmd", ".timeout 120000", file, sql]);
    const hashTable = (file: string) => query(file, ".sha3sum items");

    async function restoreAndHash(): Promise<string> {
      await rm(restored, { force: true });
      await site.run([LITESTREAM.command, "restore", "-config", CONFIG, "-o", restored, original]);
      return await hashTable(restored);
    }

    test("restores every replicated transaction after the database is lost", async () => {
      const replica = {
        type: "s3",
        endpoint: site.access.endpoint,
        region: REGION,
        bucket: BUCKET,
        path: "replica",
        "force-path-style": true,
      };
      await writeFile(
        join(site.home, CONFIG),
        JSON.stringify({ dbs: [{ path: original, replica }] }),
      );
      await query(original, "PRAGMA journal_mode = WAL; CREATE TABLE items (payload)");
      const replicator = site.spawn([LITESTREAM.command, "replicate", "-config", CONFIG]);
      const hasSnapshot = async () => (await site.listKeys("replica/")).length > 0;
      await replicator.until("the bucket has a snapshot", hasSnapshot, POLL);

      let hash = "";
      for (const bytes of [100, 100_000, 6_000_000]) {
        await query(original, `INSERT INTO items VALUES (randomblob(${bytes}))`);
        hash = await hashTable(original);
        await expect
          .poll(restoreAndHash, { interval: POLL.intervalMs, timeout: POLL.timeoutMs })
          .toBe(hash);
      }
      await replicator.kill();
      await rm(original);

      expect(await restoreAndHash()).toBe(hash);
      expect(await query(restored, "SELECT count(*) FROM items")).toBe("3");
      expect(await query(restored, "PRAGMA integrity_check")).toBe("ok");
    });
  });
});
