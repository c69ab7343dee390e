import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { type WatchOptions, watchZnode } from "../../../../cli/commands/znode/znode.ts";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import type { ZooKeeperClient } from "../../../../cluster/zookeeper/client/client.ts";
import { ADDRESSES, ClientFixture } from "../../../cluster/zookeeper/client/client-fixture.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";
import { ZnodeCommand } from "./znode-command.ts";

let znode: ZnodeCommand;
let folder = "";

beforeEach(async () => {
  znode = await ZnodeCommand.start();
  folder = temporaryDirectory();
  for (const path of ["/a", "/a/b", "/a/c", "/a/c/d"]) znode.server.change(path, utf8("1"));
});

afterEach(async () => {
  await znode.stop();
});

const done = (out: string): object => ({ out, err: "", exitCode: 0 });

describe("ls", () => {
  test("prints sorted names, with --limit and --after", async () => {
    expect(await znode.run("ls", "/a")).toEqual(done("b\nc\n"));
    expect(await znode.run("ls", "/a", "--limit", "1")).toEqual(done("b\n"));
    expect(await znode.run("ls", "/a", "--after", "b")).toEqual(done("c\n"));
    expect(await znode.run("ls", "/a", "--json")).toEqual(done('{"name":"b"}\n{"name":"c"}\n'));
    expect(await znode.run("ls", "/a/b")).toEqual(done(""));
  });

  test("prints details with --long", async () => {
    expect((await znode.run("ls", "/a", "--long")).out.split("\n")).toEqual([
      "    bytes children  modified (UTC)       name",
      "        1        0  1970-01-01 00:00:00  b",
      "        1        1  1970-01-01 00:00:00  c",
      "",
    ]);
    const [line = ""] = (await znode.run("ls", "/a", "-l", "--json")).out.split("\n");
    expect(JSON.parse(line)).toMatchObject({ name: "b", dataLength: 1, ephemeralOwner: "0x0" });
  });
});

describe("get, set and create", () => {
  const binary = Uint8Array.from({ length: 256 }, (_, index) => index);

  test("preserve binary data", async () => {
    const file = join(folder, "data");
    writeFileSync(file, binary);
    expect(await znode.run("set", "/a", "--file", file)).toEqual(done("version 1\n"));
    const { out } = await znode.run("get", "/a");
    expect(Buffer.from(out, "latin1")).toEqual(Buffer.from(binary));
    const json = JSON.parse((await znode.run("get", "/a", "--json")).out);
    expect(Buffer.from(json.data, "base64")).toEqual(Buffer.from(binary));
    expect(json.text).toBeUndefined();
  });

  test("accept data as an argument", async () => {
    expect(await znode.run("create", "/a/x", "héllo")).toEqual(done("/a/x\n"));
    const { out } = await znode.run("get", "/a/x", "--json");
    const json = JSON.parse(Buffer.from(out, "latin1").toString());
    expect(json).toMatchObject({ path: "/a/x", text: "héllo", stat: { version: 0 } });
    expect((await znode.run("set", "/a/x", "", "--json")).out).toContain('"dataLength":0');
  });

  test("set fails if --if-version does not match", async () => {
    const { err, exitCode } = await znode.run("set", "/a", "2", "--if-version", "5");
    expect(exitCode).toBe(1);
    expect(err).toBe(
      "kelp: setData /a: BADVERSION: version mismatch; read the node again and retry\n",
    );
    expect(await znode.run("set", "/a", "2", "--if-version", "0")).toEqual(done("version 1\n"));
  });

  test("create supports --sequential and --parents", async () => {
    expect(await znode.run("create", "/a/n-", "--sequential")).toEqual(done("/a/n-0000000002\n"));
    expect(await znode.run("create", "/a/", "--sequential")).toEqual(done("/a/0000000003\n"));
    expect(await znode.run("create", "/x/y/z", "1", "--parents")).toEqual(done("/x/y/z\n"));
    expect(await znode.run("create", "/x/y/z", "2", "--parents")).toEqual(done("/x/y/z\n"));
    expect((await znode.run("create", "/x/y")).err).toContain("NODEEXISTS");
    expect((await znode.run("create", "/q/r")).err).toContain("NONODE");
    expect((await znode.run("create", "/a/", "x")).exitCode).toBe(1);
  });
});

describe("delete and deleteall", () => {
  test("delete one znode or a subtree", async () => {
    expect((await znode.run("delete", "/a")).err).toContain("NOTEMPTY");
    expect(await znode.run("delete", "/a/b")).toEqual(done(""));
    expect(await znode.run("deleteall", "/a", "--dry-run")).toEqual(done("/a\n/a/c\n/a/c/d\n"));
    expect(znode.server.nodes.size).toBe(4);
    expect(await znode.run("deleteall", "/a")).toEqual(done("deleted 3 nodes\n"));
    expect((await znode.run("deleteall", "/a")).err).toContain("NONODE");
  });

  test.each(["/", "/zookeeper"])("deleteall %s is rejected", async (path) => {
    expect(await znode.run("deleteall", path)).toMatchObject({ exitCode: 2 });
    expect(znode.server.log).toEqual([]);
  });
});

describe("stat, tree and acl", () => {
  test("stat names every field as ZooKeeper does", async () => {
    const { out } = await znode.run("stat", "/a");
    const names = out
      .trim()
      .split("\n")
      .map((line) => line.split(" ")[0]);
    expect(names).toEqual([
      ...["czxid", "ctime", "mzxid", "mtime", "pzxid", "version", "cversion", "aversion"],
      ...["ephemeralOwner", "dataLength", "numChildren"],
    ]);
    expect(JSON.parse((await znode.run("stat", "/a", "--json")).out).path).toBe("/a");
    expect((await znode.run("stat", "/none")).err).toMatch(/^kelp: stat \/none: NONODE: /);
  });

  test("tree draws the subtree", async () => {
    expect((await znode.run("tree", "/a")).out).toBe(
      Buffer.from("/a\n├─ b\n└─ c\n   └─ d\n\n4 nodes\n").toString("latin1"),
    );
    const { out } = await znode.run("tree", "/a", "--json");
    expect(out.split("\n")[3]).toBe('{"path":"/a/c/d"}');
  });

  test("acl shows and sets the ACL", async () => {
    expect(await znode.run("acl", "/a")).toEqual(done("world:anyone:cdrwa\n"));
    const set = await znode.run("acl", "/a", "--set", "world:anyone:r,auth::cdrwa");
    expect(set).toEqual(done("world:anyone:r\nauth::cdrwa\n"));
    expect(await znode.run("acl", "/a", "--set", "world:anyone")).toMatchObject({ exitCode: 2 });
  });
});

describe("watch", () => {
  test("prints --count events and exits", async () => {
    const watched = znode.run("watch", "/a", "--recursive", "--count", "2", "--json");
    while (!znode.server.log.includes("addWatch /a")) {
      await new Promise((resolve) => setImmediate(resolve));
    }
    znode.server.change("/a/b", utf8("2"));
    znode.server.change("/a/new", utf8(""));
    znode.server.change("/a/b", utf8("3"));
    const { out, exitCode } = await watched;
    expect(exitCode).toBe(0);
    expect(
      out
        .trim()
        .split("\n")
        .map((line) => JSON.parse(line)),
    ).toMatchObject([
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
    const { err, exitCode } = await znode.run(...args);
    expect(err).toContain(message);
    expect(exitCode).toBe(2);
  });

  test("reports an unreadable file", async () => {
    const { err, exitCode } = await znode.run("set", "/a", "--file", join(folder, "none"));
    expect(exitCode).toBe(1);
    expect(err).toContain("none: ENOENT");
  });
});

interface Watched {
  readonly world: ClientFixture;
  readonly client: ZooKeeperClient;
  readonly lines: string[];
  readonly abort: AbortController;
  readonly ended: Promise<void>;
}

async function start(options: Partial<WatchOptions> = {}): Promise<Watched> {
  const fixture = new ClientFixture();
  await fixture.start(...ADDRESSES);
  fixture.server.change("/a", utf8(""));
  const client = fixture.client();
  const lines: string[] = [];
  const abort = new AbortController();
  const ended = watchZnode({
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
  ended.catch(() => {});
  await fixture.untilTrue(() => fixture.server.log.includes("addWatch /a"));
  await fixture.advanceClock(10);
  return { world: fixture, client, lines, abort, ended };
}

describe("watchZnode", () => {
  test("prints one line per event and stops at the limit", async () => {
    const { world: fixture, lines, ended } = await start();
    fixture.server.change("/a", utf8("1"));
    fixture.server.change("/a/b", utf8(""));
    fixture.server.change("/a", utf8("2"));
    await fixture.until(ended);
    expect(lines).toEqual([
      "2023-11-14 22:13:20  nodeDataChanged     /a\n",
      "2023-11-14 22:13:20  nodeChildrenChanged /a\n",
    ]);
  });

  test("watches recursively and prints JSON", async () => {
    const { world: fixture, lines, ended } = await start({ isRecursive: true, isJson: true });
    fixture.server.change("/a/b", utf8("1"));
    fixture.server.change("/a/b", utf8("2"));
    await fixture.until(ended);
    expect(lines).toEqual([
      '{"timeMs":1700000000000,"type":"nodeCreated","path":"/a/b"}\n',
      '{"timeMs":1700000000000,"type":"nodeDataChanged","path":"/a/b"}\n',
    ]);
  });

  test("stops when aborted", async () => {
    const { world: fixture, lines, abort, ended } = await start();
    abort.abort();
    await fixture.until(ended);
    fixture.server.change("/a", utf8("1"));
    await fixture.advanceClock(100);
    expect(lines).toEqual([]);
  });

  test("fails when the session expires", async () => {
    const { world: fixture, client, lines, ended } = await start();
    fixture.server.expire(client.sessionId);
    await expect(fixture.until(ended)).rejects.toMatchObject({ code: "SESSIONEXPIRED" });
    expect(lines).toEqual([]);
  });
});
