/**
 * `npm run record-release -- VERSION`: adds the data directories of a release to releases/.
 *
 * It needs root, and runs under faketime with a clock that is three years behind. All certificates,
 * tokens and locks in the archives have therefore expired, and their tests do not depend on the date.
 */
import { execFileSync } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { keyPath } from "../../../agent/layout/layout.ts";
import { prepareDirectory } from "../../../agent/local/prepare-directory.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { createHistoryData } from "./history-data.ts";
import { createHostData, HOST_ARCHIVES, HOST_PATHS, SampleHosts } from "./host-data.ts";
import { createLaterData } from "./later-data.ts";
import { listNewSamples } from "./recorded-samples.ts";
import { isReleased, listFormatReleases, RELEASES } from "./releases.ts";
import { startCluster, USER, writeSampleData } from "./sample-data.ts";
import { createServiceData } from "./service-data.ts";

const TEST_ONLY_KEY = "7e57".repeat(16);

/** The cluster has one monitor. Each OSD holds every replicated object. */
async function recordDataDirectory(archive: string): Promise<void> {
  const parent = await mkdtemp(join(tmpdir(), "kelp-release-"));
  const directory = join(parent, "cluster");
  await prepareDirectory(directory, { monitors: 1, osds: 3, port: 0 }, () => {});
  await writeFile(keyPath(directory), `${TEST_ONLY_KEY}\n`);
  const cluster = await startCluster(directory);
  const { up, s3, kelp } = cluster;
  const keys = ["--access-key", USER.accessKey, "--secret-key", USER.secretKey];
  kelp("user", "create", USER.name, ...keys);
  await waitFor("the gateway knows the user", () => s3.listBuckets().catch(() => undefined));
  await writeSampleData(s3);
  await createServiceData(cluster);
  await createHistoryData(cluster);
  await createLaterData(cluster);
  s3.destroy();
  await up.kill("SIGINT");
  pack(archive, directory, ["."]);
  await rm(parent, { recursive: true });
}

async function recordHosts(archive: string): Promise<void> {
  const root = await mkdtemp(join(tmpdir(), "kelp-release-"));
  const hosts = new SampleHosts(root);
  await createHostData(hosts).finally(() => hosts.close());
  pack(archive, root, HOST_PATHS);
  await rm(root, { recursive: true });
}

function pack(archive: string, directory: string, paths: readonly string[]): void {
  const excluded = ["./log", "kelp/log", "LOG", "zoo.cfg"].map((name) => `--exclude=${name}`);
  const flags = ["--owner=0", "--group=0", ...excluded];
  execFileSync("tar", ["-czf", archive, ...flags, "-C", directory, ...paths]);
}

const [version = ""] = process.argv.slice(2);
if (!/^\d+\.\d+\.\d+$/.test(version)) throw new Error("usage: npm run record-release -- VERSION");
if (isReleased(version)) throw new Error(`${version} is already recorded`);
const next = listFormatReleases().find((each) => !isReleased(each)) ?? version;
if (next !== version) throw new Error(`this build has the formats of ${next}; release it as that`);
if ((await listNewSamples()).length > 0)
  throw new Error("some formats have no samples; run npm run record-formats");
await recordHosts(`${HOST_ARCHIVES}/${version}.tar.gz`);
await recordDataDirectory(`${RELEASES}/${version}.tar.gz`);
