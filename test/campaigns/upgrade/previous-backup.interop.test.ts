/**
 * Reads the backups of the previous release and of this build with two readers: `kelp backup
 * extract`, and read_backup.py, which is written from docs/reference/backup-format.md alone.
 */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { DirectoryStore } from "../../../admin/repository/directory-store.ts";
import { parseBackupKey, Repository } from "../../../admin/repository/repository.ts";
import { Series } from "../../../admin/repository/series.ts";
import { describeDirectory } from "../../admin/backup/extract/fixture.ts";
import { createSampleBackup, expectExtracted } from "../../admin/backup/extract/sample-backup.ts";
import { REAL_IO } from "../../admin/backup/real-io.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { interopTool } from "../../harness/interop.ts";
import { KELP_SCRIPT, sourcePath } from "../../harness/kelp-script.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { buildPreviousRelease, hasPreviousCommit, PREVIOUS_COMMIT } from "./previous-build.ts";

const { KELP_READER_VENV = "/opt/kelp-reader" } = process.env;
const PYTHON = join(KELP_READER_VENV, "bin/python");
const READER = sourcePath("test/campaigns/upgrade/read_backup.py");

interopTool({ command: PYTHON, stage: "readers" })("both readers return every byte", () => {
  const remote = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd", "--no-nfs");

  async function expectReadable(script: string, bucket: string): Promise<void> {
    const directory = temporaryDirectory();
    const options = { directory, remote: remote.info.s3, bucket, script };
    const { finishedMs } = await createSampleBackup(options);
    const [key, copy] = [join(directory, "key"), join(directory, "bucket")];
    expect(await readTreeHeight(key, copy)).toBeGreaterThan(0);
    await expectExtracted(directory, finishedMs);
    for (const [index, timeMs] of finishedMs.entries()) {
      const root = join(directory, `python-${index + 1}`);
      await promisify(execFile)(PYTHON, [READER, key, copy, root, "--at", `${timeMs}`]);
      const expected = describeDirectory(join(directory, "expected", `${index + 1}`));
      expect(describeDirectory(root)).toEqual(expected);
    }
  }

  test("of the backups that the previous release wrote", async ({ skip }) => {
    skip(!hasPreviousCommit(), `needs commit ${PREVIOUS_COMMIT}; run git fetch --unshallow`);
    await expectReadable(buildPreviousRelease(), "previous");
  }, 900_000);

  test("of the backups that this build wrote", async () => {
    await expectReadable(KELP_SCRIPT, "current");
  }, 900_000);
});

async function readTreeHeight(keyFile: string, copy: string) {
  const key = parseBackupKey(readFileSync(keyFile, "utf8"));
  const repository = new Repository(new DirectoryStore(copy, expect.unreachable), key, REAL_IO);
  const { newest } = await Series.named(repository, "fs:home").readNewest();
  return newest?.tree?.height;
}
