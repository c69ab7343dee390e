/** Starts this build on the data directory of each release (see record-release.ts). */
import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { osdDirectory } from "../../cli/data-directory/layout.ts";
import { runKelp } from "../support/run-kelp.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";
import { startCluster, verifySampleData } from "./sample-data.ts";

const DIRECTORY = "test/upgrade/releases";

test.each(readdirSync(DIRECTORY).filter((name) => name.endsWith(".tar.gz")))(
  "each blob store serves all objects in %s",
  async (archive) => {
    const directory = temporaryDirectory();
    execFileSync("tar", ["-xzf", `${DIRECTORY}/${archive}`, "--no-same-owner", "-C", directory]);
    const kelp = (...args: string[]) => expect(runKelp(args)).toMatchObject({ status: 0 });
    // Check the stores first: once the cluster runs, one could be repaired from the other.
    for (const osd of [0, 1]) kelp("osd", "fsck", "--dir", osdDirectory(directory, osd));
    const { up, s3 } = await startCluster(directory);
    onTestFinished(() => up.kill("SIGINT"));
    for (const osd of [0, 1]) {
      kelp("osd", "primary-affinity", `${osd}`, "1", "--dir", directory);
      kelp("osd", "primary-affinity", `${1 - osd}`, "0", "--dir", directory);
      await verifySampleData(s3);
    }
    await s3.putObject({ Bucket: "fixture", Key: "new", Body: "written after the upgrade" });
  },
  120_000,
);
