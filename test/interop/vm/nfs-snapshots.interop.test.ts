/** Snapshots and extended attributes with Linux's NFS client, and with docs/how-to/file-systems.md. */
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { interopTool } from "../../harness/interop.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import type { Guest } from "./guest.ts";
import { describeWithLinux } from "./linux-guest.ts";
import { exportToGuest, GUEST, SERVER, VERSION_3 } from "./nfs-export.ts";

const CREATE_TREE = `mkdir -p tree/a/b && cd tree && echo old >a/file && ln a/file a/b/link &&
  ln -s a/file symlink && mkfifo fifo && chown 12:34 a/file && chmod 2750 a/b &&
  dd if=/dev/urandom of=sparse bs=4K count=1 seek=512 && truncate -s 4M sparse &&
  setfattr -n user.tag -v 0x00ff a a/file && setfattr -n user.gone a && setfattr -x user.gone a &&
  setfattr -n user.large -v $(printf %060000d 1) sparse`;
const DESCRIBE_TREE = `find . -printf '%p %y %m %U %G %n %s %b %T@ %l\\n' -type f -exec md5sum {} + &&
  find . -samefile a/file`;
const DUMP_XATTRS = "getfattr -hRd -e hex .";

/** Returns a code block of the Samba guide, with the addresses of `net`. */
function readGuide(net: NetHosts, heading: string, index = 0): string {
  const section = readFileSync("docs/how-to/file-systems.md", "utf8").split(`## ${heading}\n`)[1];
  return assertDefined(section?.split(/^```\w*\n/m)[2 * index + 1], `code in "${heading}"`)
    .replaceAll("192.0.2.20", net.ipOf(GUEST))
    .replaceAll("192.0.2.100", net.ipOf(SERVER))
    .trim();
}

async function startSamba(net: NetHosts, guest: Guest): Promise<void> {
  await guest.run(`set -e; modprobe overlay; mkdir -p samba lock {upper,work}/{etc,var,srv}
    for each in etc var srv; do
      mount -t overlay -o lowerdir=/$each,upperdir=upper/$each,workdir=work/$each none /$each
    done
    echo "127.0.0.1 localhost $(hostname)" >/etc/hosts; >/etc/resolv.conf
    smbpasswd() { printf 'secret\\nsecret\\n' | command smbpasswd -s "$@"; }
    systemctl() { smbd; }
    ${readGuide(net, "Mount it")}
    echo '${readGuide(net, "Configure Samba")}' >/etc/samba/smb.conf
    ${readGuide(net, "Configure Samba", 1)}
    until ss -ltn | grep :445; do sleep 0.5; done`);
}

describeWithLinux("snapshots and extended attributes", () => {
  const cluster = useLocalCluster("--osds", "3", "--hosts", "3", "--monitors", "1", "--no-nbd");

  /** Serves a new file system, in a group of the same name, and boots its client. */
  async function setUp(name: string) {
    const net = new NetHosts(0);
    onTestFinished(net.remove);
    const create = readGuide(net, "Create the file system").replace("office", name);
    await cluster.kelp(...create.split(" ").slice(1), "--group", name);
    const snapshot = (snapshot: string) => cluster.kelp("fs", "snapshot", `${name}@${snapshot}`);
    return { net, snapshot, ...(await exportToGuest(cluster, net, name)) };
  }

  test("a tree is identical in .snapshot after rm -rf, over both versions", async () => {
    const { guest, snapshot, mount } = await setUp("tree");
    const runIn = (path: string, command: string) => guest.run(`cd /mnt/${path} && ${command}`);
    await mount("vers=4.2");
    await runIn(".", CREATE_TREE);
    await mount("vers=4.2");
    const [tree, xattrs] = [await runIn("tree", DESCRIBE_TREE), await runIn("tree", DUMP_XATTRS)];
    expect(tree).toContain("./sparse f 644 0 0 1 4194304 8 ");
    expect(xattrs).toContain("# file: a/b/link\nuser.tag=0x00ff");
    await snapshot("first");
    for (const copy of ["cp", "rsync -c --inplace"]) {
      await runIn("tree/a", "echo new >file && touch -r .snapshot/first/file file");
      await expect(runIn("tree/a", "diff .snapshot/first/file file")).rejects.toThrow("> new");
      expect(await runIn("tree/a", `${copy} .snapshot/first/file file && cat b/link`)).toBe("old");
    }
    await runIn(".", "rm -rf tree && cp -a .snapshot/first/tree restored");
    for (const path of [".snapshot/first/tree", "restored"])
      expect(await runIn(path, DUMP_XATTRS)).toBe(xattrs);

    for (const options of ["vers=4.2", VERSION_3]) {
      await mount(options);
      expect(await runIn(".snapshot/first/tree", DESCRIBE_TREE)).toBe(tree);
      await expect(runIn(".snapshot/first/tree", "rm -f sparse")).rejects.toThrow("Read-only");
      for (const text of ["one", "two"]) {
        await runIn(".", `echo ${text} >note`);
        await snapshot("again");
        expect(await runIn(".snapshot", "echo *; cat again/note")).toBe(`again first\n${text}`);
        await cluster.kelp("fs", "rm", "tree@again", "--yes");
      }
      expect(await runIn(".snapshot", "ls")).toBe("first");
    }
  });

  test("ten snapshots of a running SQLite are intact, and have its committed rows", async () => {
    const { guest, snapshot, mount } = await setUp("database");
    await mount("vers=4.2");
    const writer = join(import.meta.dirname, "sqlite-writer.py");
    await guest.run(`exec &>commits; python3 -S ${writer} /mnt/db &`);
    const committed: number[] = [];
    for (let index = 0; index < 10; index++) {
      const wait = `until grep -qE '^${(committed.at(-1) ?? 0) + 1}$|Error' commits; do sleep 0.2; done`;
      committed.push(Number(await guest.run(`${wait}; tail -1 commits`)));
      await snapshot(`s${index}`);
    }
    await guest.run(">stop");
    for (const [index, count] of committed.entries()) {
      // SQLite needs a writable copy to roll back an unfinished transaction.
      const copy = `cp -r /mnt/.snapshot/s${index} .`;
      const summary = await guest.run(`${copy} && python3 -S ${writer} s${index}/db`);
      expect(
        Number(/^integrity ok, (\d+) rows$/.exec(summary)?.[1]),
        summary,
      ).toBeGreaterThanOrEqual(count);
    }
  });

  interopTool({ command: "/usr/sbin/smbd", debianPackage: "samba" })("through Samba", () => {
    test("attributes and streams survive a failover, and a deleted file has a previous version", async () => {
      const { net, guest, server, startServer, snapshot } = await setUp("office");
      await Promise.all([startSamba(net, guest), startServer()]);
      const cwd = temporaryDirectory();
      const run = async (command: string) => {
        const options = { cwd, env: { ...process.env, PASSWD: "secret" } };
        const { stdout } = await promisify(execFile)(
          "sh",
          ["-c", `${command} -t 200`],
          options,
        ).catch((error) => expect.fail(`${error}${error.stdout}`));
        expect(stdout).not.toContain("NT_STATUS");
        return stdout;
      };
      const smb = (commands: string) =>
        run(`smbclient -U ann //${net.ipOf(GUEST)}/office -c '${commands}'`);
      const file = "reports/budget.txt";
      writeFileSync(join(cwd, "data"), "the budget");
      writeFileSync(join(cwd, "zone"), "ZoneId=3");
      await smb(`mkdir reports; put data ${file}; put zone ${file}:Zone; setmode ${file} +h`);
      await snapshot("monday");

      await server.kill();
      await guest.run("echo 3 >/proc/sys/vm/drop_caches; ls /srv/office/files");
      expect(await smb(`allinfo ${file}`)).toMatch(/^attributes: A?H/m);
      expect(await smb(`get ${file}:Zone -`)).toContain("ZoneId=3");

      await smb(`del ${file}`);
      expect(await guest.run("ls -A /srv/office/files/reports")).toBe("");
      await snapshot("tuesday");
      const [list = "", get = ""] = readGuide(net, "Get a previous version", 1).split("\n");
      const times = (await run(list)).match(/^@GMT-\S+/gm);
      expect(times).toHaveLength(2);
      await run(get.replace(/@GMT-[\d.-]+/, `${times?.[1]}`));
      expect(readFileSync(join(cwd, "budget.txt"), "utf8")).toBe("the budget");
      expect(await smb(`get .snapshot/monday/${file} -`)).toContain("the budget");
    });
  });
});
