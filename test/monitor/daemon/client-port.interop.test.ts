/**
 * Differential test: sends the same bytes to Apache ZooKeeper and to Kelp and compares the
 * responses, from the handshake to the close. Zxids are compared relative to the session's first
 * one, and times are ignored.
 */

import { afterAll, beforeAll, expect, test } from "vitest";
import { toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import { OPERATIONS, type OperationName } from "../../../cluster/zookeeper/client/operations.ts";
import { digestId, OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import {
  type ConnectResponse,
  connectResponse,
  OPCODES,
  replyHeader,
  type Stat,
  stat,
} from "../../../cluster/zookeeper/protocol/records.ts";
import { Ensemble, type Member } from "../../harness/cluster/ensemble.ts";
import { APACHE_REFERENCE } from "../../harness/cluster/server-kind.ts";
import { interopTool } from "../../harness/interop.ts";
import { librariesOf } from "../../harness/java-libraries.ts";
import { connectPacket, rawPacket } from "../zookeeper/server-fixture.ts";
import { RawClient } from "./raw-client.ts";
import { type SingleMonitor, startSingleMonitor } from "./single-monitor.ts";

const STAT_SIZE = 68;
const WITH_STAT: ReadonlySet<number> = new Set(
  (
    [
      "exists",
      "getData",
      "setData",
      "create2",
      "createContainer",
      "getACL",
      "setACL",
      "getChildren2",
    ] as const
  ).map((name) => OPERATIONS[name].code),
);

type Step =
  | { readonly packet: Uint8Array; readonly op: number; readonly events?: number }
  | { readonly bytes: Uint8Array };

function step<N extends OperationName>(name: N, request: unknown, events = 0, xid = 1): Step {
  const { code, request: codec } = OPERATIONS[name];
  return {
    packet: rawPacket(xid, code, encode(codec as never, request as never)),
    op: code,
    events,
  };
}
const raw = (op: number, body: Uint8Array, xid = 1): Step => ({
  packet: rawPacket(xid, op, body),
  op,
});

/**
 * Closes the session and waits for the server to disconnect. Otherwise it would expire later and
 * consume a zxid during another test.
 */
async function endSession(
  address: string,
  { sessionId, passwd }: Pick<ConnectResponse, "sessionId" | "passwd">,
): Promise<void> {
  if (sessionId === 0n) return;
  const client = new RawClient(address);
  client.send(connectPacket({ sessionId, passwd }));
  const found = decode(connectResponse, await client.packet());
  if (found.sessionId !== 0n) client.send(rawPacket(1, OPCODES.closeSession, empty));
  await client.closed();
  client.socket.destroy();
}

/** Runs the steps on one connection and describes each response as a line of text. */
async function transcript(address: string, steps: readonly Step[]): Promise<string[]> {
  const client = new RawClient(address);
  const lines: string[] = [];
  const connected = decode(connectResponse, await client.connect());
  try {
    lines.push(describeConnect(connected));
    client.send(rawPacket(0, OPCODES.ping, new Uint8Array(0)));
    const base = replyHeader.decode(new Reader(await client.packet())).zxid;
    for (const step of steps) {
      if ("bytes" in step) {
        client.socket.write(step.bytes);
        await client.closed();
        lines.push("closed");
        break;
      }
      client.send(step.packet);
      for (let count = (step.events ?? 0) + 1; count > 0; count--) {
        lines.push(describeReply(await client.packet(), step.op, base));
      }
    }
  } catch (error) {
    lines.push(String(error));
  } finally {
    client.socket.destroy();
    await endSession(address, connected);
  }
  return lines;
}

function describeConnect({
  protocolVersion,
  timeOut,
  sessionId,
  passwd,
  readOnly,
}: ConnectResponse) {
  const session = sessionId === 0n ? "no session" : "a session";
  return `${protocolVersion} ${timeOut} ${session} ${passwd?.byteLength} ${readOnly}`;
}

function describeReply(packet: Uint8Array, op: number, base: number): string {
  const input = new Reader(packet);
  const { xid, zxid, err } = replyHeader.decode(input);
  const zxidText = zxid > 0 ? `+${zxid - base}` : String(zxid);
  const body = input.raw(input.remaining);
  const hasStat = WITH_STAT.has(op) && err === 0 && xid !== -1 && body.byteLength >= STAT_SIZE;
  if (!hasStat) return `${xid} ${zxidText} ${err} ${toHex(body)}`;
  const at = body.byteLength - STAT_SIZE;
  return `${xid} ${zxidText} ${err} ${toHex(body.subarray(0, at))} ${describeStat(decode(stat, body.subarray(at)))}`;
}

function describeStat(found: Stat): string {
  const { version, cversion, aversion, ephemeralOwner, dataLength, numChildren } = found;
  const owner = ephemeralOwner === 0n ? "-" : "owned";
  return [version, cversion, aversion, owner, dataLength, numChildren].join(" ");
}

const data = utf8("x");
/** An ACL that lets the creator read the znode only after authenticating. */
const PRIVATE_ACL = [
  { perms: 29, id: { scheme: "digest", id: digestId("a:b") } },
  { perms: 14, id: { scheme: "world", id: "anyone" } },
];
const node = (path: string, flags = 0) => ({ path, data, acl: OPEN_ACL, flags });
const empty = new Uint8Array(0);
const int = (value: number): Uint8Array => {
  const bytes = new Uint8Array(4);
  new DataView(bytes.buffer).setInt32(0, value);
  return bytes;
};

const bytes = (hex: string): Uint8Array => Buffer.from(hex.replaceAll(" ", ""), "hex");
const NULL = "ffffffff";
const OPEN_ACL_HEX = "00000001 0000001f 00000005 776f726c64 00000006 616e796f6e65";

const CASES: [what: string, steps: Step[]][] = [
  [
    "writes and reads",
    [
      step("create", node("/a")),
      step("create", node("/a")),
      step("create2", node("/a/s-", 2)),
      step("getData", { path: "/a", watch: false }),
      step("setData", { path: "/a", data, version: 7 }),
      step("setData", { path: "/a", data, version: 0 }),
      step("getChildren2", { path: "/a", watch: false }),
      step("getACL", { path: "/a" }),
      step("getAllChildrenNumber", { path: "/a" }),
      step("create", node("/a/e", 1)),
      step("getEphemerals", { prefixPath: "/" }),
      step("delete", { path: "/a", version: -1 }),
      step("delete", { path: "/a/s-0000000000", version: -1 }),
      step("delete", { path: "/a/e", version: -1 }),
      step("delete", { path: "/a", version: -1 }),
      step("exists", { path: "/a", watch: false }),
    ],
  ],
  [
    "watches",
    [
      step("exists", { path: "/w", watch: true }),
      step("create", node("/w"), 1),
      step("getData", { path: "/w", watch: true }),
      step("getChildren", { path: "/w", watch: true }),
      step("setData", { path: "/w", data, version: -1 }, 1),
      step("create", node("/w/c"), 1),
      step("addWatch", { path: "/w", mode: 1 }),
      step("setData", { path: "/w/c", data, version: -1 }, 1),
      step("checkWatches", { path: "/w", type: 1 }),
      step("removeWatches", { path: "/w", type: 2 }),
      step("checkWatches", { path: "/w", type: 2 }),
      step("checkWatches", { path: "/w", type: 3 }),
      step("removeWatches", { path: "/w", type: 3 }),
      step("removeWatches", { path: "/w", type: 3 }),
      step("delete", { path: "/w/c", version: -1 }),
      step("getData", { path: "/w", watch: true }),
      step("getChildren", { path: "/w", watch: true }),
      step("delete", { path: "/w", version: -1 }, 1),
    ],
  ],
  [
    "a one-shot watch beside a persistent watch",
    [
      step("create", node("/p")),
      step("addWatch", { path: "/p", mode: 0 }),
      step("getData", { path: "/p", watch: true }),
      step("setData", { path: "/p", data, version: -1 }, 1),
      step("setData", { path: "/p", data, version: -1 }, 1),
      step("create", node("/p/c"), 1),
      step("delete", { path: "/p/c", version: -1 }, 1),
      step("delete", { path: "/p", version: -1 }, 1),
    ],
  ],
  [
    "watches on znodes that the client may not read",
    [
      step("exists", { path: "/r", watch: true }),
      step("create", { ...node("/r"), acl: PRIVATE_ACL }),
      step("addWatch", { path: "/r", mode: 1 }),
      step("create", { ...node("/r/c"), acl: PRIVATE_ACL }),
      step("exists", { path: "/r", watch: true }),
      step("getChildren", { path: "/", watch: true }),
      step("setData", { path: "/r", data, version: -1 }),
      step(
        "setWatches",
        { relativeZxid: 0, dataWatches: ["/r"], existWatches: ["/r"], childWatches: ["/r"] },
        0,
        -8,
      ),
      step("auth", { type: 0, scheme: "digest", auth: utf8("a:b") }, 0, -4),
      step("exists", { path: "/r", watch: true }),
      step("setData", { path: "/r", data, version: -1 }, 1),
      step("delete", { path: "/r/c", version: -1 }, 1),
    ],
  ],
  [
    "setWatches",
    [
      step("create", node("/s")),
      step(
        "setWatches",
        {
          relativeZxid: 0,
          dataWatches: ["/s", "/no"],
          existWatches: ["/s", "/no2"],
          childWatches: ["/s", "/no"],
        },
        5,
        -8,
      ),
      step("delete", { path: "/s", version: -1 }),
    ],
  ],
  [
    "malformed request bodies",
    // The only write is multi: in Apache ZooKeeper, other malformed writes consume no zxid.
    [3, 4, 6, 8, 9, 12, 14, 17, 18, 22, 101, 103, 104, 105, 106].map((op) =>
      raw(op, new Uint8Array([0, 0])),
    ),
  ],
  [
    "invalid watch modes and types",
    [
      step("addWatch", { path: "/a", mode: 7 }),
      step("removeWatches", { path: "/a", type: 0 }),
      step("checkWatches", { path: "/a", type: 6 }),
    ],
  ],
  [
    "credentials and SASL",
    [
      step("auth", { type: 0, scheme: "digest", auth: utf8("a:b") }, 0, -4),
      step("auth", { type: 0, scheme: "ip", auth: utf8("") }, 0, -4),
      step("sasl", { token: data }),
      step("sync", { path: "/x" }),
      raw(OPCODES.ping, empty, -2),
    ],
  ],
  [
    "an unknown scheme",
    [step("auth", { type: 0, scheme: "world", auth: data }, 0, -4), { bytes: empty }],
  ],
  [
    "null digest credentials",
    [
      raw(OPCODES.auth, Uint8Array.from([...int(0), ...int(6), ...utf8("digest"), ...int(-1)]), -4),
      { bytes: empty },
    ],
  ],
  ["a null SASL token", [{ bytes: bytes(`0000000c 00000001 ${"00000066"} ${NULL}`) }]],
  [
    "null paths",
    [
      raw(OPCODES.create, bytes(`${NULL} ${NULL} ${OPEN_ACL_HEX} 00000000`)),
      raw(OPCODES.createContainer, bytes(`${NULL} ${NULL} ${OPEN_ACL_HEX} 00000004`)),
      raw(OPCODES.delete, bytes(`${NULL} ffffffff`)),
      raw(OPCODES.exists, bytes(`${NULL} 01`)),
      raw(OPCODES.getData, bytes(`${NULL} 00`)),
      raw(OPCODES.setData, bytes(`${NULL} ${NULL} ffffffff`)),
      raw(OPCODES.getACL, bytes(NULL)),
      raw(OPCODES.setACL, bytes(`${NULL} ${OPEN_ACL_HEX} ffffffff`)),
      raw(OPCODES.getChildren, bytes(`${NULL} 00`)),
      raw(OPCODES.getChildren2, bytes(`${NULL} 00`)),
      raw(OPCODES.sync, bytes(NULL)),
      raw(OPCODES.removeWatches, bytes(`${NULL} 00000001`)),
      raw(OPCODES.getEphemerals, bytes(NULL)),
      raw(OPCODES.getAllChildrenNumber, bytes(NULL)),
      raw(OPCODES.setWatches, bytes(`${"00".repeat(8)} 00000001 ${NULL} 00000000 00000000`), -8),
      raw(OPCODES.setWatches, bytes(`${"00".repeat(8)} 00000000 ${NULL} 00000000`), -8),
      raw(OPCODES.setWatches2, bytes(`${"00".repeat(20)} 00000001 ${NULL} 00000000`), -8),
    ],
  ],
  // Sent only once: ZooKeeper fails when it encounters the stored null again.
  ["a null path of addWatch", [raw(OPCODES.addWatch, bytes(`${NULL} 00000000`))]],
  [
    "server-internal operations",
    [
      step("createContainer", node("/ct", 4)),
      step("create", node("/ct/x")),
      step("delete", { path: "/ct/x", version: -1 }),
      raw(OPCODES.createSession, empty),
      step("exists", { path: "/ct", watch: false }),
      // Otherwise the server would later reap the empty container and consume a zxid.
      step("delete", { path: "/ct", version: -1 }),
    ],
  ],
  [
    "reconfig when it is disabled",
    [
      step("reconfig", {
        joiningServers: undefined,
        leavingServers: "9",
        newMembers: undefined,
        curConfigId: -1,
      }),
      raw(OPCODES.reconfig, bytes(NULL)),
      step("exists", { path: "/", watch: false }),
    ],
  ],
  [
    "the order of identities",
    [
      ...["ann:1", "bob:2", "carl:3", "dora:4", "eve:5", "fred:6"].flatMap((credentials) => [
        step("auth", { type: 0, scheme: "digest", auth: utf8(credentials) }, 0, -4),
        step("whoAmI", {}),
      ]),
      step("create", { ...node("/mine"), acl: [{ perms: 31, id: { scheme: "auth", id: "" } }] }),
      step("getACL", { path: "/mine" }),
    ],
  ],
  ...[10, 23, 108, 999, 0, -1, -100].map((op): [string, Step[]] => [
    `the unknown operation ${op}`,
    [step("create", node(`/u${op}`)), raw(op, empty), { bytes: empty }],
  ]),
  ["closeSession", [step("closeSession", {}), { bytes: empty }]],
  ["an oversized packet", [{ bytes: int(0xfffff + 1) }]],
  ["a negative packet length", [{ bytes: int(-1) }]],
  ["a packet shorter than a header", [{ bytes: Uint8Array.from([...int(3), 1, 2, 3]) }]],
  [
    "malformed credentials",
    [{ bytes: Uint8Array.from([...int(10), ...int(-4), ...int(100), 0, 0]) }],
  ],
];

/** The number of transcript lines that a step should produce. */
function linesOf(step: Step): number {
  return "events" in step ? 1 + (step.events ?? 0) : 1;
}

/** Describes the server's response to a connect request. */
async function handshake(address: string, request: object): Promise<string> {
  const client = new RawClient(address);
  try {
    client.send(connectPacket(request));
    const connected = decode(connectResponse, await client.packet());
    await endSession(address, connected);
    return describeConnect(connected);
  } catch (error) {
    return String(error);
  } finally {
    client.socket.destroy();
  }
}

const HANDSHAKES: [what: string, request: object][] = [
  ["a normal request", {}],
  ["a client older than 3.4", { readOnly: undefined }],
  ["a client that allows read-only servers", { readOnly: true }],
  ["a short timeout", { timeOut: 1 }],
  ["a long timeout", { timeOut: 1_000_000_000 }],
  ["a negative timeout", { timeOut: -5 }],
  ["another protocol version", { protocolVersion: 7 }],
  ["an unknown session", { sessionId: 12_345n }],
  ["a negative session", { sessionId: -1n }],
  ["no password", { sessionId: 5n, passwd: new Uint8Array(0) }],
  ["a zxid from the future", { lastZxidSeen: Number.MAX_SAFE_INTEGER }],
];

async function sendCommand(address: string, command: string): Promise<string> {
  const client = new RawClient(address);
  client.socket.write(command);
  await client.closed();
  client.socket.destroy();
  return client.text;
}

interopTool(librariesOf("zookeeper"))("compared with Apache ZooKeeper 3.9", () => {
  let ensemble: Ensemble;
  let apache: Member;
  let kelp: SingleMonitor;

  beforeAll(async () => {
    const settings = { "4lw.commands.whitelist": "*" };
    [ensemble, kelp] = await Promise.all([
      Ensemble.start({ kind: APACHE_REFERENCE, size: 1, settings }),
      startSingleMonitor(),
    ]);
    apache = ensemble.member(1);
  });

  afterAll(async () => {
    await Promise.all([ensemble?.close(), kelp?.close()]);
  });

  test.each(HANDSHAKES)("handshake: %s", async (_, request) => {
    expect(await handshake(kelp.address, request)).toBe(await handshake(apache.address, request));
  });

  test.each(CASES)("%s", async (_, steps) => {
    const apacheOutput = await transcript(apache.address, steps);
    expect(apacheOutput).toHaveLength(1 + steps.reduce((sum, step) => sum + linesOf(step), 0));
    expect(await transcript(kelp.address, steps)).toEqual(apacheOutput);
  });

  test("four-letter commands print the same lines, apart from values", async () => {
    for (const command of ["srvr", "conf", "isro", "ruok", "wchs", "crst", "srst", "dirs"]) {
      const [kelpOutput, apacheOutput] = await Promise.all(
        [kelp, apache].map(async ({ address }) => {
          return (await sendCommand(address, command))
            .replaceAll(/version: .*/g, "version")
            .replaceAll(/\/[\w/.-]+|0x\w+|-?\d[\d.]*/g, "N");
        }),
      );
      expect(kelpOutput, command).toBe(apacheOutput);
    }
  });
});
