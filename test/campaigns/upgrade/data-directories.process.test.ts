/** Starts this build on the data directories of each release (see record-release.ts). */
import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { osdDirectory } from "../../../agent/layout/layout.ts";
import type { VersionReport } from "../../../cli/commands/cluster/versions.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { runKelp } from "../../harness/run-kelp.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { forkHistoryData, verifyHistoryData } from "./history-data.ts";
import { verifyLaterData } from "./later-data.ts";
import { RELEASES } from "./releases.ts";
import { startCluster, verifySampleData } from "./sample-data.ts";
import { changeServiceData, verifyServiceData } from "./service-data.ts";

test.each(readdirSync(RELEASES).filter((name) => name.endsWith(".tar.gz")))(
  "each OSD serves all data in %s, and accepts writes",
  async (archive) => {
    const directory = temporaryDirectory();
    execFileSync("tar", ["-xzf", `${RELEASES}/${archive}`, "--no-same-owner", "-C", directory]);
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
    await verifyLaterData(upgraded);
    upgraded.kelp("osd", "set", "2", "--primary-affinity", "0");
    await waitFor("all features are enabled", () => {
      const { features }: VersionReport = JSON.parse(upgraded.kelp("versions", "--json"));
      return features.every(({ isEnabled }) => isEnabled);
    });
    await forkHistoryData(upgraded, "upgraded");
    await verifyHistoryData(upgraded);
    for (const osd of [0, 1]) {
      upgraded.kelp("osd", "set", `${osd}`, "--primary-affinity", "1");
      upgraded.kelp("osd", "set", `${1 - osd}`, "--primary-affinity", "0");
      await verifySampleData(upgraded.s3);
      await verifyServiceData(upgraded, "original");
    }
    const added = { Bucket: "fixture", Key: "new" };
    await upgraded.s3.putObject({ ...added, Body: "written after the upgrade" });
    await changeServiceData(upgraded);
    await upgraded.up.kill("SIGINT");

    checkStores();
    const restarted = await start();
    const { Body } = await restarted.s3.getObject(added);
    expect(await Body?.transformToString()).toBe("written after the upgrade");
    await restarted.s3.deleteObject(added);
    await verifySampleData(restarted.s3);
    await verifyServiceData(restarted, "changed");
    restarted.kelp("check", "fs:home");
  },
  480_000,
);
