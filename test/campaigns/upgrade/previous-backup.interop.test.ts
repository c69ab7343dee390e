import { test } from "vitest";
import { createSampleBackup, expectExtracted } from "../../admin/backup/extract/sample-backup.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { buildPreviousRelease, hasPreviousCommit, PREVIOUS_COMMIT } from "./previous-build.ts";

const remote = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd", "--no-nfs");

test("extracts every byte of the backups that the previous release wrote", async ({ skip }) => {
  skip(!hasPreviousCommit(), `needs commit ${PREVIOUS_COMMIT}; run git fetch --unshallow`);
  const [directory, script] = [temporaryDirectory(), buildPreviousRelease()];
  const options = { directory, remote: remote.info.s3, bucket: "vault", script };
  await expectExtracted(directory, (await createSampleBackup(options)).finishedMs);
}, 900_000);
