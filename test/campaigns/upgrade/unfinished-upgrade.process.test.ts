/**
 * Starts this build on a cluster whose map lacks baseline features. Release 0.2.0 created
 * unfinished-upgrade.tar.gz with `kelp up`, with one monitor and one OSD. Never regenerate it.
 */
import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { connectStringOf, urlOf } from "../../../agent/layout/daemons.ts";
import { keyPath, osdDirectory } from "../../../agent/layout/layout.ts";
import { prepareDirectory } from "../../../agent/local/prepare-directory.ts";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { compiledPath } from "../../harness/kelp-script.ts";
import { runKelp } from "../../harness/run-kelp.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { RELEASES } from "./releases.ts";

const CODE = "UPGRADE_UNFINISHED";
/** The check starts a child process from a compiled module beside it. */
const { refuseUnfinishedUpgrade }: typeof import("../../../osd/daemon/stored-features.ts") =
  await import(compiledPath("osd/daemon/stored-features.js"));

function unpack(archive = "test/campaigns/upgrade/unfinished-upgrade.tar.gz"): string {
  const directory = temporaryDirectory();
  execFileSync("tar", ["-xzf", archive, "--no-same-owner", "-C", directory]);
  return directory;
}

const hashTree = (directory: string) =>
  hash("sha256", execFileSync("tar", ["-cz", "-C", directory, "."]));

/** Hides the OSD, so that only the monitor knows the map. Returns the OSD's new directory. */
function moveOsdAway(directory: string): string {
  const moved = join(temporaryDirectory(), "osd");
  renameSync(osdDirectory(directory, 0), moved);
  return moved;
}

test("kelp up refuses the directory, and leaves it unchanged", () => {
  const directory = unpack();
  const original = hashTree(directory);
  const refusal = { status: 1, err: expect.stringContaining(CODE) };
  expect(runKelp(["up", "--dir", directory])).toMatchObject(refusal);
  expect(hashTree(directory)).toBe(original);

  moveOsdAway(directory);
  expect(runKelp(["up", "--port", "0", "--dir", directory])).toMatchObject(refusal);
});

test("an OSD that missed the features does not keep the other OSDs of its host down", async () => {
  const stale = osdDirectory(unpack(), 0);
  const current = osdDirectory(unpack(`${RELEASES}/0.3.0.tar.gz`), 0);
  await refuseUnfinishedUpgrade([stale, current]);
  const checking = refuseUnfinishedUpgrade([temporaryDirectory(), stale]);
  await expect(checking).rejects.toMatchObject({ code: CODE });
});

test("a table that makes LevelDB abort does not keep the other OSDs of its host down", async () => {
  const damaged = osdDirectory(unpack(`${RELEASES}/0.3.0.tar.gz`), 0);
  const table = join(damaged, "store/meta/000005.ldb");
  const indexOffset = 223_372;
  writeFileSync(table, readFileSync(table).fill(0, indexOffset, indexOffset + 512));
  await expect(refuseUnfinishedUpgrade([damaged])).resolves.toBeUndefined();
});

test("the check fails if its child process cannot start", async () => {
  const stale = osdDirectory(unpack(), 0);
  const { execPath } = process;
  onTestFinished(() => {
    process.execPath = execPath;
  });
  process.execPath = join(temporaryDirectory(), "missing");
  await expect(refuseUnfinishedUpgrade([stale])).rejects.toMatchObject({ code: "FAILED" });
});

test("kelp osd fsck checks the OSD, but refuses to repair it", () => {
  const osd = osdDirectory(unpack(), 0);
  const original = hashTree(osd);
  expect(runKelp(["osd", "fsck", "--dir", osd])).toMatchObject({ status: 0 });
  const refusal = { status: 1, err: expect.stringContaining(CODE) };
  expect(runKelp(["osd", "fsck", "--repair", "--dir", osd])).toMatchObject(refusal);
  expect(hashTree(osd)).toBe(original);
});

test("daemons and commands refuse the cluster before they write, and its monitor keeps running", async () => {
  const directory = unpack();
  const osd = moveOsdAway(directory);
  const layout = await prepareDirectory(directory, { port: 0 }, () => {});
  const monitor = spawnKelp(["monitor", "--config", join(directory, "mon.1/zoo.cfg")]);
  onTestFinished(() => monitor.kill());
  await monitor.waitForLine(/listening on/);

  const original = hashTree(osd);
  const newOsd = join(temporaryDirectory(), "osd");
  const env = { KELP_COORDINATOR: connectStringOf(layout), KELP_KEY_FILE: keyPath(directory) };
  const lines = [
    ...[osd, newOsd].map((disk) => `osd run --dir ${disk} --host h0`),
    ...["gateway", "nbd", "nfs"].map((server) => `${server} run --listen 127.0.0.1:0`),
    "controller --name standby",
    "user create alice",
  ];
  for (const line of lines) {
    const refusal = { status: 1, err: expect.stringContaining(CODE) };
    expect(runKelp(line.split(" "), { env }), line).toMatchObject(refusal);
  }
  await expect(fetch(`${urlOf(layout, "mon.1 dashboard")}/v1/status`)).rejects.toThrow();
  await monitor.until("the admin API has refused", () =>
    /admin.*UPGRADE_UNFINISHED/.test(monitor.stderr),
  );
  expect([hashTree(osd), existsSync(newOsd), monitor.isRunning]).toEqual([original, false, true]);
});
