/**
 * `npm run soak`: see docs/internals/testing.md. The campaign runs in private namespaces, so the kernel
 * removes its daemons, networks and loop devices however it ends.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { Command } from "commander";
import { SKIPPED } from "../../ci/results.ts";
import { compiledPath } from "../../harness/kelp-script.ts";
import { parseMinutes } from "../../harness/run-options.ts";
import type { CampaignOptions } from "./campaign.ts";

const UNSHARE = ["--net", "--pid", "--mount-proc", "--kill-child"];
/** The shell stays as process 1, because Node does not reap orphans. */
const INIT = 'mount -t tmpfs tmpfs /run; ip link set lo up; "$@"; exit';

const { minutes, out } = new Command("npm run soak --")
  .description("Runs a cluster with shortened schedules, and checks that nothing keeps growing.")
  .option("--minutes <n>", "duration of the load", parseMinutes, 60)
  .option("--out <directory>", "receives samples.tsv", ".ci/out/soak")
  .parse()
  .opts<{ minutes: number; out: string }>();

if (spawnSync("unshare", [...UNSHARE, "sh", "-c", ': <"$(losetup --find)"']).status !== 0) {
  process.stdout.write("skipped: the soak test needs root, namespaces and loop devices\n");
  process.exit(SKIPPED);
}

mkdirSync(out, { recursive: true });
const directory = mkdtempSync(join(tmpdir(), "kelp-soak-"));
const options: CampaignOptions = { minutes, directory, samplesFile: resolve(out, "samples.tsv") };
const script = compiledPath("test/campaigns/soak/campaign.js");
const command = ["sh", "-ec", INIT, "init", process.execPath, script, JSON.stringify(options)];
const { status } = spawnSync("unshare", [...UNSHARE, ...command], { stdio: "inherit" });
if (status === 0) rmSync(directory, { recursive: true });
else process.stdout.write(`FAILED; the logs and disk images are in ${directory}\n`);
process.exitCode = status === 0 ? 0 : 1;
