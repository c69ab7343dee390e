/** The account of space on real disks. With KELP_LONG, the cluster stores 2 GiB. */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { getSpace, type SpaceAccount } from "../../../admin/space/account.ts";
import { scanSpace } from "../../../admin/space/scan.ts";
import { measureSubjects } from "../../../admin/space/subjects.ts";
import type { Breakdown, SpaceEntry } from "../../../admin/view/space.ts";
import { withVolumes } from "../../../cli/commands/volume/session.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { Buckets } from "../../../gateway/store/buckets.ts";
import { NfsClient } from "../../fs/nfs/nfs-client.ts";
import { ENABLE_VERSIONING } from "../../gateway/s3/handlers/gateway-fixture.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { apiClient, apiKeyOf, basicHeader, createUser, signingClient } from "../api/api-client.ts";

const { KELP_LONG } = process.env;
const MIB = 2 ** 20;
/** The cluster stores 16 of these. */
const UNIT = (KELP_LONG ? 128 : 4) * MIB;
const POLL = { timeout: 120_000, interval: 2_000 };
const LONG = { timeout: 240_000 };

const cluster = useLocalCluster("--monitors", "1", "--osds", "3", "--no-nbd");
const kelp = (line: string) => cluster.kelp(...line.split(" "));
const query = async <T>(line: string): Promise<T> => JSON.parse(await kelp(`${line} --json`));
const byTarget = (entries: readonly SpaceEntry[]) =>
  Object.fromEntries(entries.map((entry) => [entry.target, entry]));

async function fillBuckets(): Promise<void> {
  const ann = signingClient(cluster.info.s3.endpoint, "ann");
  const data = randomBytes(UNIT);
  await ann.put("/photos");
  await kelp("bucket set photos --history 7d");
  for (const key of ["2026/may/a", "2026/b", "2026/b", "gone"])
    await ann.put(`/photos/${key}`, data);
  await ann.delete("/photos/gone");
  const upload = (await ann.post("/photos/2026/c?uploads")).one("UploadId");
  await ann.put(`/photos/2026/c?partNumber=1&uploadId=${upload}`, data);
  await ann.put("/reports");
  await ann.put("/reports?versioning", ENABLE_VERSIONING);
  for (const path of ["/reports/a", "/reports/a"]) await ann.put(path, data);
  await ann.put("/scratch");
  await kelp("bucket set scratch --history off --yes");
  await ann.put("/scratch/a", data);
  await ann.delete("/scratch/a");
}

async function fillVolumes(): Promise<void> {
  const write = (name: string, length: number) =>
    withVolumes({ dir: cluster.directory }, async ({ volumes }) => {
      const disk = await volumes.attach({ name });
      for (let offset = 0; offset < length; offset += 4 * MIB)
        await disk.write(offset, randomBytes(4 * MIB));
      await disk.close();
    });
  await kelp(`volume create base --size ${4 * UNIT}`);
  await write("base", 3 * UNIT);
  await kelp("volume snapshot base@gold");
  await write("base", UNIT);
  await kelp("volume clone base@gold vm");
  await write("vm", UNIT);
}

async function fillFileSystem(): Promise<void> {
  await kelp("fs create shared");
  const client = await NfsClient.mount(cluster.info.nfs ?? "", "/shared", { reconnectMs: 50 });
  const home = await client.mkdir(client.root, "home");
  const ann = await client.mkdir(home, "ann");
  const files = Object.entries({ old: client.root, a: home, b: ann });
  for (const [name, directory] of files) {
    await client.write(await client.create(directory, name), 0, randomBytes(UNIT));
    if (name === "old") await kelp("fs snapshot shared@kept");
  }
  await client.remove(client.root, "old");
  client.close();
}

beforeAll(async () => {
  await Promise.all(["ann", "bob"].map((name) => createUser(cluster, name)));
  await fillBuckets();
  await fillVolumes();
  await fillFileSystem();
}, LONG.timeout);

test("each bucket, volume and file system has its sizes, and a clone shares its parent's", async () => {
  const { entries } = await query<Breakdown>("df --scan");
  expect(entries[0]?.target).toBe("s3://photos");
  const found = byTarget(entries);
  expect(found).toMatchObject({
    "s3://photos": { liveBytes: 2 * UNIT, versionBytes: 0 },
    "s3://reports": { liveBytes: UNIT, versionBytes: UNIT, totalBytes: 2 * UNIT },
    "volume:base": { liveBytes: 3 * UNIT, snapshotBytes: UNIT, totalBytes: 4 * UNIT },
    "volume:vm": { liveBytes: UNIT, totalBytes: UNIT },
    "fs:shared": { liveBytes: 2 * UNIT, snapshotBytes: UNIT, historyBytes: 0 },
  });
  expect(found["s3://photos"]?.historyBytes).toBeGreaterThan(2 * UNIT);
  expect(found["s3://photos"]?.uploadBytes).toBeGreaterThanOrEqual(UNIT);
});

test(
  "the parts count each byte once, and add up to the disk usage",
  async () => {
    const { parts, diskBytes } = await query<SpaceAccount>("df");
    expect(parts.reduce((sum, { bytes = 0 }) => sum + bytes, 0)).toBe(diskBytes);
    const readUnits = async () => {
      const { parts } = await query<SpaceAccount>("df");
      return Object.fromEntries(
        parts.map(({ name, bytes = 0 }) => [name, Math.round(bytes / UNIT)]),
      );
    };
    const s3 = { buckets: 4, history: 2, uploads: 1, garbage: 1, indexes: 0 };
    await expect.poll(readUnits, POLL).toMatchObject({ ...s3, volumes: 5, fileSystems: 3 });
  },
  LONG.timeout,
);

test("the attributed parts are within 5 % of du", LONG, async () => {
  const files = await readdir(cluster.directory, { recursive: true });
  const osds = files.filter((file) => file.endsWith("osd.json")).map((file) => dirname(file));
  // A journal is sparse until it has been filled once, which matters only in a small cluster.
  const options = KELP_LONG ? [] : ["--apparent-size"];
  const measureError = async () => {
    const { parts } = await query<SpaceAccount>("df");
    const paths = osds.map((osd) => join(cluster.directory, osd));
    const { stdout } = await promisify(execFile)("du", ["-csB1", ...options, ...paths]);
    const duBytes = Number.parseInt(stdout.trim().split("\n").at(-1) ?? "", 10);
    const attributed = parts.filter(({ name }) => name !== "unattributed");
    const bytes = attributed.reduce((sum, { bytes = 0 }) => sum + bytes, 0);
    return Math.abs(bytes / duBytes - 1);
  };
  await expect.poll(measureError, POLL).toBeLessThan(0.05);
});

test("without a budget of reads, counters give the totals and the rest is unknown", async () => {
  const entries: SpaceEntry[] = [];
  await withContext({ dir: cluster.directory }, async (context) => {
    for (const kind of ["bucket", "volume"] as const)
      for await (const entry of measureSubjects(context, kind, 0)) entries.push(entry);
  });
  const found = byTarget(entries);
  expect(found["s3://reports"]).toMatchObject({ totalBytes: 2 * UNIT });
  expect(found["s3://reports"]).not.toHaveProperty("versionBytes");
  expect(found["volume:base"]).not.toHaveProperty("totalBytes");
});

test("a failed scan is logged, and leaves the counters", async () => {
  const pager = vi.spyOn(Buckets.prototype, "createUploadPager");
  onTestFinished(() => pager.mockRestore());
  pager.mockReturnValue(() => Promise.reject(new Error("unreadable")));
  await withContext({ dir: cluster.directory }, async (context) => {
    const warn = vi.spyOn(context.session.log, "warn").mockReturnValue();
    const { subjects } = await runOperation(context, getSpace, {});
    const sizes = { totalBytes: 2 * UNIT, liveBytes: undefined };
    expect(byTarget(subjects.entries)["s3://reports"]).toMatchObject(sizes);
    expect(warn).toHaveBeenCalledWith(expect.stringContaining("s3://reports"));
  });
});

test("out of time, the account stops reading and returns what it has measured", async () => {
  const { listAll } = Buckets.prototype;
  const listing = vi.spyOn(Buckets.prototype, "listAll");
  const reads = vi.spyOn(Buckets.prototype, "usage");
  onTestFinished(() => void [listing, reads].map((spy) => spy.mockRestore()));
  listing.mockImplementation(async function* (this: Buckets) {
    for (;;) yield* listAll.call(this);
  });
  await withContext({ dir: cluster.directory, timeout: 4_000 }, async (context) => {
    const { subjects } = await runOperation(context, getSpace, {});
    expect(subjects.isComplete).toBe(false);
    expect(byTarget(subjects.entries)).toHaveProperty(["s3://reports", "totalBytes"]);
    reads.mockClear();
    await query("pool ls");
    expect(reads).not.toHaveBeenCalled();
  });
});

test("delete markers count against the budget of reads", async () => {
  const ann = signingClient(cluster.info.s3.endpoint, "ann");
  await ann.put("/markers");
  await ann.put("/markers?versioning", ENABLE_VERSIONING);
  await ann.delete("/markers/a");
  const entries: SpaceEntry[] = [];
  await withContext({ dir: cluster.directory }, async (context) => {
    for await (const entry of measureSubjects(context, "bucket", 0)) entries.push(entry);
  });
  expect(byTarget(entries)["s3://markers"]).toMatchObject({ uploadBytes: 0 });
  expect(byTarget(entries)["s3://markers"]).not.toHaveProperty("versionBytes");
});

test("a scan breaks a bucket or a file system down by folder", async () => {
  const scan = async (target: string) => byTarget((await query<Breakdown>(`df ${target}`)).entries);
  expect(await scan("s3://photos")).toMatchObject({
    "s3://photos/2026/": { liveBytes: 2 * UNIT, historyBytes: UNIT },
    "s3://photos/gone": { liveBytes: 0, historyBytes: UNIT },
  });
  const keys = ["b", "c", "may/"].map((name) => `s3://photos/2026/${name}`);
  expect(Object.keys(await scan("s3://photos/2026/")).sort()).toEqual(keys);
  expect(await scan("fs:shared")).toMatchObject({ "fs:shared/home/": { liveBytes: 2 * UNIT } });
  expect(await scan("fs:shared/home")).toMatchObject({
    "fs:shared/home/a": { liveBytes: UNIT },
    "fs:shared/home/ann/": { liveBytes: UNIT },
  });
});

test("a scan stops when it is cancelled", async () => {
  await withContext({ dir: cluster.directory }, async ({ session, caller }) => {
    const controller = new AbortController();
    const progress = { printLine: () => {}, showFraction: () => controller.abort() };
    const context = new OperationContext(session, {
      ...caller,
      progress,
      signal: controller.signal,
    });
    const scan = runOperation(context, scanSpace, { target: "s3://photos" });
    await expect(scan).rejects.toMatchObject({ name: "AbortError" });
  });
});

test("a user can scan only their own buckets", async () => {
  const get = async (user: string, path: string) =>
    (await apiClient(cluster.info.dashboard, user).get(`/v1/space${path}`)).text;
  expect(await get("ann", "/scan?target=s3://photos")).toMatch(/event: result\n.*2026/);
  expect(await get("bob", "/scan?target=s3://photos")).toContain('"code":"NOT_FOUND"');
  for (const path of ["", "/scan", "/scan?target=fs:shared"])
    expect(await get("ann", path)).toContain('"code":"AccessDenied"');
});

test("a scan withholds its result if the caller's role has changed meanwhile", LONG, async () => {
  await createUser(cluster, "eve", "--admin");
  await kelp("cluster flag set pause");
  const url = new URL("/v1/space/scan?target=s3://photos", cluster.info.dashboard);
  const response = await fetch(url, { headers: basicHeader(apiKeyOf("eve")) });
  await kelp("user set eve --role user");
  const readStatus = async () =>
    (await apiClient(cluster.info.dashboard, "eve").get("/v1/status")).status;
  await expect.poll(readStatus, { timeout: 30_000 }).toBe(403);
  await kelp("cluster flag unset pause");
  const events = await response.text();
  expect(events).toMatch(/event: error\n.*"code":"AccessDenied"/);
  expect(events).not.toContain("event: result");
});

test("the account is unknown, and not zero, while the OSDs do not respond", LONG, async () => {
  await kelp("cluster flag set pause");
  const { parts, subjects, storedBytes } = await query<SpaceAccount>("df --timeout 10s");
  expect(storedBytes).toBeUndefined();
  expect(parts).toContainEqual({ name: "buckets" });
  expect(parts).toContainEqual({ name: "garbage" });
  expect(subjects.isComplete).toBe(false);
});
