/** Golden encodings of every client protocol record, assembled by hand from zookeeper.jute. */

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../../cluster/base/assert.ts";
import { EMPTY_BYTES, fromHex, toHex, utf8 } from "../../../../cluster/base/bytes.ts";
import { type Codec, decode, encode, record } from "../../../../cluster/wire/codec.ts";
import { CodecError } from "../../../../cluster/wire/codec-error.ts";
import {
  OPERATIONS,
  type OperationName,
  type RequestOf,
  type ResponseOf,
} from "../../../../cluster/zookeeper/client/operations.ts";
import { type Acl, PERMS } from "../../../../cluster/zookeeper/protocol/acl.ts";
import {
  bool,
  buffer,
  int,
  long,
  long64,
  nonNullUstring,
  nullableUstring,
  ustring,
  vector,
} from "../../../../cluster/zookeeper/protocol/jute.ts";
import {
  multiRequest,
  multiResponse,
} from "../../../../cluster/zookeeper/protocol/multi-records.ts";
import {
  connectRequest,
  connectResponse,
  EVENT_TYPES,
  errorResponse,
  eventTypeOf,
  OPCODES,
  replyHeader,
  requestHeader,
  type Stat,
  watcherEvent,
} from "../../../../cluster/zookeeper/protocol/records.ts";
import { unicodeString } from "../../../harness/unicode-string.ts";
import { opName } from "./op-name.ts";

const PATH = "00000002 2f61"; // "/a"
const DATA = "00000003 010203";
const NULL = "ffffffff";
const ZERO = "00000000";
const ANY = "ffffffff";
const acl: readonly Acl[] = [{ perms: PERMS.ALL, id: { scheme: "digest", id: "u:h" } }];
const ACL = "00000001 0000001f 00000006 646967657374 00000003 753a68";
const data = Uint8Array.of(1, 2, 3);

const STAT = [
  "0000000100000002", // czxid
  "0000000100000003", // mzxid
  "0000018bcfe56800", // ctime
  "0000018bcfe56801", // mtime
  "00000004", // version
  "00000005", // cversion
  "00000006", // aversion
  "0100000000000007", // ephemeralOwner
  "00000008", // dataLength
  "00000009", // numChildren
  "000000010000000a", // pzxid
].join("");
const stat: Stat = {
  czxid: 0x1_0000_0002,
  mzxid: 0x1_0000_0003,
  ctime: 1_700_000_000_000,
  mtime: 1_700_000_000_001,
  version: 4,
  cversion: 5,
  aversion: 6,
  ephemeralOwner: 0x0100000000000007n,
  dataLength: 8,
  numChildren: 9,
  pzxid: 0x1_0000_000a,
};

function check(codec: Codec<unknown>, value: unknown, parts: readonly string[]): void {
  const hex = parts.join("").replaceAll(" ", "");
  expect(toHex(encode(codec, value))).toBe(hex);
  expect(decode(codec, fromHex(hex) ?? EMPTY_BYTES)).toEqual(value);
}

test("headers", () => {
  check(requestHeader, { xid: 1, type: OPCODES.create }, ["00000001", "00000001"]);
  check(requestHeader, { xid: -2, type: OPCODES.ping }, ["fffffffe", "0000000b"]);
  check(replyHeader, { xid: 7, zxid: 0x2_0000_0001, err: -101 }, [
    "00000007",
    "0000000200000001",
    "ffffff9b",
  ]);
  check(errorResponse, { err: -103 }, ["ffffff99"]);
  check(watcherEvent, { type: 3, state: 3, path: "/a" }, ["00000003", "00000003", PATH]);
});

describe("connect records", () => {
  const passwd = Uint8Array.from({ length: 16 }, (_, index) => index);
  const PASSWD = "00000010 000102030405060708090a0b0c0d0e0f";
  const request = {
    protocolVersion: 0,
    lastZxidSeen: 0x1_0000_0002,
    timeOut: 30_000,
    sessionId: 0x0100000000000007n,
    passwd,
  };
  const response = { protocolVersion: 0, timeOut: 4000, sessionId: -2n, passwd };

  test.each([
    [undefined, ""],
    [false, "00"],
    [true, "01"],
  ])("with readOnly %s", (readOnly, last) => {
    check(connectRequest, { ...request, readOnly }, [
      "00000000",
      "0000000100000002",
      "00007530",
      "0100000000000007",
      PASSWD,
      last,
    ]);
    check(connectResponse, { ...response, readOnly }, [
      "00000000",
      "00000fa0",
      "fffffffffffffffe",
      PASSWD,
      last,
    ]);
  });
});

type Golden<N extends OperationName> = readonly [
  name: N,
  request: RequestOf<N>,
  requestParts: readonly string[],
  response: ResponseOf<N>,
  responseParts: readonly string[],
];

function golden<N extends OperationName>(...of: Golden<N>): Golden<N> {
  return of;
}

const create = { path: "/a", data, acl, flags: 3 };
const CREATE = [PATH, DATA, ACL, "00000003"];
const pathWatch = { path: "/a", watch: true };
const PATH_WATCH = [PATH, "01"];
const CHILDREN = "00000002 00000001 62 00000001 63";
const children = ["b", "c"];
const paths = {
  relativeZxid: 0x1_0000_0002,
  dataWatches: ["/a"],
  existWatches: [],
  childWatches: ["/a", "/"],
};
const PATHS = ["0000000100000002", "00000001", PATH, ZERO, "00000002", PATH, "00000001 2f"];
const opHeader = (type: string, err = "ffffffff"): string => `${type} 00 ${err}`;
const END = "ffffffff 01 ffffffff";

const GOLDENS = [
  golden("create", create, CREATE, { path: "/a" }, [PATH]),
  golden(
    "create",
    { ...create, data: undefined, acl: [] },
    [PATH, NULL, ZERO, "00000003"],
    { path: "" },
    [ZERO],
  ),
  golden("create2", create, CREATE, { path: "/a", stat }, [PATH, STAT]),
  golden("createContainer", create, CREATE, { path: "/a", stat }, [PATH, STAT]),
  golden(
    "createTTL",
    { ...create, ttl: 1000 },
    [...CREATE, "00000000000003e8"],
    { path: "/a", stat },
    [PATH, STAT],
  ),
  golden("delete", { path: "/a", version: -1 }, [PATH, ANY], {}, []),
  golden("exists", pathWatch, PATH_WATCH, { stat }, [STAT]),
  golden("getData", pathWatch, PATH_WATCH, { data, stat }, [DATA, STAT]),
  golden("getData", { path: "/a", watch: false }, [PATH, "00"], { data: undefined, stat }, [
    NULL,
    STAT,
  ]),
  golden("setData", { path: "/a", data, version: 4 }, [PATH, DATA, "00000004"], { stat }, [STAT]),
  golden("getACL", { path: "/a" }, [PATH], { acl, stat }, [ACL, STAT]),
  golden("setACL", { path: "/a", acl, version: 6 }, [PATH, ACL, "00000006"], { stat }, [STAT]),
  golden("getChildren", pathWatch, PATH_WATCH, { children }, [CHILDREN]),
  golden("getChildren2", pathWatch, PATH_WATCH, { children, stat }, [CHILDREN, STAT]),
  golden("getAllChildrenNumber", { path: "/a" }, [PATH], { totalNumber: 5 }, ["00000005"]),
  golden("getEphemerals", { prefixPath: "/a" }, [PATH], { ephemerals: ["/a"] }, ["00000001", PATH]),
  golden("sync", { path: "/a" }, [PATH], { path: "/a" }, [PATH]),
  golden("check", { path: "/a", version: 1 }, [PATH, "00000001"], { stat }, [STAT]),
  golden(
    "reconfig",
    { joiningServers: undefined, leavingServers: "3", newMembers: "", curConfigId: -1 },
    [NULL, "00000001 33", ZERO, "ffffffffffffffff"],
    { data, stat },
    [DATA, STAT],
  ),
  golden("addWatch", { path: "/a", mode: 1 }, [PATH, "00000001"], { err: 0 }, [ZERO]),
  golden("checkWatches", { path: "/a", type: 1 }, [PATH, "00000001"], {}, []),
  golden("removeWatches", { path: "/a", type: 3 }, [PATH, "00000003"], {}, []),
  golden("setWatches", paths, PATHS, {}, []),
  golden(
    "setWatches2",
    { ...paths, persistentWatches: [], persistentRecursiveWatches: ["/a"] },
    [...PATHS, ZERO, "00000001", PATH],
    {},
    [],
  ),
  golden("whoAmI", {}, [], { clientInfo: [{ authScheme: "ip", user: "::1" }] }, [
    "00000001",
    "00000002 6970",
    "00000003 3a3a31",
  ]),
  golden(
    "auth",
    { type: 0, scheme: "digest", auth: utf8("u:p") },
    [ZERO, "00000006 646967657374", "00000003 753a70"],
    {},
    [],
  ),
  golden("sasl", { token: data }, [DATA], { token: undefined }, [NULL]),
  golden("ping", {}, [], {}, []),
  golden("closeSession", {}, [], {}, []),
  golden(
    "multi",
    [
      { type: "create", ...create },
      { type: "create2", ...create },
      { type: "createContainer", ...create },
      { type: "createTTL", ...create, ttl: 1 },
      { type: "delete", path: "/a", version: 2 },
      { type: "setData", path: "/a", data, version: -1 },
      { type: "check", path: "/a", version: 0 },
    ],
    [
      [opHeader("00000001"), ...CREATE],
      [opHeader("0000000f"), ...CREATE],
      [opHeader("00000013"), ...CREATE],
      [opHeader("00000015"), ...CREATE, "0000000000000001"],
      [opHeader("00000002"), PATH, "00000002"],
      [opHeader("00000005"), PATH, DATA, ANY],
      [opHeader("0000000d"), PATH, ZERO],
      END,
    ].flat(),
    [
      { type: "create", path: "/a" },
      { type: "create2", path: "/a", stat },
      { type: "delete" },
      { type: "setData", stat },
      { type: "check" },
    ],
    [
      [opHeader("00000001", ZERO), PATH],
      [opHeader("0000000f", ZERO), PATH, STAT],
      [opHeader("00000002", ZERO)],
      [opHeader("00000005", ZERO), STAT],
      [opHeader("0000000d", ZERO)],
      END,
    ].flat(),
  ),
  golden(
    "multi",
    [],
    [END],
    [
      { type: "error", err: -101 },
      { type: "error", err: -2 },
    ],
    [
      opHeader("ffffffff", "ffffff9b"),
      "ffffff9b",
      opHeader("ffffffff", "fffffffe"),
      "fffffffe",
      END,
    ],
  ),
  golden(
    "multiRead",
    [
      { type: "getData", path: "/a", watch: false },
      { type: "getChildren", path: "/a", watch: false },
    ],
    [opHeader("00000004"), PATH, "00", opHeader("00000008"), PATH, "00", END],
    [
      { type: "getData", data, stat },
      { type: "getChildren", children },
      { type: "error", err: -101 },
    ],
    [
      [opHeader("00000004", ZERO), DATA, STAT],
      [opHeader("00000008", ZERO), CHILDREN],
      [opHeader("ffffffff", "ffffff9b"), "ffffff9b"],
      END,
    ].flat(),
  ),
] as const;

describe("operations", () => {
  test.each(GOLDENS)("%s", (name, request, requestParts, response, responseParts) => {
    const { code, ...codecs } = OPERATIONS[name];
    expect(code).toBe(OPCODES[name]);
    check(codecs.request as Codec<unknown>, request, requestParts);
    check(codecs.response as Codec<unknown>, response, responseParts);
  });

  test("all have a golden encoding", () => {
    const covered = new Set<string>(GOLDENS.map(([name]) => name));
    expect(Object.keys(OPERATIONS).filter((name) => !covered.has(name))).toEqual([]);
  });
});

test("every opcode that a client can send has codecs", () => {
  const without = Object.keys(OPCODES).filter((name) => !(name in OPERATIONS));
  expect(without).toEqual(["notification", "deleteContainer", "createSession", "error"]);
});

test("opName names every opcode and nothing else", () => {
  for (const [name, code] of Object.entries(OPCODES)) expect(opName(code)).toBe(name);
  expect(opName(10)).toBeUndefined();
  expect(opName(999)).toBeUndefined();
});

test("eventTypeOf names every event type and nothing else", () => {
  for (const [name, type] of Object.entries(EVENT_TYPES)) expect(eventTypeOf(type)).toBe(name);
  expect(eventTypeOf(0)).toBeUndefined();
  expect(eventTypeOf(8)).toBeUndefined();
});

describe("Jute", () => {
  function bytesOf(hex: string): Uint8Array {
    return fromHex(hex.replaceAll(" ", "")) ?? EMPTY_BYTES;
  }

  describe("encodings", () => {
    const max = Number.MAX_SAFE_INTEGER;
    const cases: [string, Codec<unknown>, unknown, string][] = [
      ["int", int, 0x01020304, "01020304"],
      ["int", int, -1, "ffffffff"],
      ["int", int, -(2 ** 31), "80000000"],
      ["long", long, 0x1_0000_0002, "0000000100000002"],
      ["long", long, 0x8000_0000, "0000000080000000"],
      ["long", long, -1, "ffffffffffffffff"],
      ["long", long, -(2 ** 32) - 2, "fffffffefffffffe"],
      ["long", long, max, "001fffffffffffff"],
      ["long", long, -max, "ffe0000000000001"],
      ["long64", long64, -2n, "fffffffffffffffe"],
      ["long64", long64, 0x0102030405060708n, "0102030405060708"],
      ["bool", bool, true, "01"],
      ["bool", bool, false, "00"],
      ["buffer", buffer, utf8("ab"), "00000002 6162"],
      ["buffer", buffer, EMPTY_BYTES, "00000000"],
      ["buffer, null", buffer, undefined, "ffffffff"],
      ["ustring", ustring, "/é", "00000003 2fc3a9"],
      ["ustring, empty", ustring, "", "00000000"],
      ["nullable, null", nullableUstring, undefined, "ffffffff"],
      ["nullable, empty", nullableUstring, "", "00000000"],
      ["nullable", nullableUstring, "x", "00000001 78"],
      ["non-null, empty", nonNullUstring, "", "00000000"],
      ["present", nonNullUstring, "x", "00000001 78"],
      ["vector", vector(int), [1, 2], "00000002 00000001 00000002"],
      ["vector, empty", vector(ustring), [], "00000000"],
    ];
    test.each(cases)("%s %s %s", (_type, codec, value, hex) => {
      expect(toHex(encode(codec, value))).toBe(hex.replaceAll(" ", ""));
      expect(decode(codec, bytesOf(hex))).toEqual(value);
    });

    test("every safe integer round-trips", async () => {
      await fc.assert(fc.property(fc.maxSafeInteger(), (n) => decode(long, encode(long, n)) === n));
    });

    test("every string round-trips", async () => {
      const text = unicodeString(60);
      await fc.assert(
        fc.property(text, (value) => decode(ustring, encode(ustring, value)) === value),
      );
    });

    test("encoding an unsafe integer fails an assertion", () => {
      expect(() => encode(long, 2 ** 53)).toThrow(AssertionError);
      expect(() => encode(long, 0.5)).toThrow(AssertionError);
    });
  });

  describe("lenient decoding", () => {
    const cases: [string, Codec<unknown>, string, unknown][] = [
      ["a long above the safe integers", long, "0020000000000000", Number.MAX_SAFE_INTEGER],
      ["the maximum long", long, "7fffffffffffffff", Number.MAX_SAFE_INTEGER],
      ["the minimum long", long, "8000000000000000", Number.MIN_SAFE_INTEGER],
      ["a boolean other than 0 or 1", bool, "7f", true],
      ["a null string", ustring, "ffffffff", ""],
      ["invalid UTF-8", ustring, "00000003 61ff62", "a\ufffdb"],
      [
        "a long string of invalid UTF-8",
        ustring,
        `0000001e ${"ff".repeat(30)}`,
        "\ufffd".repeat(30),
      ],
      ["a byte order mark", ustring, "00000004 efbbbf61", "\ufeffa"],
      ["a null vector", vector(int), "ffffffff", []],
    ];
    test.each(cases)("%s is read as ZooKeeper reads it", (_what, codec, hex, value) => {
      expect(decode(codec, bytesOf(hex))).toEqual(value);
    });
  });

  describe("malformed input", () => {
    const cases: [string, Codec<unknown>, string, string, string, number][] = [
      ["a size below -1", buffer, "fffffffe", "OUT_OF_RANGE", "", 0],
      ["a null where it is not allowed", nonNullUstring, "ffffffff", "OUT_OF_RANGE", "", 0],
      ["a null list", vector(int, { nonNull: true }), "ffffffff", "OUT_OF_RANGE", "", 0],
      ["a string longer than the input", ustring, "00000002 61", "TRUNCATED", "", 4],
      ["the maximum size", ustring, "7fffffff 61", "TRUNCATED", "", 4],
      ["a count beyond the input", vector(int), "00000003 0000000100000002", "TRUNCATED", "", 0],
      ["the maximum count", vector(record({})), "7fffffff", "TOO_LARGE", "", 0],
      ["a count above the limit", vector(bool, { max: 1 }), "00000002 0101", "TOO_LARGE", "", 0],
      ["a bad element", vector(buffer), "00000002 00000000 fffffffe", "OUT_OF_RANGE", "[1]", 8],
    ];
    test.each(cases)("%s", (_what, codec, hex, code, path, offset) => {
      const attempt = (): unknown => decode(codec, bytesOf(hex));
      expect(attempt).toThrow(CodecError);
      expect(attempt).toThrow(expect.objectContaining({ code, path, offset }));
    });
  });
});

describe("malformed multi requests", () => {
  const cases: [string, string, string, string][] = [
    ["no terminator", "", "TRUNCATED", "[0].type"],
    ["an operation without a body", `00000002 00 ffffffff`, "TRUNCATED", "[0].delete.path"],
    ["an unknown operation", `00000063 00 ffffffff ${END}`, "UNKNOWN_TYPE", "[0]"],
    ["an error among the requests", `ffffffff 00 ffffffff ${END}`, "UNKNOWN_TYPE", "[0]"],
    ["trailing bytes", `${END} 00`, "TRAILING", ""],
    [
      "a truncated second operation",
      "00000002 00 ffffffff 00000001 2f ffffffff 0000000d 00",
      "TRUNCATED",
      "[1].err",
    ],
  ];
  test.each(cases)("%s", (_what, hex, code, path) => {
    const bytes = fromHex(hex.replaceAll(" ", "")) ?? EMPTY_BYTES;
    const attempt = (): unknown => decode(multiRequest, bytes);
    expect(attempt).toThrow(CodecError);
    expect(attempt).toThrow(expect.objectContaining({ code, path }));
  });
});

test("a multi of 5,000 operations round-trips", () => {
  const parts = Array.from({ length: 5000 }, (_, version) => ({
    type: "check" as const,
    path: "/a",
    version,
  }));
  expect(decode(multiRequest, encode(multiRequest, parts))).toEqual(parts);
});

test("an error result takes its code from the body, not the header", () => {
  const bytes = fromHex(`ffffffff00ffffff99ffffff9b${END.replaceAll(" ", "")}`) ?? EMPTY_BYTES;
  expect(decode(multiResponse, bytes)).toEqual([{ type: "error", err: -101 }]);
});
