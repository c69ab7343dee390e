import { describe, expect, test } from "vitest";
import {
  dataJson,
  formatListingEntry,
  formatStat,
  formatZnodeTime,
  parseAcl,
  statJson,
} from "../../../../cli/commands/znode/format.ts";
import { deleteAll, drawTree, listSubtree } from "../../../../cli/commands/znode/subtree.ts";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { digestId, formatAcl, OPEN_ACL } from "../../../../cluster/zookeeper/protocol/acl.ts";
import { ADDRESSES, ClientFixture } from "../../../cluster/zookeeper/client/client-fixture.ts";

const STAT = {
  czxid: 0x1_0000_0002,
  mzxid: 0x1_0000_0003,
  ctime: 1_700_000_000_000,
  mtime: 1_700_000_001_999,
  version: 1,
  cversion: 2,
  aversion: 3,
  ephemeralOwner: -0x7f00_0000_0000_0001n,
  dataLength: 4,
  numChildren: 5,
  pzxid: 0x1_0000_0004,
};

test("formats a stat with one line per field", () => {
  expect(formatStat(STAT).join("")).toBe(`czxid           0x100000002
ctime           2023-11-14 22:13:20
mzxid           0x100000003
mtime           2023-11-14 22:13:21
pzxid           0x100000004
version         1
cversion        2
aversion        3
ephemeralOwner  session 0x80ffffffffffffff
dataLength      4
numChildren     5
`);
  expect(formatStat({ ...STAT, ephemeralOwner: 0n })[8]).toBe("ephemeralOwner  none\n");
});

test("JSON output has zxids and session IDs as hex strings", () => {
  expect(statJson(STAT)).toMatchObject({
    czxid: "0x100000002",
    ephemeralOwner: "0x80ffffffffffffff",
    ctime: 1_700_000_000_000,
  });
  expect(dataJson(utf8("é"))).toEqual({ data: "w6k=", text: "é" });
  expect(dataJson(Uint8Array.of(0))).toEqual({ data: "AA==" });
  expect(OPEN_ACL.map(formatAcl)).toEqual(["world:anyone:cdrwa"]);
});

test("a long listing marks ephemeral and deleted znodes", () => {
  expect(formatListingEntry("n", STAT)).toBe(
    "        4        5  2023-11-14 22:13:21  n  (ephemeral)\n",
  );
  expect(formatListingEntry("n", undefined)).toBe("        -        -                       n\n");
});

test('formats an invalid time as "never"', () => {
  expect(formatZnodeTime(Number.MAX_SAFE_INTEGER).trim()).toBe("never");
});

describe("parseAcl", () => {
  const BOB_DIGEST = "bob:fyVmFCwVbTJYrznoSu1koqYEYF0=";
  test.each([
    ["world:anyone:r", ["world anyone 1"]],
    ["auth::cdrwa", ["auth  31"]],
    ["ip:10.0.0.0/8:rw, ip:::1:r", ["ip 10.0.0.0/8 3", "ip ::1 1"]],
    [`digest:${BOB_DIGEST}:r`, [`digest ${BOB_DIGEST} 1`]],
    ["digest:bob:secret:r", [`digest ${digestId("bob:secret")} 1`]],
  ])("round-trips %j", (text, entries) => {
    const parsed = parseAcl(text);
    expect(parsed.map(({ id, perms }) => `${id.scheme} ${id.id} ${perms}`)).toEqual(entries);
    expect(parseAcl(parsed.map(formatAcl).join(","))).toEqual(parsed);
  });

  test("keeps the commas of an x509 subject", () => {
    const ids = parseAcl("x509:CN=a,O=b:cr,world:anyone:r").map(({ id }) => id.id);
    expect(ids).toEqual(["CN=a,O=b", "anyone"]);
  });

  test.each(["", "world", "world:anyone", "world:anyone:", "world:anyone:x", ":a:r", "a:b:r,"])(
    "rejects %j",
    (text) => {
      expect(() => parseAcl(text)).toThrow(/invalid ACL entry .*; expected scheme:id:cdrwa/);
    },
  );
});

describe("subtrees", () => {
  async function fixtureWith(...paths: readonly string[]): Promise<ClientFixture> {
    const fixture = new ClientFixture();
    await fixture.start(...ADDRESSES);
    for (const path of paths) fixture.server.change(path, utf8(""));
    return fixture;
  }

  test("lists parents first and deletes children first", async () => {
    const fixture = await fixtureWith("/a", "/a/b", "/a/b/c", "/a/d", "/ab");
    const client = fixture.client();
    expect(await fixture.until(listSubtree(client, "/a"))).toEqual([
      "/a",
      "/a/b",
      "/a/d",
      "/a/b/c",
    ]);
    expect(await fixture.until(deleteAll(client, "/a"))).toBe(4);
    expect(fixture.server.children("/")).toEqual(["ab"]);
  });

  test("deletes more znodes than fit in one request window", async () => {
    const below = Array.from({ length: 210 }, (_, index) => `/a/${index}`);
    const fixture = await fixtureWith("/a", ...below, ...below.map((path) => `${path}/x`));
    expect(await fixture.until(deleteAll(fixture.client(), "/a"))).toBe(421);
    expect(fixture.server.children("/")).toEqual([]);
  });

  test("retries a bounded number of times if children are created concurrently", async () => {
    const fixture = await fixtureWith("/a", "/a/b");
    let lateCount = 2;
    fixture.server.losesRequest = ({ op, path }) => {
      if (op === "delete" && path === "/a" && lateCount-- > 0)
        fixture.server.change("/a/late", utf8(""));
      return false;
    };
    expect(await fixture.until(deleteAll(fixture.client(), "/a"))).toBe(4);
    fixture.server.change("/a", utf8(""));
    lateCount = 1000;
    fixture.server.losesRequest = ({ op, path }) => {
      if (op === "delete" && path === "/a") fixture.server.change(`/a/${lateCount--}`, utf8(""));
      return false;
    };
    await expect(fixture.until(deleteAll(fixture.client(), "/a"))).rejects.toMatchObject({
      code: "NOTEMPTY",
    });
  });

  async function draw(fixture: ClientFixture, path: string, depth?: number): Promise<string> {
    const lines: string[] = [];
    const collect = async (): Promise<void> => {
      for await (const line of drawTree({ client: fixture.client(), path, depth }))
        lines.push(line);
    };
    await fixture.until(collect());
    return lines.join("");
  }

  test("draws a sorted tree", async () => {
    const fixture = await fixtureWith("/b", "/a", "/a/y", "/a/x", "/a/x/1", "/c", "/c/d");
    expect(await draw(fixture, "/")).toBe(`/
├─ a
│  ├─ x
│  │  └─ 1
│  └─ y
├─ b
└─ c
   └─ d

8 nodes
`);
    expect(await draw(fixture, "/b")).toBe("/b\n\n1 node\n");
  });

  test("shows the child count at the depth limit", async () => {
    const fixture = await fixtureWith("/a", "/a/x", "/a/y", "/a/x/1");
    expect(await draw(fixture, "/", 1)).toBe("/\n└─ a\n   └─ … 2 more below\n\n2 nodes\n");
  });

  test("draws siblings that span several request windows", async () => {
    const fixture = await fixtureWith(
      ...Array.from({ length: 150 }, (_, index) => `/${index + 1000}`),
    );
    const lines = (await draw(fixture, "/")).split("\n");
    expect(lines[1]).toBe("├─ 1000");
    expect(lines[149]).toBe("├─ 1148");
    expect(lines[150]).toBe("└─ 1149");
  });

  test("rejects a missing path with NONODE", async () => {
    const fixture = await fixtureWith();
    await expect(draw(fixture, "/none")).rejects.toMatchObject({ code: "NONODE" });
  });
});
