/** Follows docs/how-to/volumes.md with two libvirt daemons and a `kelp up` cluster. */
import { execFile } from "node:child_process";
import { symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFailed, onTestFinished, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { readHowTo } from "../../harness/guides.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { expectIntactFiles, startWriting, waitForFiles } from "./file-writer.ts";
import { GUEST_TIMEOUT_MS, Guest } from "./guest.ts";
import { buildGuestImage, describeWithGuest } from "./guest-image.ts";
import { startLibvirtHost } from "./libvirt-host.ts";

const TEST_TIMEOUT_MS = 900_000;
const WAIT = { timeoutMs: GUEST_TIMEOUT_MS, intervalMs: 250 };

/** Returns the guide's shell blocks in order, each with the heading of its section. */
function readGuide(): { heading: string; script: string }[] {
  const sections = readHowTo("volumes", "Run virtual machines on volumes").split("\n### ");
  return sections.flatMap((section) =>
    [...section.matchAll(/^```sh\n([^`]*)^```$/gm)].map(([, script = ""]) => ({
      heading: section.slice(0, section.indexOf("\n")),
      script,
    })),
  );
}

describeWithGuest("the guide to virtual machines", () => {
  const cluster = useLocalCluster("--monitors", "1", "--osds", "3", "--hosts", "3");

  /** Sets up the two hypervisors, and a shell in a directory that has the guide's image. */
  async function prepare() {
    const cwd = temporaryDirectory();
    await symlink(await buildGuestImage(join(cwd, "guest")), join(cwd, "image.raw"));
    const kelp = `#!/bin/sh\nexec ${process.execPath} ${KELP_SCRIPT} "$@"\n`;
    await writeFile(join(cwd, "kelp"), kelp, { mode: 0o755 });
    const source = await startLibvirtHost(cwd, "host1");
    const destination = await startLibvirtHost(cwd, "host2");
    const { PATH } = process.env;
    const env = {
      PATH: `${cwd}:${PATH}`,
      KELP_DIR: cluster.info.dir,
      LIBVIRT_DEFAULT_URI: source.uri,
      DESTINATION: destination.uri,
    };
    const ports = new Map([
      ["10809", new URL(assertDefined(cluster.info.nbd, "the NBD URL")).port],
      ["10810", `${await freePorts(1)}`],
    ]);
    const blocks = readGuide();
    const takeBlock = (heading: string): string => {
      const block = assertDefined(blocks.shift(), `a block under "${heading}"`);
      expect(block.heading).toBe(heading);
      return block.script
        .replace("type='kvm'", "type='qemu'")
        .replaceAll(/\b\d{5}\b/g, (port) => ports.get(port) ?? port);
    };
    const shell = async (script: string): Promise<string> => {
      const options = { cwd, env, timeout: GUEST_TIMEOUT_MS };
      return (await promisify(execFile)("sh", ["-eux", "-c", script], options)).stdout.trim();
    };
    const startServer = async (command: string) => {
      const daemon = new Daemon(["sh", "-c", `exec ${command}`], { env });
      onTestFinished(() => daemon.kill());
      onTestFailed(() => void process.stderr.write(`${command}\n${daemon.outputTail}`));
      const line = await daemon.waitForLine(/listening on/);
      return { daemon, url: assertDefined(/nbds?:\/\/\S+/.exec(line)?.[0], "the server's URL") };
    };
    return { cwd, source, blocks, takeBlock, shell, startServer };
  }

  async function waitUntilDetached(volume: string): Promise<void> {
    const isDetached = async () =>
      JSON.parse(await cluster.kelp("volume", "info", volume, "--json")).attachments.length === 0;
    await waitFor(`${volume} is detached`, isDetached, WAIT);
  }

  test("takes two VMs from a template to deletion", { timeout: TEST_TIMEOUT_MS }, async () => {
    const { cwd, source, blocks, takeBlock, shell, startServer } = await prepare();
    const follow = (heading: string) => shell(takeBlock(heading));
    const remote = 'virsh -c "$DESTINATION"';
    const connect = async (vm: string, virsh = "virsh") =>
      Guest.connect(await shell(`${virsh} ttyconsole ${vm}`));

    await follow("Create a template");
    await follow("Clone and boot VMs");
    let vm1 = await connect("vm1");
    const vm2 = await connect("vm2");
    await vm1.run("echo first > /name");
    await vm2.run("echo second > /name; sync");

    const bootId = "cat /proc/sys/kernel/random/boot_id";
    const firstBoot = await vm1.run(bootId);
    await follow("Stop and start a VM");
    vm1 = await connect("vm1");
    const secondBoot = await vm1.run(bootId);
    expect(secondBoot).not.toBe(firstBoot);
    expect(await vm1.run("cat /name")).toBe("first");
    expect(await vm2.run("echo 3 > /proc/sys/vm/drop_caches; cat /name")).toBe("second");

    const serverCommand = takeBlock("Migrate a running VM");
    const server = await startServer(serverCommand);
    await startWriting(vm1);
    await waitForFiles(vm1, 10);
    await follow("Migrate a running VM");
    vm1 = await connect("vm1", remote);
    expect(await vm1.run(bootId)).toBe(secondBoot);
    await waitForFiles(vm1, 10);
    expect(await shell("virsh list --all --name")).toBe("vm2");
    expect(await shell(`${remote} dumpxml vm1`)).toContain(`port='${new URL(server.url).port}'`);
    expect(JSON.parse(await cluster.kelp("cluster", "blocklist", "ls", "--json"))).toEqual([]);

    // libvirt before 9.2 drops <reconnect>, and pauses the VM instead.
    const reconnects = (await shell(`${remote} dumpxml vm1`)).includes("<reconnect");
    await server.daemon.kill();
    const isPaused = async () =>
      (await shell(`${remote} domstate --reason vm1`)) === "paused (I/O error)";
    if (!reconnects) await waitFor("vm1 is paused", isPaused, WAIT);
    await startServer(serverCommand);
    // A VM that is resumed before QEMU has reconnected is paused again.
    let isWriting = reconnects;
    const resume = async () => {
      if (!isWriting && (await isPaused())) await shell(`${remote} resume vm1`);
      return isWriting;
    };
    const [fileCount] = await Promise.all([
      waitForFiles(vm1, 10).finally(() => {
        isWriting = true;
      }),
      waitFor("vm1 writes again", resume, { ...WAIT, intervalMs: 1_000 }),
    ]);

    await follow("Add a snapshot as a read-only disk");
    const readDisk = (name: string) =>
      vm2.run(`until [ -e /dev/${name}2 ]; do sleep 0.1; done; blockdev --getro /dev/${name}`);
    expect(await readDisk("vdb")).toBe("1");

    // The guide's setup for a server on another host, with a TLS server on loopback.
    const { url } = await startServer("kelp nbd run --listen 127.0.0.1:0 --tls");
    await shell(`kelp nbd credential host1 --out ${source.certificateDirectory}
      kelp volume grant template host1 --read-only
      kelp volume libvirt-xml template@v1 --target vdc --server ${url} > disk.xml
      virsh attach-device vm2 disk.xml`);
    expect(await readDisk("vdc")).toBe("1");

    await follow("Delete the VMs");
    for (const volume of ["vm1", "vm2", "template"]) await waitUntilDetached(volume);
    await shell(`kelp volume export vm1 vm1.raw
      qemu-img compare -f raw -F raw image.raw ${cluster.info.nbd}/template`);
    await expectIntactFiles(join(cwd, "vm1.raw"), fileCount);
    await waitUntilDetached("template");
    await follow("Delete the VMs");
    expect(await shell(`virsh list --all --name; ${remote} list --all --name`)).toBe("");
    expect(JSON.parse(await cluster.kelp("volume", "ls", "--json"))).toEqual([]);
    expect(blocks).toEqual([]);
  });
});
