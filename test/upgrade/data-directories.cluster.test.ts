/** Starts this build on the data directories of earlier builds (see record-release.ts). */
import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { osdDirectory } from "../../agent/layout/layout.ts";
import { runKelp } from "../support/run-kelp.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";
import { startCluster, verifySampleData } from "./sample-data.ts";
import { changeServiceData, verifyServiceData } from "./service-data.ts";

const DIRECTORY = "test/upgrade/releases";
/** The build that wrote this archive had no encryption, volumes or file systems. */
const S3_ONLY = "0.1.0.tar.gz";

test.each(readdirSync(DIRECTORY).filter((name) => name.endsWith(".tar.gz")))(
  "each blob store serves all data in %s, and accepts writes",
  async (archive) => {
    const directory = temporaryDirectory();
    execFileSync("tar", ["-xzf", `${DIRECTORY}/${archive}`, "--no-same-owner", "-C", directory]);
    const checkStores = (): void => {
      for (const osd of [0, 1])
        expect(runKelp(["osd", "fsck", "--dir", osdDirectory(directory, osd)])).toMatchObject({
          status: 0,
        });
    };
    const start = async () => {
      const cluster = await startCluster(directory);
      onTestFinished(() => cluster.up.kill("SIGINT"));
      return cluster;
    };
    // Check the stores first: once the cluster runs, one could be repaired from the other.
    checkStores();
    const upgraded = await start();
    for (const osd of [0, 1]) {
      upgraded.kelp("osd", "primary-affinity", `${osd}`, "1");
      upgraded.kelp("osd", "primary-affinity", `${1 - osd}`, "0");
      await verifySampleData(upgraded.s3);
      if (archive !== S3_ONLY) await verifyServiceData(upgraded, "original");
    }
    const added = { Bucket: "fixture", Key: "new" };
    await upgraded.s3.putObject({ ...added, Body: "written after the upgrade" });
    if (archive === S3_ONLY) return;
    await changeServiceData(upgraded);
    await upgraded.up.kill("SIGINT");

    checkStores();
    const restarted = await start();
    const { Body } = await restarted.s3.getObject(added);
    expect(await Body?.transformToString()).toBe("written after the upgrade");
    await restarted.s3.deleteObject(added);
    await verifySampleData(restarted.s3);
    await verifyServiceData(restarted, "changed");
    restarted.kelp("fs", "check", "home");
  },
  240_000,
);
