/**
 * `npm run power`: see docs/internals/testing.md. The campaign runs in private mount and network
 * namespaces, so the kernel removes its mounts and loop devices however it ends.
 */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Command, Option } from "commander";
import { SKIPPED } from "../../ci/results.ts";
import { compiledPath } from "../../harness/kelp-script.ts";
import { parseCount } from "../../harness/run-options.ts";
import type { CampaignOptions } from "./campaign.ts";
import { CONTROLS } from "./controls.ts";

/** The campaign prints a line for each cut. */
const MAX_SILENCE_MS = 360_000;
/** A shell command tests each requirement. */
const REQUIREMENTS = {
  "root on Linux": '[ "$(uname) $(id -u)" = "Linux 0" ]',
  "mount and network namespaces": "unshare --mount --net mount -t tmpfs tmpfs /tmp",
  "/dev/fuse": ": </dev/fuse",
  "loop devices": ': <"$(losetup --find)"',
};
const POOLS = ["erasure-coded", "replicated"];

const print = (text: string) => process.stdout.write(`${text}\n`);

const options = new Command("npm run power --")
  .description("Cuts the power of one store and of a cluster, and checks that no write is lost.")
  .option("--seed <n>", "selects the workload and the cuts", parseCount, 1)
  .option("--store-cuts <n>", "power cuts of one store", parseCount, 30)
  .option("--cluster-cuts <n>", "power cuts of a whole cluster", parseCount, 2)
  .addOption(
    new Option("--pools <kinds...>", "S3 data pools, with a cluster for each")
      .choices(POOLS)
      .default(POOLS),
  )
  .addOption(
    new Option("--unsynced <file>", "apply a control to all cuts").choices(Object.keys(CONTROLS)),
  )
  .parse()
  .opts<Omit<CampaignOptions, "directory">>();

for (const [requirement, command] of Object.entries(REQUIREMENTS)) {
  if (spawnSync("sh", ["-c", command]).status === 0) continue;
  print(`skipped: power cuts need ${requirement}`);
  process.exit(SKIPPED);
}

const directory = await mkdtemp(join(tmpdir(), "kelp-power-"));
const script = compiledPath("test/campaigns/power/campaign.js");
const command = [process.execPath, script, JSON.stringify({ ...options, directory })];
const campaign = spawn("unshare", ["--mount", "--net", ...command], {
  env: { ...process.env, TMPDIR: await mkdtemp(join(directory, "tmp-")) },
  stdio: ["ignore", "pipe", "inherit", "ipc"],
});
const watchdog = setTimeout(() => {
  print(`no progress for ${MAX_SILENCE_MS / 1_000} s; the logs are in ${directory}`);
  campaign.kill("SIGKILL");
  process.exit(1);
}, MAX_SILENCE_MS).unref();
campaign.stdout?.on("data", () => watchdog.refresh()).pipe(process.stdout);
const [status] = await once(campaign, "exit");
if (status === 0) await rm(directory, { recursive: true });
else print(`FAILED with seed ${options.seed}; the store or the logs are in ${directory}`);
process.exitCode = status === 0 ? 0 : 1;
