/**
 * Measures an NFS server with the maximum number of file systems. A file system in use has one file
 * that an NFSv4.1 client has opened, locked and written. The agent restarts the killed server.
 */
import { randomBytes } from "node:crypto";
import { openFileSystems } from "../../admin/files/file-systems.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { MAX_FILE_SYSTEMS } from "../../cluster/map/pool-info.ts";
import { Nfs4Client, type OpenFile } from "../../test/fs/nfs4/nfs4-client.ts";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { startKelp } from "../load/ceph-comparison.ts";
import { withLocalContext } from "../load/local-context.ts";
import { type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import { peakResidentMiB, processesWith, waitUntilIdle } from "../load/processes.ts";
import { type Bench, elapsedMs, type Measurement, type Progress } from "../support/bench.ts";

const SIZES = {
  full: { total: MAX_FILE_SYSTEMS, used: 1_000, clients: 10, maxWaitMs: 20_000 },
  tiny: { total: 6, used: 4, clients: 2, maxWaitMs: 0 },
};
const MEMORY = { unit: "MiB", atMost: 400 };
const FAILOVER = { unit: "s", atMost: 20 };
const MAX_CONCURRENT_CREATES = 4;
const DATA = randomBytes(4_096);

interface Host {
  readonly client: Nfs4Client;
  readonly files: OpenFile[];
}

export const manyFileSystemsBench: Bench = {
  name: "many-file-systems",
  about: "memory and failover of an NFS server with thousands of file systems",
  run: (scale, progress) => withLocalKelp((kelp) => measure(kelp, SIZES[scale], progress)),
};

async function measure(
  kelp: LocalKelp,
  sizes: typeof SIZES.full,
  progress: Progress,
): Promise<Measurement[]> {
  const { total, used, clients, maxWaitMs } = sizes;
  const address = assertDefined((await startKelp(kelp)).nfs, "the NFS address");
  const names = Array.from({ length: total }, (_, index) => `claim-${index}`);
  progress(`creating ${total} file systems`);
  const createMs = await elapsedMs(() => createAll(kelp, names));
  const hosts: Host[] = [];
  try {
    progress(`using ${used} file systems`);
    while (hosts.length < clients)
      hosts.push({ client: await Nfs4Client.mount(address, "/", { reconnectMs: 100 }), files: [] });
    const shareOf = (host: number) =>
      names.slice(0, used).filter((_, index) => index % clients === host);
    const useMs = await elapsedMs(() =>
      Promise.all(hosts.map((host, index) => use(host, shareOf(index)))),
    );
    const firstMiB = peakResidentMiB(findServer(kelp));
    progress("failing over");
    const busySeconds = await failOver(kelp, hosts);
    await waitUntilIdle(processesWith(kelp.directory), maxWaitMs);
    const successorMiB = peakResidentMiB(findServer(kelp));
    const oneEach = hosts.map(({ client, files }) => ({ client, files: files.slice(0, 1) }));
    const idleSeconds = await failOver(kelp, oneEach);
    return [
      { what: "create", value: (total * 1_000) / createMs, unit: "file systems/s" },
      { what: "first use", value: (used * 1_000) / useMs, unit: "file systems/s" },
      { what: `peak memory, ${used} in use`, value: firstMiB, ...MEMORY },
      { what: "peak memory of the successor", value: successorMiB, ...MEMORY },
      { what: `failover, ${used} of ${total} in use`, value: busySeconds, ...FAILOVER },
      { what: `failover, ${clients} of ${total} in use`, value: idleSeconds, ...FAILOVER },
    ];
  } finally {
    for (const { client } of hosts) client.close();
  }
}

function createAll(kelp: LocalKelp, [first = "", ...others]: readonly string[]): Promise<void> {
  return withLocalContext(kelp.directory, async (context) => {
    const { fileSystems } = await openFileSystems(context);
    await fileSystems.create(first);
    const slots = new Semaphore(MAX_CONCURRENT_CREATES);
    await forEachConcurrently(others, slots, (name) => fileSystems.create(name));
  });
}

async function use({ client, files }: Host, names: readonly string[]): Promise<void> {
  for (const name of names) {
    const file = await client.lock(await client.create(await client.resolve(name), "file"));
    await client.write(file, 0, DATA);
    files.push(file);
  }
}

/** Returns the seconds from SIGKILL until every file has been written under its reclaimed lock. */
async function failOver(kelp: LocalKelp, hosts: readonly Host[]): Promise<number> {
  const pid = findServer(kelp);
  const durationMs = await elapsedMs(async () => {
    process.kill(pid, "SIGKILL");
    await waitFor("the server has exited", () => Number.isNaN(peakResidentMiB(pid)));
    await Promise.all(hosts.map(recover));
  });
  return durationMs / 1_000;
}

/** Like Linux, a client reclaims one file at a time, and only then resumes its I/O. */
async function recover({ client, files }: Host): Promise<void> {
  await client.connect();
  const locked: OpenFile[] = [];
  for (const { handle } of files)
    locked.push(await client.lock(await client.reclaimOpen(handle), { isReclaim: true }));
  await client.completeReclaim();
  await Promise.all(locked.map((file) => client.write(file, 0, DATA)));
}

function findServer({ directory }: LocalKelp): number {
  const pids = processesWith(directory);
  return assertDefined(
    processesWith("nfs\0run").find((pid) => pids.includes(pid)),
    "the NFS server",
  );
}
