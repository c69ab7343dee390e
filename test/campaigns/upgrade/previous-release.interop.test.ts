/**
 * Upgrades a cluster of the previous release to this build, rolls it back, and upgrades it again.
 *
 * Every pass replaces the daemons in the same order, so each pair of daemons meets in both
 * combinations of builds. This build gets one more feature, in case it has no new one of its own.
 */
import { expect, onTestFinished, test } from "vitest";
import type { VersionReport } from "../../../cli/commands/cluster/versions.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { copyBuild, FEATURE_PATCH, NEXT_RELEASE, patchRelease } from "../../harness/next-build.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { MixedCluster, MONITORS, OSDS, SERVERS } from "./mixed-cluster.ts";
import { buildPreviousRelease, hasPreviousCommit, PREVIOUS_COMMIT } from "./previous-build.ts";
import { connectS3, USER, verifySampleData, writeSampleData } from "./sample-data.ts";
import {
  changeServiceData,
  createServiceData,
  type Services,
  verifyServiceData,
} from "./service-data.ts";
import { ERASURE_CLASS, StageData } from "./stage-data.ts";

const DAEMONS = [...MONITORS, ...OSDS, ...SERVERS];
/** Each has one PG, which keeps peering and the scrub short. */
const REPLICATED_POOLS = ["gateway.index", "gateway.data", "volumes", "filesystems"];
/** Each poll starts a process. */
const POLL = { intervalMs: 500, timeoutMs: 120_000 };

interface PgInfo {
  readonly pg: string;
  readonly state: string;
  readonly lastScrub: { readonly deepMs: number };
  readonly inconsistent: readonly unknown[];
}

test("a cluster of the previous release upgrades, rolls back and upgrades again", async ({
  skip,
}) => {
  skip(!hasPreviousCommit(), `needs commit ${PREVIOUS_COMMIT}; run git fetch --unshallow`);
  const root = temporaryDirectory();
  const [old, next] = [buildPreviousRelease(), await copyBuild(root)];
  patchRelease(root, NEXT_RELEASE, [FEATURE_PATCH]);
  const cluster = await MixedCluster.create();
  let cli = old;
  const services = await startServices(cluster, old, (...args) => cluster.run(cli, args.join(" ")));
  await writeSampleData(services.s3);
  await createServiceData(services);
  const stages = new StageData(services);
  await stages.create();

  const replace = async (build: string, names: readonly string[]): Promise<void> => {
    for (const name of names) {
      const isOsdRollback = build === old && OSDS.includes(name);
      await cluster.stop(name, isOsdRollback ? "SIGKILL" : "SIGTERM");
      if (isOsdRollback) checkStore(cluster, old, name);
      // The OSD must recover this write from peers of either build.
      if (OSDS.includes(name))
        await services.s3.putObject({ Bucket: "missed", Key: name, Body: build });
      await cluster.start(build, name);
      if (OSDS.includes(name)) await waitUntilClean(cluster, next);
      await stages.advance();
    }
  };
  const verifyAll = async (state: "original" | "changed"): Promise<void> => {
    await verifySampleData(services.s3);
    await verifyServiceData(services, state);
    await stages.verify();
  };
  const listPendingFeatures = (): string[] =>
    cluster
      .query<VersionReport>(next, "versions")
      .features.flatMap(({ name, isEnabled }) => (isEnabled ? [] : [name]));
  const newFeatures = listPendingFeatures();
  expect(newFeatures).not.toEqual([]);

  // Upgrade, and keep the option to roll back.
  cluster.run(next, "config set controller auto-enable-features false");
  checkCommands(cluster, next, old, "before");
  await replace(next, DAEMONS);
  checkCommands(cluster, old, next, "upgraded");
  await verifyAll("original");
  await changeServiceData(services);

  await replace(old, DAEMONS);
  await verifyAll("changed");

  // A single old daemon holds the new features back.
  cluster.run(next, "config set controller auto-enable-features true");
  await replace(next, DAEMONS.slice(0, -1));
  for (const feature of newFeatures)
    expect(cluster.tryRun(next, `versions enable ${feature} --yes`).err).toContain("nfs.");
  expect(listPendingFeatures()).toEqual(newFeatures);
  cli = next;
  await replace(next, DAEMONS.slice(-1));
  await waitFor("all features are enabled", () => listPendingFeatures().length === 0, POLL);
  await stages.advance();

  for (const name of ["osd.0", "gateway"]) {
    await cluster.stop(name);
    if (OSDS.includes(name)) checkStore(cluster, next, name);
    await expectRefusal(cluster, old, name, new RegExp(newFeatures.join("|")));
    await cluster.start(next, name);
  }
  await verifyAll("changed");
  await deepScrubAll(cluster, next);
  for (const name of DAEMONS.toReversed()) await cluster.stop(name);
}, 900_000);

/** Checks a stopped OSD's files and every extent. A running OSD could hide a loss by repairing it. */
function checkStore(cluster: MixedCluster, build: string, osd: string): void {
  cluster.run(build, `osd fsck --dir ${cluster.directoryOf(osd)}`);
}

async function expectRefusal(cluster: MixedCluster, build: string, name: string, reason: RegExp) {
  const { code, stderr } = await cluster.spawn(build, name).waitForExit();
  expect(code, stderr).toBeGreaterThan(0);
  expect(stderr).toMatch(reason);
}

async function startServices(
  cluster: MixedCluster,
  build: string,
  kelp: Services["kelp"],
): Promise<Services> {
  await cluster.start(build, ...MONITORS);
  kelp("cluster init");
  await cluster.start(build, ...OSDS);
  for (const pool of REPLICATED_POOLS) kelp(`pool create ${pool} 1 --size 3`);
  kelp("pool create cold 1 --erasure 2+1");
  kelp(`user create ${USER.name} --access-key ${USER.accessKey} --secret-key ${USER.secretKey}`);
  await cluster.start(build, ...SERVERS);
  kelp(`gateway class set ${ERASURE_CLASS} cold`);
  const s3 = connectS3(`http://${cluster.addressOf("gateway")}`);
  onTestFinished(() => s3.destroy());
  await s3.createBucket({ Bucket: "missed" });
  const probe = { Bucket: "missed", Key: "probe", Body: "x", StorageClass: ERASURE_CLASS };
  await waitFor("the gateway knows the class", () => s3.putObject(probe).catch(() => undefined));
  const info = { nbd: `nbd://${cluster.addressOf("nbd")}`, nfs: cluster.addressOf("nfs") };
  return { s3, kelp, info };
}

/** Changes the cluster map, a znode and two catalogs with one build, and reads them with another. */
function checkCommands(cluster: MixedCluster, writer: string, reader: string, name: string): void {
  expect(cluster.query(writer, "status")).toMatchObject({ osds: { up: OSDS.length } });
  const commands = { pool: `${name} 1`, user: name, volume: `${name} --size 1GiB`, fs: name };
  for (const [noun, args] of Object.entries(commands)) {
    cluster.run(writer, `${noun} create ${args}`);
    expect(cluster.run(reader, `${noun} ls --json`)).toContain(`"${name}"`);
  }
}

/** Returns the IDs of all PGs. */
function waitUntilClean(cluster: MixedCluster, build: string): Promise<string[]> {
  const probe = () => {
    const pgs = cluster.query<Pick<PgInfo, "pg" | "state">[]>(build, "pg ls");
    return pgs.every(({ state }) => state === "active+clean") && pgs.map(({ pg }) => pg);
  };
  return waitFor("all PGs are clean", probe, POLL);
}

/** Uses the CLI, because this process cannot decode a map that has the added feature. */
async function deepScrubAll(cluster: MixedCluster, build: string): Promise<void> {
  const pgs = await waitUntilClean(cluster, build);
  expect(pgs.length).toBeGreaterThan(REPLICATED_POOLS.length);
  const startMs = Date.now();
  for (const pg of pgs) {
    const probe = () => {
      // A change of the acting set cancels the request.
      cluster.run(build, `pg scrub ${pg} --deep --no-repair`);
      const info = cluster.query<PgInfo>(build, `pg info ${pg}`);
      return info.lastScrub.deepMs >= startMs && info;
    };
    expect((await waitFor(`PG ${pg} is scrubbed`, probe, POLL)).inconsistent).toEqual([]);
  }
}
