/** The disk space of converted files, and how much an import can store on small disks. */
import { assert } from "../../cluster/base/assert.ts";
import { NfsClient } from "../../test/fs/nfs/nfs-client.ts";
import { flushRange, verifyFile, type WrittenFile } from "../cluster/file-workloads.ts";
import { repeat } from "../load/closed-loop.ts";
import { elapsedMs, type Measurement, type Scale } from "../support/bench.ts";
import {
  CODED_POOL,
  convert,
  copyFile,
  createShare,
  describeShare,
  MIB,
  measureSettledBytes,
  REPLICATED_POOL,
  type Share,
  type Site,
  withSite,
} from "./site.ts";

const SIZES = {
  full: { fraction: 1, diskMib: 640, quietMs: 20_000, maxFiles: Infinity },
  // Disks this small can pass their failsafe limit with one file, and then refuse conversions.
  tiny: { fraction: 1 / 100, diskMib: 64, quietMs: 0, maxFiles: 4 },
};
const IMPORTS = {
  large: { title: "large files", size: 16 * MIB, depth: 1 },
  medium: { title: "500 KiB files", size: 500 << 10, depth: 8 },
};
type Import = typeof IMPORTS.large;

const totalSize = (files: readonly WrittenFile[]) => files.reduce((sum, { size }) => sum + size, 0);

/** The sizes are spread evenly on a logarithmic scale. */
function listFiles(prefix: string, count: number, min: number, max = min): WrittenFile[] {
  return Array.from({ length: Math.ceil(count) }, (_, index) => ({
    name: `${prefix}-${index}`,
    size: Math.round(min * (max / min) ** (index / count)),
  }));
}

export async function measureLargeFiles(scale: Scale): Promise<Measurement[]> {
  const files = listFiles("large", 10 * SIZES[scale].fraction, scale === "full" ? 100e6 : 10e6);
  return await measureConversion("large files", files, scale, { atMost: 1.65 });
}

/** By size, about 6% is source code, 37% photos and 57% video. */
export async function measureMixedTree(scale: Scale): Promise<Measurement[]> {
  const { fraction } = SIZES[scale];
  const files = [
    ...listFiles("source", 3_000 * fraction, 200, 100_000),
    ...listFiles("photo", 80 * fraction, 2e6, 6e6),
    ...listFiles("video", 3, 100e6 * fraction, 300e6 * fraction),
  ];
  return await measureConversion("mixed tree", files, scale, {});
}

function measureConversion(
  title: string,
  files: readonly WrittenFile[],
  scale: Scale,
  target: Pick<Measurement, "atMost">,
): Promise<Measurement[]> {
  return withSite(async (site) => {
    const share = await createShare(site, "share", REPLICATED_POOL);
    let snapshotCount = 0;
    const takeSnapshot = async () =>
      void (await site.cluster.kelp("fs", "snapshot", `share@s${snapshotCount++}`));
    const measure = async () =>
      (await measureSettledBytes(site, SIZES[scale].quietMs)) / totalSize(files);
    for (const file of files) await copyFile(share, file);
    await takeSnapshot();
    const before = await measure();
    const durationMs = await elapsedMs(() => convert(site, share, takeSnapshot));
    const after = await measure();
    for (const file of files) await verifyFile(share.directory, file);
    const rate = totalSize(files) / (1_000 * durationMs);
    return [
      { what: `${title}, disk bytes per byte, replicas`, value: before, unit: "x" },
      { what: `${title}, disk bytes per byte, converted`, value: after, unit: "x", ...target },
      { what: `${title}, conversion`, value: rate, unit: "MB/s" },
    ];
  });
}

const isNearlyFull = ({ cluster }: Site) =>
  cluster.map.osds.values().some(({ fullness }) => fullness !== "ok");

const isNoSpace = (error: unknown) => (error as { code?: string }).code === "NOSPC";

async function readFreeBytes({ address, fileSystem }: Share): Promise<number> {
  const client = await NfsClient.mount(address, `/${fileSystem}`);
  const stats = await client.call("fsstat", { handle: client.root }).finally(() => client.close());
  return stats.availableBytes;
}

/** A full server may drop buffered writes and change its verifier. Linux then sends stable writes. */
async function copyOrResend(share: Share, { name, size }: WrittenFile): Promise<void> {
  try {
    await copyFile(share, { name, size });
  } catch (error) {
    if (isNoSpace(error)) throw error;
    const file = await share.directory.open(name, "create");
    for (let at = 0; at < size; at += MIB) await flushRange(file, at, Math.min(MIB, size - at));
    await file.close();
  }
}

/** Copies files until the first ENOSPC, or until `shouldStop`. */
async function fill(
  site: Site,
  share: Share,
  { size, depth }: Import,
  shouldStop = (_fileCount: number) => false,
) {
  const advertisedBytes = await readFreeBytes(share);
  const files: WrittenFile[] = [];
  let [nextIndex, isFull, bytesBeforeNearfull] = [0, false, 0];
  const copyFiles = async () => {
    while (!isFull && !shouldStop(files.length)) {
      const file = { name: `file-${nextIndex++}`, size };
      try {
        await copyOrResend(share, file);
        files.push(file);
      } catch (error) {
        if (!isNoSpace(error)) throw error;
        isFull = true;
      }
      if (!isNearlyFull(site)) bytesBeforeNearfull = files.length * size;
    }
  };
  await repeat(depth, copyFiles);
  return { files, bytes: totalSize(files), bytesBeforeNearfull, advertisedBytes };
}

async function compareImports(scale: Scale, files: Import) {
  const run = (pool: string) =>
    withSite(
      async (site) => fill(site, await createShare(site, "share", pool), files),
      SIZES[scale].diskMib,
    );
  const [replicas, coded] = [await run(REPLICATED_POOL), await run(CODED_POOL)];
  const share = ({ bytes, advertisedBytes }: typeof coded) => bytes / advertisedBytes;
  const rows: Measurement[] = [
    { what: "stored until ENOSPC, vs replicas", value: coded.bytes / replicas.bytes, unit: "x" },
    { what: "stored vs the first df, replicas", value: share(replicas), unit: "x" },
    { what: "stored vs the first df, 4+2", value: share(coded), unit: "x", atLeast: 0.95 },
  ];
  return {
    replicas,
    coded,
    rows: rows.map((row) => ({ ...row, what: `${files.title}, ${row.what}` })),
  };
}

export async function measureLargeImport(scale: Scale): Promise<Measurement[]> {
  const files = scale === "full" ? IMPORTS.large : { ...IMPORTS.large, size: 2 * MIB };
  const { replicas, coded, rows } = await compareImports(scale, files);
  const value = coded.bytesBeforeNearfull / replicas.bytesBeforeNearfull;
  const what = "large files, stored until nearly full, vs replicas";
  return [{ what, value, unit: "x", atLeast: 1.7 }, ...rows];
}

/** These files are shorter than an extent, so all of their data passes through replicas. */
export async function measureMediumImport(scale: Scale): Promise<Measurement[]> {
  return (await compareImports(scale, IMPORTS.medium)).rows;
}

/** Converts a replicated file system that has filled its cluster. */
export async function measureFullConversions(scale: Scale): Promise<Measurement[]> {
  const rows: Measurement[] = [];
  for (const state of ["nearly full", "full"]) {
    const measure = async (site: Site): Promise<Measurement> => {
      const share = await createShare(site, "share", REPLICATED_POOL);
      const shouldStop = (fileCount: number) =>
        fileCount >= SIZES[scale].maxFiles || (state === "nearly full" && isNearlyFull(site));
      const { files, bytes } = await fill(
        site,
        share,
        { ...IMPORTS.large, size: 4 * MIB },
        shouldStop,
      );
      const durationMs = await elapsedMs(() => convert(site, share));
      const [coded] = (await describeShare(site, share)).erasureCoded ?? [];
      assert(coded !== undefined && coded.bytes >= bytes, "some files have stayed replicated");
      for (const file of files) await verifyFile(share.directory, file);
      const value = bytes / (1_000 * durationMs);
      return { what: `conversion on a ${state} cluster`, value, unit: "MB/s" };
    };
    rows.push(await withSite(measure, SIZES[scale].diskMib));
  }
  return rows;
}
