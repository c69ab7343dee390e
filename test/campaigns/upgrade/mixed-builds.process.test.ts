/** Upgrades a cluster of real processes from this build to the next, one daemon at a time. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import type { VersionReport } from "../../../cli/commands/cluster/versions.ts";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { type Daemon, spawnKelp } from "../../harness/cluster/daemon.ts";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { createNextBuild, NEXT_FEATURE } from "../../harness/next-build.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const REFUSAL = `does not support the cluster feature "${NEXT_FEATURE}"`;

test("a feature waits for the last old daemon, and then shuts old builds out", async () => {
  const [old, next] = [KELP_SCRIPT, await createNextBuild(temporaryDirectory())];
  const directory = temporaryDirectory();
  const keyFile = join(directory, "key");
  await createKeyFile(keyFile);
  const [controllerPort = 0] = await freePorts(1);
  const settings = {
    "kelp.clusterKeyFile": keyFile,
    "kelp.controllerAddress": "127.0.0.1",
    "kelp.controllerPort": controllerPort,
  };
  const ensemble = await Ensemble.create({ size: 1, parent: directory, settings });
  const env = { KELP_COORDINATOR: ensemble.connectString, KELP_KEY_FILE: keyFile };

  const kelp = async (script: string, line: string): Promise<string> => {
    const options = { env: { ...process.env, ...env } };
    const argv = [script, ...line.split(" ")];
    return (await promisify(execFile)(process.execPath, argv, options)).stdout;
  };
  const spawn = (script: string, line: string): Daemon => {
    const daemon = spawnKelp(line.split(" "), { env, script });
    onTestFinished(() => daemon.kill());
    return daemon;
  };
  const running = new Map<string, Daemon>();
  const restart = async (script: string, line: string): Promise<void> => {
    await running.get(line)?.kill("SIGTERM");
    const daemon = spawn(script, line);
    running.set(line, daemon);
    await daemon.waitForLine(/listening on/);
  };
  const readFeature = async () => {
    const { features }: VersionReport = JSON.parse(await kelp(next, "versions --json"));
    return features.find(({ name }) => `${name}` === NEXT_FEATURE);
  };
  const expectBlockers = (...blockers: unknown[]) =>
    expect.poll(readFeature).toMatchObject({ isEnabled: false, blockers });

  const monitor = `monitor --config ${ensemble.member(1).configFile}`;
  const standby = "controller --name standby";
  const gateway = "gateway run --listen 127.0.0.1:0";
  const osd = (id: number) => `osd run --dir ${join(directory, `osd${id}`)} --host h${id}`;
  await restart(old, monitor);
  await kelp(old, "cluster init");
  await kelp(old, "config set controller pool-default-size 2");
  for (const line of [osd(0), osd(1), standby]) await restart(old, line);
  await kelp(old, "pool create data 4 --min-size 1");
  await kelp(old, `object put data before ${keyFile}`);

  await restart(next, osd(0));
  await kelp(next, `object put data during ${keyFile}`);
  await expectBlockers(
    expect.stringMatching(/^mon\./),
    "controller.mon.1",
    "controller.standby",
    "osd.1",
  );
  await restart(next, monitor);
  await restart(next, standby);
  await running.get(osd(1))?.kill("SIGTERM");
  await expectBlockers("osd.1");
  const enable = `versions enable ${NEXT_FEATURE} --yes-i-really-mean-it`;
  await expect(kelp(next, enable)).rejects.toThrow("remove osd.1");
  expect(await kelp(old, "object ls data")).toMatch(/before[\s\S]*during|during[\s\S]*before/);

  await restart(next, osd(1));
  await waitFor("the feature is enabled", async () => (await readFeature())?.isEnabled, {
    intervalMs: 1_000,
  });
  await kelp(next, `object put data after ${keyFile}`);

  await expect(kelp(old, "osd ls")).rejects.toThrow("upgrade Kelp");
  await running.get(osd(1))?.kill("SIGTERM");
  for (const line of [osd(1), gateway]) {
    const exit = await spawn(old, line).waitForExit();
    expect(exit).toMatchObject({
      code: expect.any(Number),
      stderr: expect.stringContaining(REFUSAL),
    });
    expect(exit.code).not.toBe(0);
  }

  // The refused OSD's store is intact: it serves every object on its own.
  await restart(next, osd(1));
  await waitFor("all PGs are clean", async () => {
    const clean = JSON.parse(await kelp(next, "pg ls --state clean --json"));
    return clean.length === 4;
  });
  await running.get(osd(0))?.kill("SIGTERM");
  const objects = ["before", "during", "after"].map((name) =>
    kelp(next, `object get data ${name} -`),
  );
  const [content = "", ...others] = await Promise.all(objects);
  expect([content.length > 0, others]).toEqual([true, [content, content]]);
});
