/**
 * `kelp crush serve-vectors`: evaluates test vectors, one JSON object per line.
 *
 *   {"kind":"map","mapText":T,"rule":R,"numrep":N,"weights":[[osd,w],...],"minX":A,"maxX":B}
 *     -> {"mappings":[[...],...]}
 *   {"kind":"compile","mapText":T}      -> {"binB64":"..."}
 *   {"kind":"decompile","binB64":"..."} -> {"text":"..."}
 *   {"kind":"osdmap","mapText":T,"osdmap":{...},"objects":[[pool,name],...]}
 *     -> {"pgs":{"<pool>":[[raw,rawPrimary,up,upPrimary,acting,actingPrimary],...]},
 *         "objects":[[pool,name,seed,acting],...]}
 *   {"kind":"hash","rows":[[args...],...],"strings":["hex",...]}
 *     -> {"rows":[u32,...],"strings":[[rjenkins,linux],...]}
 *
 * An invalid request gets {"error":"..."}.
 */

import { type OsdId, osdId, type PoolId, poolId } from "../../../cluster/base/ids.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { type PgTable, pgTable } from "../../../cluster/map/pg-table.ts";
import {
  CrushMapper,
  type OsdOrNone,
  Placement,
  type PlacementMap,
} from "../../../cluster/map/placement.ts";
import { objectToPg, type PlacementPool } from "../../../cluster/map/pool.ts";
import { decodeBinary, encodeBinary } from "../../../crush/format/binary.ts";
import { compileText } from "../../../crush/format/text.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import { CrushError } from "../../../crush/map/error.ts";
import { type CrushMap, chooseArgsFor, NONE, RULE_TYPE } from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { type CompiledMap, compile } from "../../../crush/mapper/compiled.ts";
import {
  hash1,
  hash2,
  hash3,
  hash4,
  hash5,
  linuxString,
  rjenkinsString,
} from "../../../crush/mapper/hash.ts";
import { deviceWeights } from "./test-report.ts";

export interface OsdmapRequest {
  readonly mapText: string;
  readonly osdmap: OsdmapJson;
  readonly objects: readonly (readonly [pool: number, name: string])[];
}

export interface OsdmapJson {
  readonly osds: readonly { exists: boolean; up: boolean; weight: number }[];
  readonly pools: readonly PoolJson[];
  readonly pgTemp: readonly Entry<number[]>[];
  readonly primaryTemp: readonly Entry<number>[];
  /** Indexed by OSD ID; empty if no affinity was ever set. */
  readonly primaryAffinity: readonly number[];
  readonly pgUpmap: readonly Entry<number[]>[];
  readonly pgUpmapItems: readonly Entry<[from: number, to: number][]>[];
}

interface PoolJson {
  readonly id: number;
  readonly type: number;
  readonly size: number;
  readonly rule: number;
  readonly objectHash: number;
  readonly pgNum: number;
  readonly pgpNum: number;
  readonly flags: number;
}

type Entry<T> = readonly [pool: number, seed: number, value: T];

/** The OSDs and the primary of the raw, up and acting sets, in that order. */
type PgRow = (readonly number[] | number)[];

export interface OsdmapResponse {
  readonly pgs: Readonly<Record<string, PgRow[]>>;
  readonly objects: (readonly [
    pool: number,
    name: string,
    seed: number,
    acting: readonly number[],
  ])[];
}

/** Maps every PG and the requested objects of an OSDMap given as JSON. */
export function evaluateOsdmap({ mapText, osdmap, objects }: OsdmapRequest): OsdmapResponse {
  const placement = new Placement(toPlacementMap(mapText, osdmap));
  const { pools } = placement.map;
  return {
    pgs: Object.fromEntries([...pools].map(([id, pool]) => [id, mapPool(placement, pool)])),
    objects: objects.map(([poolNumber, name]) => {
      const pool = pools.get(toPoolId(poolNumber));
      if (pool === undefined) throw new TypeError(`object "${name}" refers to an unknown pool`);
      const pg = objectToPg(pool, name);
      return [poolNumber, name, pg.seed, placement.pgToActing(pg).osds];
    }),
  };
}

/** Ceph's pg_pool_t::FLAG_HASHPSPOOL. */
const HASHPSPOOL = 1;

export function toPlacementMap(mapText: string, json: OsdmapJson): PlacementMap {
  const pools = json.pools.map(toPool);
  return {
    crush: new CrushMapper(compileText(mapText)),
    osds: json.osds.map((osd, id) => ({
      ...osd,
      primaryAffinity: json.primaryAffinity[id] ?? WEIGHT_ONE,
    })),
    pools: new Map(pools.map((pool) => [pool.id, pool])),
    pgUpmap: toPgTable(json.pgUpmap, (osds) => osds.map(toOsdId)),
    pgUpmapItems: toPgTable(json.pgUpmapItems, (pairs) =>
      pairs.map(([from, to]) => ({ from: toOsdId(from), to: toOsdId(to) })),
    ),
    pgTemp: toPgTable(json.pgTemp, (osds) =>
      osds.map((osd): OsdOrNone => (osd === NONE ? NONE : toOsdId(osd))),
    ),
    primaryTemp: toPgTable(json.primaryTemp, toOsdId),
  };
}

/** Maximum PGs per pool, which bounds the size of the response. */
const MAX_PGS = 2 ** 20;
/** Ceph stores the pool size in one byte. */
const MAX_POOL_SIZE = 255;

function toPool({ id, type, flags, ...pool }: PoolJson): PlacementPool {
  requireInRange(pool.pgNum, "pgNum", MAX_PGS);
  requireInRange(pool.pgpNum, "pgpNum", MAX_PGS);
  requireInRange(pool.size, "size", MAX_POOL_SIZE);
  return {
    ...pool,
    id: toPoolId(id),
    type: type === RULE_TYPE.erasure ? "erasure" : "replicated",
    hashpspool: (flags & HASHPSPOOL) !== 0,
  };
}

function toPgTable<From, To>(
  entries: readonly Entry<From>[],
  to: (value: From) => To,
): PgTable<To> {
  return pgTable(
    entries.map(([pool, seed, value]): readonly [PgId, To] => [
      { pool: toPoolId(pool), seed },
      to(value),
    ]),
  );
}

function mapPool(placement: Placement, { id: pool, pgNum }: PlacementPool): PgRow[] {
  return Array.from({ length: pgNum }, (_, seed) => {
    const pg = { pool, seed };
    const stages = [placement.pgToRaw(pg), placement.pgToUp(pg), placement.pgToActing(pg)];
    return stages.flatMap(({ osds, primary }) => [osds, primary ?? -1]);
  });
}

/**
 * IDs come from the request, so an invalid one raises TypeError instead of failing an assertion.
 */
function toOsdId(id: number): OsdId {
  return osdId(requireId(id));
}

function toPoolId(id: number): PoolId {
  return poolId(requireId(id));
}

function requireId(id: number): number {
  if (Number.isSafeInteger(id) && id >= 0) return id;
  throw new TypeError(`ID must be a non-negative integer, not ${id}`);
}

function requireInRange(value: number, name: string, max: number): void {
  if (Number.isInteger(value) && value >= 1 && value <= max) return;
  throw new TypeError(`${name} must be an integer from 1 to ${max}, not ${value}`);
}

interface MapRequest {
  readonly mapText: string;
  readonly rule: number;
  readonly numrep: number;
  readonly weights: readonly (readonly [device: number, weight: number])[];
  readonly minX: number;
  readonly maxX: number;
}

interface HashRequest {
  readonly rows: readonly (readonly number[])[];
  readonly strings: readonly string[];
}

type Handler = (request: never) => object;

export class VectorServer {
  /** Caches the last compiled map; consecutive requests usually share it. */
  #lastCompiled: { text: string; map: CrushMap; compiled: CompiledMap } | undefined;

  readonly #handlers: Readonly<Record<string, Handler>> = {
    map: (request: MapRequest) => this.#map(request),
    compile: ({ mapText }: { mapText: string }) => ({
      binB64: Buffer.from(encodeBinary(compileText(mapText))).toString("base64"),
    }),
    decompile: ({ binB64 }: { binB64: string }) => ({
      text: printText(decodeBinary(Buffer.from(binB64, "base64"))),
    }),
    osdmap: evaluateOsdmap,
    hash: computeHashes,
  };

  handle(line: string): string {
    return JSON.stringify(this.#dispatch(line));
  }

  #dispatch(line: string): object {
    try {
      const request = JSON.parse(line);
      const kind = String(request.kind);
      const handler = Object.hasOwn(this.#handlers, kind) ? this.#handlers[kind] : undefined;
      return handler?.(request as never) ?? { error: `unknown request kind "${kind}"` };
    } catch (error) {
      // Requests are not validated up front, so a malformed one surfaces as one of these errors.
      const types = [CrushError, SyntaxError, TypeError, RangeError];
      if (!types.some((type) => error instanceof type)) throw error;
      return { error: (error as Error).message };
    }
  }

  #map({ mapText, rule, numrep, weights, minX, maxX }: MapRequest): object {
    requireAtMost(MAX_NUMREP, numrep, "numrep");
    requireAtMost(MAX_INPUTS, maxX - minX + 1, "the number of inputs");
    if (this.#lastCompiled?.text !== mapText) {
      const map = compileText(mapText);
      this.#lastCompiled = { text: mapText, map, compiled: compile(map, chooseArgsFor(map, 0)) };
    }
    const { map, compiled } = this.#lastCompiled;
    const devices = deviceWeights(map, weights);
    const mappings: number[][] = [];
    for (let x = minX; x <= maxX; x += 1) mappings.push(compiled.doRule(rule, x, numrep, devices));
    return { mappings };
  }
}

/** Maximum inputs per request, which bounds the size of the response. */
const MAX_INPUTS = 2 ** 20;
const MAX_NUMREP = 2 ** 10;

function requireAtMost(max: number, count: number, what: string): void {
  if (count <= max) return;
  throw new RangeError(`${what} must be at most ${max}, not ${count}`);
}

function computeHashes({ rows, strings }: HashRequest): object {
  return {
    rows: rows.map(hashRow),
    strings: strings.map((hex) => {
      const bytes = Buffer.from(hex, "hex");
      return [rjenkinsString(bytes), linuxString(bytes)];
    }),
  };
}

function hashRow(row: readonly number[]): number {
  const [a = 0, b = 0, c = 0, d = 0, e = 0] = row;
  const hash = [hash1, hash2, hash3, hash4][row.length - 1] ?? hash5;
  return hash(a, b, c, d, e);
}
