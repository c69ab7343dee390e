/** Linux's NFS client resends the uncommitted writes that a killed server has lost. */
import { randomBytes } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { GUEST_TIMEOUT_MS, type Guest } from "./guest.ts";
import { describeWithLinux } from "./linux-guest.ts";
import { exportToGuest, GUEST, VERSION_3 } from "./nfs-export.ts";

const KILL_COUNT = 3;
/** The client sends a file that fits into one WRITE as FILE_SYNC. */
const WRITE_SIZE = 64 << 10;
const FILE_SIZES = [0, 1, WRITE_SIZE + 1, 1_500_000, 6_000_001];
/** The WRITEs that a server must have answered since the last COMMIT before it is killed. */
const MIN_UNCOMMITTED_WRITES = 4;
const WAIT = { timeoutMs: GUEST_TIMEOUT_MS, intervalMs: 5 };

async function createTree(): Promise<string> {
  const tree = temporaryDirectory();
  for (const name of ["a", "a/b"]) {
    await mkdir(join(tree, name));
    for (const size of FILE_SIZES) await writeFile(join(tree, name, `${size}`), randomBytes(size));
  }
  return tree;
}

/** Returns the numbers of replies since the mount. */
async function countReplies(guest: Guest) {
  const output = await guest.run('echo "$(<errors)$(</proc/self/mountstats)"');
  expect(output, "cp reports no error").toMatch(/^device /);
  const writes = Number(/\sWRITE: (\d+)/.exec(output)?.[1]);
  return { writes, commits: Number(/\sCOMMIT: (\d+)/.exec(output)?.[1]) };
}

/** Waits until the server has answered a COMMIT, and then some WRITEs but no further COMMIT. */
async function waitForUncommittedWrites(guest: Guest): Promise<void> {
  const start = await countReplies(guest);
  let committed = start;
  const hasWrites = async (): Promise<boolean> => {
    const { writes, commits } = await countReplies(guest);
    if (commits > committed.commits) committed = { writes, commits };
    return commits > start.commits && writes >= committed.writes + MIN_UNCOMMITTED_WRITES;
  };
  await waitFor("the client has uncommitted writes", hasWrites, WAIT);
}

describeWithLinux("uncommitted writes of Linux's NFS client", () => {
  const cluster = useLocalCluster("--osds", "3", "--hosts", "3", "--monitors", "1", "--no-nbd");

  test.each([
    { name: "v3", version: VERSION_3 },
    { name: "v4", version: "vers=4.1" },
  ])(
    "cp copies a tree exactly over $name while the server is killed",
    async ({ name, version }) => {
      const net = new NetHosts(0);
      onTestFinished(net.remove);
      const access = ["--clients", net.ipOf(GUEST), "--no-root-squash"];
      await cluster.kelp("fs", "create", name, "--group", name, ...access);
      const { guest, mount, startServer, ...started } = await exportToGuest(cluster, net, name);
      const tree = await createTree();
      const options = `${version},wsize=${WRITE_SIZE}`;
      await mount(options);

      const loop = `n=0; while cp -a ${tree} /mnt/$n && [ ! -e stop ]; do n=$((n + 1)); done`;
      await guest.run(`exec &>errors; (${loop}; echo $n >last) &`);
      let { server } = started;
      for (let kill = 0; kill < KILL_COUNT; kill++) {
        await waitForUncommittedWrites(guest);
        await server.kill("SIGKILL");
        server = await startServer();
      }
      const last = Number(
        await guest.run(">stop; until [ -s last ]; do sleep 0.2; done; cat last"),
      );
      expect(await guest.run("cat errors")).toBe("");

      await mount(options);
      // Times can differ, because Linux may resend lost writes after `cp` has set a file's time.
      for (let copy = 0; copy <= last; copy++) await guest.run(`diff -r ${tree} /mnt/${copy}`);
      expect(JSON.parse(await cluster.kelp("check", `fs:${name}`, "--json")).findings).toEqual([]);
    },
  );
});
