/** Builds a stopped cluster with one large OSD. Real daemons create it, and it is filled offline. */
import { mkdir, rename, rm } from "node:fs/promises";
import { openFileSystems } from "../../../admin/files/file-systems.ts";
import { openIndex } from "../../../admin/s3/gateway.ts";
import { FS_POOL_NAME, GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { expectStatus, S3Connection } from "../../s3-load/connection.ts";
import type { Progress } from "../../support/bench.ts";
import {
  BUCKET,
  HISTORY_PERIOD_MS,
  prepareBucket,
  STRIPES_PER_KEY,
  TEMPLATE_KEY,
} from "./bucket.ts";
import { FILE_SYSTEM, FILES_PER_DIRECTORY, prepareFileSystem } from "./file-system.ts";
import { Site, USER } from "./site.ts";
import { fabricateObjects, OBJECT_DATA } from "./store-builder.ts";

const FILE_SHARE = 0.08;
export const PG_NUMS = {
  [GATEWAY_POOL_NAMES.index]: 16,
  [GATEWAY_POOL_NAMES.data]: 64,
  [FS_POOL_NAME]: 16,
};

export function countItems(objects: number) {
  const files = Math.ceil((objects * FILE_SHARE) / FILES_PER_DIRECTORY) * FILES_PER_DIRECTORY;
  return { objects, files, keys: Math.ceil((objects - files) / STRIPES_PER_KEY) };
}

/** The cluster gets the features of the build `script`, so that this build can run it later. */
export async function buildFixture(
  directory: string,
  objects: number,
  script: string | undefined,
  progress: Progress,
): Promise<void> {
  const staging = `${directory}.tmp`;
  await rm(staging, { recursive: true, force: true });
  await mkdir(staging, { recursive: true });
  await Site.run(staging, script, async (site) => {
    await createCluster(site);
    const { keys, files } = countItems(objects);
    const series = await site.withContext(async (context) => {
      const { client, pools } = await openIndex(context);
      const layout = await (await openFileSystems(context)).fileSystems.create(FILE_SYSTEM);
      const bucket = await prepareBucket(client, pools, keys);
      return [...bucket, ...(await prepareFileSystem(client, layout, files))];
    });
    const { map } = site.cluster;
    const osd = site.cluster.osd(0);
    await osd.kill("SIGTERM");
    await fabricateObjects(storeDirectory(osd.directory), map, series, progress);
  });
  await rename(staging, directory);
}

async function createCluster(site: Site): Promise<void> {
  const { cluster } = site;
  for (const name of ["autoscaler", "balancer"]) await cluster.set("controller", name, "off");
  for (const name of ["scrub-interval", "deep-scrub-interval"])
    await cluster.set("osd", name, "0s");
  await cluster.set("gateway", "default-history", `${HISTORY_PERIOD_MS}ms`);
  await cluster.runCommand({ type: "flagSet", flags: ["noout"] });
  await site.mountDisks();
  await site.startOsd();
  for (const [name, pgNum] of Object.entries(PG_NUMS))
    await cluster.createPool({ name, pgNum, size: 1, minSize: 1 });
  const keys = ["--access-key", USER.accessKey, "--secret-key", USER.secretKey];
  await cluster.createUser(USER.accessKey, "--admin", ...keys);
  const { daemon, endpoint } = await site.startGateway();
  const connection = new S3Connection(endpoint);
  expectStatus(await connection.send("PUT", `/${BUCKET.name}`), 200);
  expectStatus(await connection.send("PUT", `/${BUCKET.name}/${TEMPLATE_KEY}`, OBJECT_DATA), 200);
  connection.close();
  await daemon.kill("SIGTERM");
}
