/** Linux's NFSv3 client and libnfs against `kelp up`, also while its processes fail. */
import { execFile } from "node:child_process";
import { hash, randomBytes } from "node:crypto";
import { link, mkdir, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test, vi } from "vitest";
import { parseAddress } from "../../../cluster/net/address.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { interopTool } from "../../harness/interop.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { bootGuest, GUEST_TIMEOUT_MS, type Guest } from "./guest.ts";
import { buildGuestImage, describeWithGuest, NFS_MODULES } from "./guest-image.ts";

vi.setConfig({ testTimeout: 600_000 });

const { KELP_LONG } = process.env;
const run = promisify(execFile);
/** QEMU's user network maps this address to the host's loopback. */
const HOST = "10.0.2.2";
const RESTIC = "/usr/bin/restic";
const WAIT = { timeoutMs: GUEST_TIMEOUT_MS, intervalMs: 250 };
/** The calls that the client must make before and after each failure. */
const CALLS_PER_PHASE = 300;
/** Prints the attributes and checksum of every file. BusyBox's tar restores only the times of files. */
const DESCRIBE_TREE = `find . -exec stat -c '%N %F %a %u %g %h' {} + -type f -exec stat -c '%n %s %Y' {} + -exec md5sum {} + | sort`;

/** Returns the path of an archive with directories, links, and files of up to two objects. */
async function createArchive(): Promise<string> {
  const tree = join(temporaryDirectory(), "tree");
  for (const [index, name] of ["a", "a/b", "a/b/c", "d e"].entries()) {
    const directory = join(tree, name);
    await mkdir(directory, { recursive: true, mode: 0o750 });
    for (const size of [0, 1, 511, 4_096, 30_000, 70_001])
      await writeFile(join(directory, `${size}`), randomBytes(size), { mode: 0o640 + index });
    await symlink("../missing", join(directory, "symlink"));
    await link(join(directory, "511"), join(tree, `link${index}`));
  }
  await writeFile(join(tree, "large"), randomBytes(1_500_000));
  await run("tar", ["-cf", `${tree}.tar`, "--owner=1234", "--group=5678", "-C", tree, "."]);
  return `${tree}.tar`;
}

/** Boots a guest that has the archive as /dev/vdb. */
async function bootClient(...programs: string[]): Promise<Guest> {
  const disks = [await buildGuestImage(temporaryDirectory(), ...programs), await createArchive()];
  const { guest } = await bootGuest(
    ...disks.flatMap((disk) => ["-drive", `file=${disk},format=raw,if=virtio,cache=unsafe`]),
    ...["-netdev", "user,id=net", "-device", "virtio-net-pci,netdev=net,romfile="],
  );
  await guest.run(`for each in ${NFS_MODULES.join(" ")}; do insmod /$each.ko || exit; done`);
  await guest.run("ip link set eth0 up && ip address add 10.0.2.15/24 dev eth0");
  return guest;
}

/** Each client reads a file that the other one wrote. `urlOf` returns a file's libnfs URL. */
async function exchangeFiles(guest: Guest, urlOf: (name: string) => string): Promise<void> {
  const directory = temporaryDirectory();
  const data = randomBytes(1_234_567);
  await writeFile(join(directory, "sent"), data);
  await run("nfs-cp", [join(directory, "sent"), urlOf("from-libnfs")]);
  expect(await guest.run("md5sum /mnt/from-libnfs")).toContain(hash("md5", data));

  await guest.run("cat /mnt/from-libnfs /mnt/from-libnfs > /mnt/from-linux");
  await run("nfs-cp", [urlOf("from-linux"), join(directory, "received")]);
  expect((await readFile(join(directory, "received"))).equals(Buffer.concat([data, data]))).toBe(
    true,
  );
  expect((await run("nfs-ls", [urlOf("")])).stdout).toContain(`${2 * data.length} from-linux`);
}

/** Extracts into /mnt/tree0, /mnt/tree1 and so on, until /tmp/stop exists or tar fails. */
async function startExtracting(guest: Guest): Promise<void> {
  const extract = "mkdir /mnt/tree$n && tar -xf /dev/vdb -C /mnt/tree$n";
  const loop = `n=0; while ${extract} && [ ! -e /tmp/stop ]; do n=$((n + 1)); done`;
  await guest.run(`touch /tmp/errors /tmp/last; (${loop}; echo $n > /tmp/last) 2>/tmp/errors &`);
}

/** Returns the longest time, in milliseconds, for which the client started no new call. */
async function waitForCalls(guest: Guest): Promise<number> {
  let [count, changedAtMs, stallMs] = [0, performance.now(), 0];
  const countCalls = async (): Promise<number> => {
    const output = await guest.run("cat /tmp/errors /proc/net/rpc/nfs");
    expect(output, "tar reports no error").toMatch(/^net /);
    const latest = Number(/^rpc (\d+)/m.exec(output)?.[1]);
    stallMs = Math.max(stallMs, performance.now() - changedAtMs);
    if (latest > count) [count, changedAtMs] = [latest, performance.now()];
    return latest;
  };
  const total = (await countCalls()) + CALLS_PER_PHASE;
  await waitFor(
    `the client has made ${total} calls`,
    async () => (await countCalls()) >= total,
    WAIT,
  );
  return stallMs;
}

/** Lets the current extraction finish, and returns the number of trees. */
async function stopExtracting(guest: Guest): Promise<number> {
  await guest.run("touch /tmp/stop; until [ -s /tmp/last ]; do sleep 0.2; done");
  expect(await guest.run("cat /tmp/errors")).toBe("");
  return Number(await guest.run("cat /tmp/last")) + 1;
}

describeWithGuest("Linux's NFSv3 client", () => {
  // With three OSDs, each one has a replica of every object.
  const cluster = useLocalCluster("--osds", "3", "--hosts", "3", "--monitors", "1", "--no-nbd");

  /** Returns the command that mounts the new file system at /mnt in a guest. */
  async function createFileSystem(name: string): Promise<string> {
    await cluster.kelp("fs", "create", name);
    const { port } = parseAddress(cluster.info.nfs ?? "");
    const options = `vers=3,proto=tcp,timeo=50,nolock,port=${port},mountport=${port}`;
    return `mount -t nfs -o ${options} ${HOST}:/${name} /mnt`;
  }

  interopTool({ command: RESTIC, debianPackage: "restic" })("with restic", () => {
    test.runIf(KELP_LONG)(
      "backs up only changed files after a server restart, and restores all of them",
      async () => {
        const [guest, mount] = await Promise.all([
          bootClient(RESTIC),
          createFileSystem("original"),
        ]);
        const { endpoint, accessKey, secretKey } = cluster.info.s3;
        const restic = [
          `AWS_ACCESS_KEY_ID=${accessKey} AWS_SECRET_ACCESS_KEY=${secretKey} RESTIC_PASSWORD=secret`,
          `${RESTIC} --no-cache --repo s3:http://${HOST}:${new URL(endpoint).port}/files`,
        ].join(" ");
        await guest.run(`${mount} && mkdir /mnt/tree && tar -xf /dev/vdb -C /mnt/tree`);
        await guest.run(`${restic} init && cd /mnt && ${restic} backup --quiet .`);

        // restic reads a file again if its inode number or ctime has changed.
        process.kill(await cluster.pidOf("nfs.1"), "SIGKILL");
        await guest.run(`echo more >> /mnt/tree/a/1 && umount /mnt && ${mount}`);
        const summary = await guest.run(`cd /mnt && ${restic} backup --json . | grep summary`);
        expect(JSON.parse(summary)).toMatchObject({ files_new: 0, files_changed: 1 });
        const expected = await guest.run(`cd /mnt/tree && ${DESCRIBE_TREE}`);
        expect(expected).toContain("./link0 regular file 640 1234 5678 2");

        const mountCopy = `umount /mnt && ${await createFileSystem("restored")}`;
        await guest.run(`${mountCopy} && ${restic} restore latest --target /mnt && ${mountCopy}`);
        expect(await guest.run(`cd /mnt/tree && ${DESCRIBE_TREE}`)).toBe(expected);
      },
    );
  });

  interopTool({ command: "nfs-cp", debianPackage: "libnfs-utils" })("with libnfs", () => {
    test("shares files, and extracts an archive while the server and an OSD are killed", async () => {
      const [guest, mount] = await Promise.all([bootClient(), createFileSystem("shared")]);
      const { host, port } = parseAddress(cluster.info.nfs ?? "");
      await guest.run(mount);
      await exchangeFiles(
        guest,
        (name) => `nfs://${host}/shared/${name}?nfsport=${port}&mountport=${port}`,
      );

      await startExtracting(guest);
      await waitForCalls(guest);
      for (const daemon of ["nfs.1", "osd.0"]) {
        process.kill(await cluster.pidOf(daemon), "SIGKILL");
        const stallMs = Math.round(await waitForCalls(guest));
        process.stdout.write(`the mount stalled for ${stallMs} ms after kill -9 ${daemon}\n`);
      }
      const treeCount = await stopExtracting(guest);

      // Unmounting empties the client's cache.
      await guest.run(`umount /mnt && ${mount}`);
      const expected = await guest.run(
        `mkdir /tree && cd /tree && tar -xf /dev/vdb && ${DESCRIBE_TREE}`,
      );
      expect(expected).toMatch(/^[0-9a-f]{32} {2}\.\/large$/m);
      for (let tree = 0; tree < treeCount; tree++)
        expect(await guest.run(`cd /mnt/tree${tree} && ${DESCRIBE_TREE}`)).toBe(expected);
      const report = JSON.parse(await cluster.kelp("check", "fs:shared", "--json"));
      expect(report.findings).toEqual([]);
    });
  });
});
