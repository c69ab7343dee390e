/**
 * Builds the arm64 packages on x64, and runs them under qemu-user. Debian's Node in
 * $KELP_ARM64_ROOT takes the place of the official binary. The emulator is registered only in a
 * private user namespace, which needs Linux 6.7.
 */
import { spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import {
  buildArchive,
  buildDeb,
  buildTarball,
  stageRelease,
} from "../../deploy/package/packages.ts";
import { NODE_VERSION, stageNode } from "../../deploy/package/runtime.ts";
import { Daemon } from "../harness/cluster/daemon.ts";
import { interopTool } from "../harness/interop.ts";
import { compiledPath, KELP_SCRIPT } from "../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";
import { run } from "./containers.ts";
import { TIMEOUT } from "./suites.ts";

const { KELP_ARM64_ROOT } = process.env;
const QEMU = { command: "qemu-aarch64-static", debianPackage: "qemu-user-static" };
const UNSHARE = ["--user", "--map-root-user", "--mount", "sh", "-ec"];
const MOUNT = "mount -t binfmt_misc none /proc/sys/fs/binfmt_misc";
/** Matches the `e_machine` of arm64 at offset 18 of an ELF header. */
const RULE = String.raw`:arm64:M:18:\xb7\x00::$(command -v ${QEMU.command}):F`;
const canEmulate = process.arch === "x64" && spawnSync("unshare", [...UNSHARE, MOUNT]).status === 0;

const directory = useTemporaryDirectory(beforeAll);
const ARM64 = "opt/current/bin/kelp";
const X64 = `${process.execPath} ${KELP_SCRIPT}`;
let namespace: Daemon;

const enter = (script: string) => [
  ...["nsenter", `--target=${namespace.pid}`, "--user", "--preserve-credentials"],
  // The default CPU has pointer authentication, which is slow to emulate.
  ...["env", "-C", directory, `QEMU_LD_PREFIX=${directory}/root`, "QEMU_CPU=neoverse-n1"],
  ...["KELP_CONNECT_TIMEOUT=60s", "sh", "-ec", script],
];
const shell = async (script: string) => (await run(enter(script))).trim();

/** Runs `action` while the cluster in the directory `data` is up. */
async function withCluster(kelp: string, options: string, action: () => Promise<void>) {
  const up = new Daemon(enter(`exec ${kelp} up --dir=data --json --port=0 ${options}`));
  try {
    await up.until("the cluster is ready", () => /^\{/m.test(up.stdout), { timeoutMs: 240_000 });
    await action();
  } finally {
    await up.kill("SIGTERM");
  }
}

async function upload(kelp: string, name: string): Promise<void> {
  writeFileSync(join(directory, name), randomBytes(5_000_001));
  await shell(`${kelp} s3 cp --dir=data ${name} s3://bucket/`);
}

async function verify(kelp: string, ...names: string[]): Promise<void> {
  for (const name of names)
    await shell(`${kelp} s3 cp --dir=data s3://bucket/${name} - | cmp - ${name}`);
}

async function buildPackages(): Promise<void> {
  await shell(`mkdir -p root node/bin node/include/node out
    ln -s ${KELP_ARM64_ROOT}/usr ${KELP_ARM64_ROOT}/usr/lib root
    ln -s ${KELP_ARM64_ROOT}/usr/bin/node node/bin; touch node/LICENSE
    printf '#define NODE_%s_VERSION %s\\n' MAJOR 1 MINOR 2 PATCH 3 > node/include/node/node_version.h`);
  const [node, release, out] = [`${directory}/node`, `${directory}/release`, `${directory}/out`];
  expect(() => stageNode(release, node)).toThrow("contains Node 1.2.3");
  const header = join(node, "include/node/node_version.h");
  const parts = NODE_VERSION.split(".");
  writeFileSync(
    header,
    readFileSync(header, "utf8").replaceAll(/\d/g, (at) => `${parts[+at - 1]}`),
  );
  stageRelease(buildTarball(out), release, node);
  buildArchive(release, out);
  buildDeb(release, out, "none");
}

describe.runIf(KELP_ARM64_ROOT && canEmulate)("under emulation", TIMEOUT, () => {
  interopTool(QEMU)("the arm64 packages", () => {
    beforeAll(async () => {
      const register = `printf %s "${RULE}" > /proc/sys/fs/binfmt_misc/register`;
      const script = `${MOUNT}; ${register}; echo ready; exec sleep infinity`;
      namespace = new Daemon(["unshare", ...UNSHARE, script]);
      await namespace.waitForLine(/^ready/);
      await buildPackages();
      await shell("tar -xzf out/*-linux-arm64.tar.gz; kelp-*/install opt");
      return () => namespace.kill();
    }, TIMEOUT.timeout);

    test("contain only arm64 binaries", async () => {
      expect(await shell("dpkg-deb --field out/*_arm64.deb Architecture")).toBe("arm64");
      await shell("dpkg-deb -x out/*.deb deb; diff -r deb/usr/lib/kelp/unpacked opt/current/");
      const paths = (await shell("find opt/current/ -type f")).split("\n");
      const machines = paths
        .map((path) => readFileSync(join(directory, path)))
        .filter((bytes) => bytes.toString("latin1", 0, 4) === "\x7fELF")
        .map((bytes) => bytes.readUInt16LE(18));
      expect(machines).toEqual([0xb7, 0xb7]);
      expect(await shell("ls opt/current/node_modules/*/prebuilds")).toBe("linux-arm64");
    });

    test("have a Node whose WebAssembly kernels compute the same as on x64", async () => {
      const runKernels = async (node: string) =>
        JSON.parse(await shell(`${node} ${compiledPath("test/deploy/kernel-digests.js")}`));
      const expected = { ...(await runKernels(process.execPath)), arch: "arm64", hasSimd: true };
      expect(await runKernels("opt/current/libexec/node")).toEqual(expected);
    });

    test("keep an erasure-coded object through a restart and the loss of an OSD", async () => {
      onTestFinished(async () => void (await shell("rm -rf data")));
      const options = "--monitors=1 --erasure=2+1 --no-nbd --no-nfs";
      await withCluster(ARM64, options, async () => {
        await shell(`${ARM64} bucket create --dir=data bucket`);
        await upload(ARM64, "a");
        await verify(ARM64, "a");
      });
      await withCluster(ARM64, "", async () => {
        await verify(ARM64, "a");
        // At least one of any three OSDs has a data fragment.
        for (const id of [0, 1, 2]) {
          await shell(`${ARM64} osd kill --dir=data ${id}`);
          await verify(ARM64, "a");
          await shell(`${ARM64} osd start --dir=data ${id}`);
        }
      });
    });

    test("share a data directory with x64", async () => {
      await withCluster(X64, "--single", async () => {
        await shell(`${X64} bucket create --dir=data bucket`);
        await upload(X64, "x64");
      });
      await withCluster(ARM64, "--single", async () => {
        await verify(ARM64, "x64");
        await upload(ARM64, "arm64");
      });
      await withCluster(X64, "--single", () => verify(X64, "x64", "arm64"));
    });
  });
});
