/** QEMU, libnbd and fio against block servers and three OSDs, also while those processes fail. */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { open, readFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { TestCluster } from "../../harness/cluster/test-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { interopTool } from "../../harness/interop.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { expectIntactFiles, startWriting, waitForFiles } from "./file-writer.ts";
import { bootGuest } from "./guest.ts";
import { buildGuestImage, describeWithGuest } from "./guest-image.ts";

vi.setConfig({ testTimeout: 600_000, hookTimeout: 180_000 });

const MIB = 2 ** 20;
const WAIT = { timeoutMs: 180_000, intervalMs: 250 };
/** The data of the sample image. It starts and ends within objects, and the rest is holes. */
const SAMPLE = {
  size: 64 * MIB,
  extents: [
    { start: 0, length: 5 * MIB + 4_096 },
    { start: 40 * MIB - 8_192, length: 9 * MIB },
  ],
};

let cluster: TestCluster;
let server: NbdServer;

interface NbdServer {
  readonly daemon: Daemon;
  readonly port: number;
  readonly url: string;
}

async function startServer(oldPort?: number): Promise<NbdServer> {
  const [port = 0] = oldPort === undefined ? await freePorts(1) : [oldPort];
  const daemon = cluster.spawn(["nbd", "run", "--listen", `127.0.0.1:${port}`]);
  await daemon.waitForLine(/listening on/);
  return { daemon, port, url: `nbd://127.0.0.1:${port}` };
}

async function run(file: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(file, args, { cwd: cluster.directory })).stdout;
}

/** Rejects if a command fails, or if a read with -P finds another byte. */
function qemuIo(url: string, ...commands: string[]): Promise<string> {
  const args = commands.flatMap((command) => ["-c", command]);
  return run("qemu-io", "-f", "raw", "--discard", "unmap", ...args, url);
}

/** Returns the volume's URL. */
async function createVolume(name: string): Promise<string> {
  await cluster.kelp("volume", "create", name, "--size", `${SAMPLE.size}`, "--object-size", "4M");
  return `${server.url}/${name}`;
}

async function createSample(): Promise<string> {
  const path = join(temporaryDirectory(), "sample.raw");
  const file = await open(path, "w");
  for (const { start, length } of SAMPLE.extents)
    await file.write(randomBytes(length), 0, length, start);
  await file.truncate(SAMPLE.size);
  await file.close();
  return path;
}

/** Returns the ranges in which `qemu-img map` reports data. */
async function mapData(url: string): Promise<{ start: number; length: number }[]> {
  const extents: { start: number; length: number; data: boolean }[] = JSON.parse(
    await run("qemu-img", "map", "-f", "raw", "--output", "json", url),
  );
  return extents.filter(({ data }) => data).map(({ start, length }) => ({ start, length }));
}

interopTool({ command: "qemu-img", debianPackage: "qemu-utils" })("NBD clients", () => {
  beforeAll(async () => {
    cluster = await TestCluster.start({ osds: 3, timeoutMs: WAIT.timeoutMs });
    // The first volume creates the pool.
    await cluster.kelp("volume", "create", "first", "--size", "1M");
    await cluster.activeAndClean();
    server = await startServer();
  });
  afterAll(() => cluster?.close());

  test("qemu-img converts, compares and maps a sparse image", async () => {
    const sample = await createSample();
    const url = await createVolume("converted");
    await run("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", sample, url);
    await run("qemu-img", "compare", "-f", "raw", "-F", "raw", sample, url);
    // Block status has the granularity of the 4 MiB objects.
    expect(await mapData(url)).toEqual([
      { start: 0, length: 8 * MIB },
      { start: 36 * MIB, length: 16 * MIB },
    ]);

    await cluster.kelp("volume", "snapshot", "converted@before");
    await qemuIo(url, "discard 0 8M");
    expect(await mapData(url)).toEqual([{ start: 36 * MIB, length: 16 * MIB }]);
    const qcow2 = `${sample}.qcow2`;
    await run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", `${url}@before`, qcow2);
    await run("qemu-img", "compare", "-f", "raw", "-F", "qcow2", sample, qcow2);
  });

  interopTool({ command: "nbdcopy", debianPackage: "libnbd-bin" })("libnbd", () => {
    test("nbdinfo lists the capabilities of a volume and of its snapshot", async () => {
      const url = await createVolume("listed");
      await cluster.kelp("volume", "snapshot", "listed@s");
      expect(JSON.parse(await run("nbdinfo", "--json", url))).toMatchObject({
        protocol: "newstyle-fixed",
        exports: [
          {
            "export-size": SAMPLE.size,
            contexts: ["base:allocation"],
            is_read_only: false,
            can_df: true,
            can_fast_zero: true,
            can_flush: true,
            can_fua: true,
            can_multi_conn: true,
            can_trim: true,
            can_zero: true,
          },
        ],
      });
      expect(JSON.parse(await run("nbdinfo", "--json", `${url}@s`))).toMatchObject({
        exports: [{ is_read_only: true, can_multi_conn: true, can_trim: false }],
      });
    });

    test("nbdcopy copies in both directions over four connections", async () => {
      const sample = await createSample();
      const url = await createVolume("copied");
      // nbdcopy has to zero this range, which is a hole in the sample.
      await qemuIo(url, "write -P 1 18M 7M");
      const options = ["--connections=4", "--threads=4", "--flush"];
      await run("nbdcopy", ...options, sample, url);
      await run("nbdcopy", ...options, url, `${sample}.copy`);
      expect((await readFile(`${sample}.copy`)).equals(await readFile(sample))).toBe(true);
    });
  });

  interopTool({ command: "fio", debianPackage: "fio" })("fio", () => {
    test("verifies random writes of mixed sizes to a clone", async () => {
      await qemuIo(await createVolume("parent"), "write -P 1 0 8M");
      await cluster.kelp("volume", "snapshot", "parent@s");
      await cluster.kelp("volume", "clone", "parent@s", "verified");
      const output = await run(
        "fio",
        ...["--name=verify", "--ioengine=nbd", `--uri=${server.url}/verified`, "--iodepth=16"],
        ...["--rw=randwrite", "--bsrange=512-128k", "--size=16M", "--verify=crc32c"],
      );
      expect(output).toMatch(/^ +READ: /m);
    });
  });

  describeWithGuest("a guest that writes to ext4", () => {
    test("loses no synced file when an OSD and its block server are killed", async () => {
      const directory = temporaryDirectory();
      await cluster.kelp("volume", "import", await buildGuestImage(directory), "guest");
      const address = `server.type=inet,server.host=127.0.0.1,server.port=${server.port}`;
      const { guest, qemu } = await bootGuest(
        ...["-blockdev", `driver=nbd,node-name=disk,${address},export=guest,reconnect-delay=3600`],
        ...["-device", "virtio-blk-pci,drive=disk"],
      );
      await startWriting(guest);
      await waitForFiles(guest, 20);

      await cluster.osd(0).kill();
      await waitForFiles(guest, 20);
      await server.daemon.kill();
      await cluster.osd(0).start();
      server = await startServer(server.port);
      const fileCount = await waitForFiles(guest, 20);
      expect(await guest.run("dmesg")).not.toMatch(/I\/O error|EXT4-fs error/);
      await qemu.kill();

      await cluster.activeAndClean();
      const exported = join(directory, "exported.raw");
      await cluster.kelp("volume", "export", "guest", exported);
      await expectIntactFiles(exported, fileCount);
    });
  });

  interopTool({ command: "nbdsh", debianPackage: "python3-libnbd" })("a paused server", () => {
    test("is blocklisted, and the write in its socket never lands", async () => {
      const url = await createVolume("fenced");
      const paused = await startServer();
      onTestFinished(() => paused.daemon.kill());
      const script = `import os, signal
h.pwrite(b"\\1" * 8192, 0)
os.kill(${paused.daemon.pid}, signal.SIGSTOP)
cookie = h.aio_pwrite(nbd.Buffer.from_bytearray(bytearray(b"\\2" * 8192)), 0)
print("sent", flush=True)
try:
    while not h.aio_command_completed(cookie):
        h.poll(-1)
    print("acknowledged")
except nbd.Error:
    print("failed")`;
      const nbdsh = ["/usr/bin/python3", "-m", "nbd", "-u", `${paused.url}/fenced`];
      const client = new Daemon([...nbdsh, "-c", script]);
      onTestFinished(() => client.kill());
      await client.waitForLine(/^sent$/);

      const known = new Set(cluster.map.blocklist.keys());
      await qemuIo(url, "write -P 3 0 4k");
      await cluster.until("the paused server is blocklisted", ({ blocklist }) =>
        [...blocklist.keys()].some((name) => !known.has(name)),
      );
      process.kill(paused.daemon.pid, "SIGCONT");
      expect((await client.waitForExit()).stdout).toBe("sent\nfailed\n");
      // The resumed server accepts new connections, and its cached state is gone.
      for (const each of [`${paused.url}/fenced`, url])
        await qemuIo(each, "read -P 3 0 4k", "read -P 1 4k 4k");
    });
  });

  test("a pool over its quota gives ENOSPC, and still allows trim and removal", async () => {
    const url = await createVolume("full");
    await qemuIo(url, "write -P 1 0 8M");
    await cluster.kelp("pool", "set", "volumes", "quota_bytes", "1MiB");
    onTestFinished(async () => {
      await cluster.kelp("pool", "set", "volumes", "quota_bytes", "0");
    });
    // The quota takes effect once the OSDs have reported their usage.
    const tryWrite = (command: string) =>
      qemuIo(url, command).then(
        () => undefined,
        ({ stdout, stderr }) => `${stdout}${stderr}`,
      );
    const failure = await waitFor("a write fails", () => tryWrite("write -P 1 4k 4k"), WAIT);
    expect(failure).toContain("No space left on device");
    expect(await tryWrite("write 32M 4k")).toContain("No space left on device");

    await qemuIo(url, "discard 0 4M", "read -P 0 0 4M", "read -P 1 4M 4M");
    const describeVolume = async () =>
      JSON.parse(await cluster.kelp("volume", "info", "full", "--json"));
    const isDetached = async () => (await describeVolume()).attachments.length === 0;
    await waitFor("the volume is detached", isDetached, WAIT);
    const id = assertDefined((await describeVolume()).id, "the volume's ID");
    const listObjects = () => cluster.kelp("object", "ls", "volumes", "--json");
    expect(await listObjects()).toContain(id);
    await cluster.kelp("volume", "rm", "full", "--yes");
    expect(await listObjects()).not.toContain(id);
  });
});
