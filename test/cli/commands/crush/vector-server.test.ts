import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import {
  evaluateOsdmap,
  type OsdmapJson,
  type OsdmapRequest,
  toPlacementMap,
  VectorServer,
} from "../../../../cli/commands/crush/vector-server.ts";
import { poolId } from "../../../../cluster/base/ids.ts";
import { NONE } from "../../../../crush/map/types.ts";

const FOLDER = new URL("../../../golden/crush/", import.meta.url);

function golden(name: string) {
  return JSON.parse(readFileSync(new URL(`${name}.json`, FOLDER), "utf8"));
}

function handleRequest(request: unknown, server = new VectorServer()) {
  return JSON.parse(server.handle(JSON.stringify(request)));
}

describe("VectorServer", () => {
  test("handles map requests for different maps in sequence", () => {
    const server = new VectorServer();
    for (const name of ["map-0002", "map-0003", "map-0002"]) {
      const { mapText, cases } = golden(name);
      const { rule, numrep, weights, minX, maxX, mappings } = cases[0];
      const request = { kind: "map", mapText, rule, numrep, weights, minX, maxX };
      expect(handleRequest(request, server)).toEqual({ mappings });
    }
  });

  test("compiles and decompiles", () => {
    const { mapText, binSha256, decompiledSha256 } = golden("map-0007");
    const { binB64 } = handleRequest({ kind: "compile", mapText });
    const digest = (data: string | Buffer): string =>
      createHash("sha256").update(data).digest("hex");
    expect(digest(Buffer.from(binB64, "base64"))).toBe(binSha256);
    expect(digest(handleRequest({ kind: "decompile", binB64 }).text)).toBe(decompiledSha256);
  });

  test("computes hashes", () => {
    const { crush_hash32, ceph_str_hash } = golden("hash");
    const rows = crush_hash32.rows.slice(0, 200);
    const strings = ceph_str_hash.rows.slice(0, 50);
    const request = {
      kind: "hash",
      rows: rows.map(([row]: [unknown]) => row),
      strings: strings.map(([hex]: [unknown]) => hex),
    };
    expect(handleRequest(request)).toEqual({
      rows: rows.map(([, hash]: [unknown, number]) => hash),
      strings: strings.map(([, rjenkins, linux]: number[]) => [rjenkins, linux]),
    });
  });

  test.each([
    ["{", "JSON"],
    ["null", "null"],
    ['{"kind":"toString"}', 'unknown request kind "toString"'],
    ['{"kind":"compile","mapText":"x"}', 'line 1, column 1: expected "tunable"'],
    ['{"kind":"compile"}', "undefined"],
    ['{"kind":"decompile","binB64":""}', "at byte 0: "],
    ['{"kind":"map","mapText":""}', "numrep must be at most 1024, not undefined"],
    ['{"kind":"map","mapText":"","numrep":1e9}', "numrep must be at most 1024"],
    [
      '{"kind":"map","mapText":"","numrep":1,"minX":0,"maxX":1e15}',
      "the number of inputs must be at most",
    ],
    ['{"kind":"map","mapText":"","numrep":1,"minX":0,"maxX":1}', "not iterable"],
  ])("returns an error for %s", (line, part) => {
    expect(JSON.parse(new VectorServer().handle(line)).error).toContain(part);
  });
});

interface Vectors {
  readonly mapText: string;
  readonly osdmap: OsdmapJson;
  readonly pgs: Readonly<Record<string, readonly unknown[]>>;
  readonly objects: readonly (readonly [pool: number, name: string, ...rest: unknown[]])[];
}

/** Two OSDs on one host, and a pool of two PGs with one replica. */
const TEXT = `
device 0 osd.0
device 1 osd.1
type 0 osd
type 1 root
root default { alg straw2 item osd.0 item osd.1 }
rule one { id 0 type replicated min_size 1 max_size 3
  step take default step choose firstn 0 type osd step emit }
`;

const POOL = { id: 1, type: 1, size: 2, rule: 0, objectHash: 2, pgNum: 2, pgpNum: 2, flags: 1 };

const OSD = { exists: true, up: true, weight: 0x10000 };

function request(
  change: Partial<OsdmapJson>,
  objects: OsdmapRequest["objects"] = [],
): OsdmapRequest {
  const osdmap = {
    osds: [OSD, OSD],
    pools: [POOL],
    pgTemp: [],
    primaryTemp: [],
    primaryAffinity: [],
    pgUpmap: [],
    pgUpmapItems: [],
    ...change,
  };
  return { mapText: TEXT, osdmap, objects };
}

describe("OSDMap vectors", () => {
  test.each(["osdmap-0003", "osdmap-0011"])("match the recorded results of %s", (name) => {
    const { mapText, osdmap, pgs, objects }: Vectors = golden(name);
    const input = objects.map(([pool, object]): [number, string] => [pool, object]);
    expect(evaluateOsdmap({ mapText, osdmap, objects: input })).toEqual({ pgs, objects });
  });

  test("return a row for each PG and each requested object", () => {
    const pools = [POOL, { ...POOL, id: 7, pgNum: 5, pgpNum: 5 }];
    const { pgs, objects } = evaluateOsdmap(request({ pools }, [[7, "a"]]));
    expect(Object.entries(pgs).map(([id, rows]) => [id, rows.length])).toEqual([
      ["1", 2],
      ["7", 5],
    ]);
    const [[pool, name, seed = -1, acting] = []] = objects;
    expect([pool, name]).toEqual([7, "a"]);
    expect(acting).toEqual(pgs["7"]?.[seed]?.[4]);
  });

  test("report raw, up and acting separately, with -1 for no primary", () => {
    const down = { ...OSD, up: false };
    const { pgs } = evaluateOsdmap(request({ osds: [down, down], pgTemp: [[1, 0, [1]]] }));
    for (const row of pgs["1"] ?? []) {
      expect((row[0] as number[]).toSorted()).toEqual([0, 1]);
      expect(row.slice(2)).toEqual([[], -1, [], -1]);
    }
  });

  test("apply pg_temp, primary_temp, upmaps and primary affinity", () => {
    const { pgs } = evaluateOsdmap(
      request({
        pools: [{ ...POOL, size: 1, pgNum: 4, pgpNum: 4 }],
        pgUpmap: [[1, 0, [1]]],
        pgUpmapItems: [[1, 1, [[1, 0]]]],
        pgTemp: [[1, 2, [1, 0]]],
        primaryTemp: [[1, 3, 1]],
      }),
    );
    const rows = pgs["1"] ?? [];
    expect(rows[0]?.[2]).toEqual([1]);
    expect(rows[1]?.[2]).toEqual([0]);
    expect(rows[2]?.slice(4)).toEqual([[1, 0], 1]);
    expect(rows[3]?.[5]).toBe(1);
    const zeroAffinity = evaluateOsdmap(request({ primaryAffinity: [0, 0x10000] })).pgs["1"] ?? [];
    expect(zeroAffinity.map((row) => row[3])).toEqual([1, 1]);
  });

  test("support gaps in pg_temp, erasure pools and pools without hashpspool", () => {
    const pools = [{ ...POOL, type: 3, flags: 0 }];
    const map = toPlacementMap(TEXT, request({ pools, pgTemp: [[1, 0, [NONE, 1]]] }).osdmap);
    expect(map.pools.get(poolId(1))).toMatchObject({ type: "erasure", hashpspool: false });
    expect(map.pgTemp.get(poolId(1))?.get(0)).toEqual([NONE, 1]);
  });
});

describe("an invalid request returns an error and the server keeps working", () => {
  test.each<[string, OsdmapRequest, string]>([
    [
      "an object in an unknown pool",
      request({}, [[9, "a"]]),
      'object "a" refers to an unknown pool',
    ],
    ["a negative pool ID", request({ pools: [{ ...POOL, id: -1 }] }), "not -1"],
    ["a fractional pool ID", request({ pools: [{ ...POOL, id: 1.5 }] }), "not 1.5"],
    ["an upmap to a negative OSD ID", request({ pgUpmap: [[1, 0, [-2]]] }), "not -2"],
    [
      "an upmap item from a negative OSD ID",
      request({ pgUpmapItems: [[1, 0, [[-2, 1]]]] }),
      "not -2",
    ],
    ["a negative primary_temp", request({ primaryTemp: [[1, 0, -1]] }), "not -1"],
    ["too many PGs", request({ pools: [{ ...POOL, pgNum: 2 ** 40 }] }), "pgNum"],
    ["a negative PG count", request({ pools: [{ ...POOL, pgNum: -1 }] }), "pgNum"],
    ["a fractional pgpNum", request({ pools: [{ ...POOL, pgpNum: 0.5 }] }), "pgpNum"],
    ["an oversized pool", request({ pools: [{ ...POOL, size: 1e12 }] }), "size"],
    [
      "invalid map text",
      { ...request({}), mapText: "device 0 osd.0\ndevice 0 x\n" },
      "line 2, column 8",
    ],
    ["no OSD map", { mapText: TEXT, objects: [] } as never, "undefined"],
  ])("%s", (_, wrong, part) => {
    const server = new VectorServer();
    const send = (input: OsdmapRequest) =>
      JSON.parse(server.handle(JSON.stringify({ kind: "osdmap", ...input })));
    expect(send(wrong).error).toContain(part);
    expect(send(request({}))).toEqual(evaluateOsdmap(request({})));
  });
});
