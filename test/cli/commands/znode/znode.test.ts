import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { type WatchOptions, watchZnode } from "../../../../cli/commands/znode/znode.ts";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { ADDRESSES, ClientFixture } from "../../../cluster/zookeeper/client/client-fixture.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { FakeCoordinator, runInProcess } from "../../kelp-command.ts";

const coordinator = FakeCoordinator.forEachTest();
const folder = useTemporaryDirectory(beforeEach);
beforeEach(() => {
  for (const path of ["/a", "/a/b", "/a/c", "/a/c/d"]) coordinator.server.change(path, utf8("1"));
});

/** Output is decoded as latin1 to preserve binary data. */
const znode = (name = "", ...args: string[]) =>
  runInProcess(["znode", name, "--server", coordinator.address, ...args], "latin1");

const success = (out: string): object => ({ out, err: "", exitCode: 0 });

describe("ls", () => {
  test("prints sorted names, with --limit and --after", async () => {
    expect(await znode("ls", "/a")).toEqual(success("b\nc\n"));
    expect(await znode("ls", "/a", "--limit", "1")).toEqual(success("b\n"));
    expect(await znode("ls", "/a", "--after", "b")).toEqual(success("c\n"));
    expect(await znode("ls", "/a", "--json")).toEqual(success('{"name":"b"}\n{"name":"c"}\n'));
    expect(await znode("ls", "/a/b")).toEqual(success(""));
  });

  test("prints details with --long", async () => {
    expect((await znode("ls", "/a", "--long")).out.split("\n")).toEqual([
      "    bytes children  modified (UTC)       name",
      "        1        0  1970-01-01 00:00:00  b",
      "        1        1  1970-01-01 00:00:00  c",
      "",
    ]);
    const [line = ""] = (await znode("ls", "/a", "-l", "--json")).out.split("\n");
    expect(JSON.parse(line)).toMatchObject({ name: "b", dataLength: 1, ephemeralOwner: "0x0" });
  });
});

describe("get, set and create", () => {
  const binary = Uint8Array.from({ length: 256 }, (_, index) => index);

  test("preserve binary data", async () => {
    const file = join(folder, "data");
    writeFileSync(file, binary);
    expect(await znode("set", "/a", "--file", file)).toEqual(success("version 1\n"));
    const { out } = await znode("get", "/a");
    expect(Buffer.from(out, "latin1")).toEqual(Buffer.from(binary));
    const json = JSON.parse((await znode("get", "/a", "--json")).out);
    expect(Buffer.from(json.data, "base64")).toEqual(Buffer.from(binary));
    expect(json.text).toBeUndefined();
  });

  test("accept data as an argument", async () => {
    expect(await znode("create", "/a/x", "héllo")).toEqual(success("/a/x\n"));
    const { out } = await znode("get", "/a/x", "--json");
    const json = JSON.parse(Buffer.from(out, "latin1").toString());
    expect(json).toMatchObject({ path: "/a/x", text: "héllo", stat: { version: 0 } });
    expect((await znode("set", "/a/x", "", "--json")).out).toContain('"dataLength":0');
  });

  test("set fails if --if-version does not match", async () => {
    const { err, exitCode } = await znode("set", "/a", "2", "--if-version", "5");
    expect(exitCode).toBe(1);
    expect(err).toContain("setData /a: BADVERSION");
    expect(await znode("set", "/a", "2", "--if-version", "0")).toEqual(success("version 1\n"));
  });

  test("create supports --sequential and --parents", async () => {
    expect(await znode("create", "/a/n-", "--sequential")).toEqual(success("/a/n-0000000002\n"));
    expect(await znode("create", "/a/", "--sequential")).toEqual(success("/a/0000000003\n"));
    expect(await znode("create", "/x/y/z", "1", "--parents")).toEqual(success("/x/y/z\n"));
    expect(await znode("create", "/x/y/z", "2", "--parents")).toEqual(success("/x/y/z\n"));
    expect((await znode("create", "/x/y")).err).toContain("NODEEXISTS");
    expect((await znode("create", "/q/r")).err).toContain("NONODE");
    expect((await znode("create", "/a/", "x")).exitCode).toBe(1);
  });
});

describe("rm", () => {
  test("delete one znode or a subtree", async () => {
    expect((await znode("delete", "/a")).err).toContain("NOTEMPTY");
    expect(await znode("rm", "/a/b", "--dry-run")).toMatchObject({ exitCode: 2 });
    expect(await znode("delete", "/a/b")).toEqual(success(""));
    expect(await znode("rm", "-r", "/a", "--dry-run")).toEqual(success("/a\n/a/c\n/a/c/d\n"));
    expect(coordinator.server.nodes.size).toBe(4);
    expect(await znode("rm", "-r", "/a", "--yes")).toEqual(success("deleted 3 nodes\n"));
    expect((await znode("rm", "-r", "/a", "--yes")).err).toContain("NONODE");
  });

  test("rm -r reaches every level of a deep subtree", async () => {
    for (const path of ["/a/c/d/e", "/a/c/d/e/f"]) await znode("create", path);
    expect((await znode("rm", "-r", "/a", "--dry-run")).out).toContain("/a/c/d/e/f");
    expect((await znode("rm", "-r", "/a", "--yes")).exitCode).toBe(0);
    expect(coordinator.server.nodes.size).toBe(1);
  });

  test.each(["/", "/zookeeper"])("rm -r %s is rejected", async (path) => {
    expect(await znode("rm", "-r", path)).toMatchObject({ exitCode: 2 });
    expect(coordinator.server.log).toEqual([]);
  });
});

describe("stat, tree and acl", () => {
  test("stat names every field as ZooKeeper does", async () => {
    const { out } = await znode("stat", "/a");
    expect(out.match(/^\w+/gm)).toEqual([
      ...["czxid", "ctime", "mzxid", "mtime", "pzxid", "version", "cversion", "aversion"],
      ...["ephemeralOwner", "dataLength", "numChildren"],
    ]);
    expect(JSON.parse((await znode("stat", "/a", "--json")).out).path).toBe("/a");
    expect((await znode("stat", "/none")).err).toMatch(/^kelp: stat \/none: NONODE: /);
  });

  test("ls -r draws the subtree", async () => {
    expect((await znode("ls", "-r", "/a")).out).toBe(
      Buffer.from("/a\n├─ b\n└─ c\n   └─ d\n\n4 nodes\n").toString("latin1"),
    );
    const { out } = await znode("ls", "-r", "/a", "--json");
    expect(out.split("\n")[3]).toBe('{"path":"/a/c/d"}');
  });

  test("--acl shows and sets the ACL", async () => {
    expect(await znode("get", "--acl", "/a")).toEqual(success("world:anyone:cdrwa\n"));
    const set = await znode("set", "/a", "--acl", "world:anyone:r,auth::cdrwa");
    expect(set).toEqual(success("world:anyone:r\nauth::cdrwa\n"));
    expect(await znode("set", "/a", "--acl", "world:anyone")).toMatchObject({ exitCode: 2 });
  });
});

describe("watch", () => {
  test("prints --count events and exits", async () => {
    const watched = znode("watch", "/a", "--recursive", "--count", "2", "--json");
    while (!coordinator.server.log.includes("addWatch /a")) {
      await new Promise((resolve) => setImmediate(resolve));
    }
    coordinator.server.change("/a/b", utf8("2"));
    coordinator.server.change("/a/new", utf8(""));
    coordinator.server.change("/a/b", utf8("3"));
    const { out, exitCode } = await watched;
    expect(exitCode).toBe(0);
    const lines = out.trim().split("\n");
    expect(lines.map((line) => JSON.parse(line))).toMatchObject([
      { type: "nodeDataChanged", path: "/a/b" },
      { type: "nodeCreated", path: "/a/new" },
    ]);
  });
});

describe("usage errors", () => {
  test.each([
    [["ls", "a"], "Path must start with /."],
    [["ls", "/a/"], "Path must not end with /."],
    [["set", "/a"], "no data given"],
    [["set", "/a", "x", "--file", "y"], "the data argument cannot be used with --file"],
    [["set", "/a", "x", "--if-version", "y"], "Expected an integer."],
    [["ls", "/a", "--limit", "-1"], "Expected a non-negative integer."],
    [["create", "/a/x", "--container", "--sequential"], "container znodes cannot be sequential"],
    [["ls", "/a", "--auth", "digest"], "--auth expects scheme:credentials"],
  ])("%j: %s", async (args, message) => {
    const { err, exitCode } = await znode(...args);
    expect(err).toContain(message);
    expect(exitCode).toBe(2);
  });

  test("reports an unreadable file", async () => {
    const { err, exitCode } = await znode("set", "/a", "--file", join(folder, "none"));
    expect(exitCode).toBe(1);
    expect(err).toContain("none: ENOENT");
  });
});

async function start(options: Partial<WatchOptions> = {}) {
  const fixture = new ClientFixture();
  await fixture.start(...ADDRESSES);
  fixture.server.change("/a", utf8(""));
  const client = fixture.client();
  const lines: string[] = [];
  const abort = new AbortController();
  const watching = watchZnode({
    client,
    path: "/a",
    isRecursive: false,
    isJson: false,
    maxEvents: 2,
    print: (line) => lines.push(line),
    wallMs: () => 1_700_000_000_000,
    signal: abort.signal,
    ...options,
  });
  watching.catch(() => {});
  await fixture.untilTrue(() => fixture.server.log.includes("addWatch /a"));
  await fixture.advanceClock(10);
  return { fixture, client, lines, abort, watching };
}

describe("watchZnode", () => {
  test("prints one line per event and stops at the limit", async () => {
    const { fixture, lines, watching } = await start();
    fixture.server.change("/a", utf8("1"));
    fixture.server.change("/a/b", utf8(""));
    fixture.server.change("/a", utf8("2"));
    await fixture.until(watching);
    expect(lines).toEqual([
      "2023-11-14 22:13:20  nodeDataChanged     /a\n",
      "2023-11-14 22:13:20  nodeChildrenChanged /a\n",
    ]);
  });

  test("watches recursively and prints JSON", async () => {
    const { fixture, lines, watching } = await start({ isRecursive: true, isJson: true });
    fixture.server.change("/a/b", utf8("1"));
    fixture.server.change("/a/b", utf8("2"));
    await fixture.until(watching);
    expect(lines).toEqual([
      '{"timeMs":1700000000000,"type":"nodeCreated","path":"/a/b"}\n',
      '{"timeMs":1700000000000,"type":"nodeDataChanged","path":"/a/b"}\n',
    ]);
  });

  test("stops when aborted", async () => {
    const { fixture, lines, abort, watching } = await start();
    abort.abort();
    await fixture.until(watching);
    fixture.server.change("/a", utf8("1"));
    await fixture.advanceClock(100);
    expect(lines).toEqual([]);
  });

  test("fails when the session expires", async () => {
    const { fixture, client, lines, watching } = await start();
    fixture.server.expire(client.sessionId);
    await expect(fixture.until(watching)).rejects.toMatchObject({ code: "SESSIONEXPIRED" });
    expect(lines).toEqual([]);
  });
});
