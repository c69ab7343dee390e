/** The initiator's decisions on a fake host. test/interop/vm runs it on a kernel. */

import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { Initiator } from "../../../block/initiator/initiator.ts";
import { NOT_INSTALLED, type Run, runProgram } from "../../../block/initiator/programs.ts";
import { MULTIPATH_CONFIG, SESSION_SETTINGS } from "../../../block/initiator/settings.ts";
import { targetNameOf } from "../../../block/volume/initiators.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const target = targetNameOf({ name: "data", id: "1" });
const ACCESS = {
  target,
  portals: ["active:3260"],
  lun: 0,
  wwid: "36001",
  username: "iqn.2000-01.test.example:host",
  secret: "first-secret",
};

/** A host without multipath. A server behaves as its name says, and session N has the disk sdN. */
function createHost() {
  const root = temporaryDirectory();
  const records = `etc/iscsi/nodes/${target}`;
  const commands: string[] = [];
  const servers: string[] = [];
  const write = (path: string, text = "") => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  };
  const remove = (path: string) => rmSync(join(root, path), { recursive: true, force: true });

  const logIn = (server: string): number => {
    if (server === "down") return 8;
    if (server === "refusing") return 24;
    const id = servers.push(server);
    const session = `sys/class/iscsi_session/session${id}`;
    const record = readFileSync(join(root, records, `${server},3260`), "utf8");
    write(`${session}/targetname`, target);
    write(`${session}/state`, "LOGGED_IN");
    write(`${session}/password`, /^node.session.auth.password = (.*)/m.exec(record)?.[1]);
    write(`${session}/device/target0/0/block/sd${id}`);
    write(`sys/class/iscsi_connection/connection${id}:0/persistent_address`, server);
    write(`sys/class/iscsi_connection/connection${id}:0/persistent_port`, "3260");
    write(`sys/class/block/sd${id}/device/wwid`, server === "foreign" ? "naa.6002" : "naa.6001");
    write(`dev/sd${id}`);
    return 0;
  };
  const iscsiadm = (args: readonly string[]): number => {
    const [server = ""] = args[5]?.split(":") ?? [];
    const action = `${args[1]} ${args.at(-1)}`;
    if (action === "node --login") return logIn(server);
    if (action === "session new") return logIn(servers[Number(args[3]) - 1] ?? "");
    if (action === "session --logout") remove(`sys/class/iscsi_session/session${args[3]}`);
    if (action === "node new") write(`${records}/${server},3260`);
    if (action === "node delete") remove(records);
    return 0;
  };
  const run: Run = async (file, args) => {
    commands.push([file, ...args].join(" "));
    const readStatus = Number(servers.at(-1) === "standby");
    const status =
      file === "iscsiadm" ? iscsiadm(args) : file === "dd" ? readStatus : NOT_INSTALLED;
    return { status, stdout: "", stderr: "" };
  };
  const hasRecords = () => existsSync(join(root, records));
  return {
    initiator: new Initiator({ run, root }),
    root,
    commands,
    servers,
    write,
    remove,
    hasRecords,
  };
}

test("a single path skips servers that are down or standby, and is reused", async () => {
  const { initiator, commands } = createHost();
  const access = { ...ACCESS, portals: ["down:3260", "standby:3260", "active:3260"] };
  expect(await initiator.connect(access)).toBe("/dev/sd2");
  expect(await initiator.listPortals(target)).toEqual(["active:3260"]);
  expect(await initiator.connect(access)).toBe("/dev/sd2");
  expect(commands.join()).not.toContain(ACCESS.secret);
});

test.each([
  [{ portals: ["foreign:3260"] }, "FAILED"],
  [{ portals: ["standby:3260"] }, "FAILED"],
  [{ portals: ["down:3260", "refusing:3260"] }, "DENIED"],
  [{ portals: [] }, "INVALID"],
  [{ target: "../other" }, "INVALID"],
  [{ secret: "a\nnode.startup=automatic" }, "INVALID"],
])("connecting with %j fails with %s and leaves nothing behind", async (change, code) => {
  const { initiator, hasRecords } = createHost();
  await expect(initiator.connect({ ...ACCESS, ...change })).rejects.toMatchObject({ code });
  expect(await initiator.listTargets()).toEqual([]);
  expect(hasRecords()).toBe(false);
});

test("a new grant never reuses the device of a revoked one", async () => {
  const { initiator, root, write, remove } = createHost();
  const device = await initiator.connect(ACCESS);
  write("proc/7/comm", "qemu");
  mkdirSync(join(root, "proc/7/fd"));
  symlinkSync(device, join(root, "proc/7/fd/3"));
  const renewed = { ...ACCESS, secret: "second-secret" };
  await expect(initiator.connect(renewed)).rejects.toMatchObject({ code: "BUSY" });
  remove("proc/7");
  expect(await initiator.connect(renewed)).toBe("/dev/sd2");
});

test.each(["sd1/holders/dm-3", "loop0/loop/backing_file"])(
  "a disk with %s is in use",
  async (path) => {
    const { initiator, write } = createHost();
    write(`sys/class/block/${path}`, await initiator.connect(ACCESS));
    await expect(initiator.disconnect(target)).rejects.toMatchObject({ code: "BUSY" });
    expect(await initiator.findDevice(target)).toBe("/dev/sd1");
  },
);

test.each([
  ["down", false],
  ["active", false],
  ["refusing", true],
])("a failed session whose server is %s counts as revoked: %s", async (server, isRevoked) => {
  const { initiator, servers, write } = createHost();
  await initiator.connect(ACCESS);
  write("sys/class/iscsi_session/session1/state", "FAILED");
  servers[0] = server;
  expect(await initiator.isRevoked(target)).toBe(isRevoked);
  expect(await initiator.findDevice(target)).toBe("/dev/sd1");
});

test("reports that open-iscsi is missing", async () => {
  const initiator = new Initiator({
    run: (file, args) => runProgram(`/nonexistent/${file}`, args),
  });
  await expectRejection(initiator.readName(), "REJECTED", "apt install open-iscsi");
});

test("the guide has the settings that Kelp applies", () => {
  const guide = readFileSync("docs/how-to/volumes.md", "utf8");
  expect(guide).toContain(MULTIPATH_CONFIG);
  for (const [name, value] of Object.entries(SESSION_SETTINGS))
    expect(guide).toContain(`\n${name} = ${value}\n`);
});
