/**
 * Reads erasure-coded objects directly from the OSDs that hold their fragments (invariant G29).
 *
 * A byte range consists of pieces, one per data fragment. Each piece is requested from the OSD that
 * is expected to hold it. If that OSD is down, late or lacks the fragment, the piece is decoded from
 * the same range of k other fragments. A direct read never concludes that an object is missing or
 * damaged: it gives up, and the caller asks the primary.
 */
import { assertDefined } from "../cluster/base/assert.ts";
import type { Clock } from "../cluster/base/clock.ts";
import { ClusterError } from "../cluster/base/error.ts";
import type { OsdId, PoolId } from "../cluster/base/ids.ts";
import { Waiters } from "../cluster/base/waiters.ts";
import {
  type Fragment,
  fragmentSize,
  HEADER_ONLY,
  rebuildFragments,
} from "../cluster/erasure/fragment.ts";
import type { ErasureProfile } from "../cluster/erasure/profile.ts";
import { computeFragments } from "../cluster/erasure/reed-solomon.ts";
import type { OsdMap } from "../cluster/map/osd-map.ts";
import { placementOf } from "../cluster/map/osd-map-placement.ts";
import { formatPgId } from "../cluster/map/pg-id.ts";
import { objectToPg } from "../cluster/map/pool.ts";
import { erasureProfileOf } from "../cluster/map/pool-info.ts";
import { isSameVersion } from "../cluster/message/object-version.ts";
import type { ClientMessage } from "../cluster/message/osd-op.ts";
import { Budget, type BudgetAccount } from "../cluster/net/budget.ts";
import type { InboundMessage } from "../cluster/net/transport.ts";
import {
  type FragmentRequest,
  FragmentRequests,
  type FragmentRequestsOptions,
} from "./fragment-requests.ts";
import { PositionHints } from "./position-hints.ts";
import { type ByteRange, type ObjectRange, splitRange } from "./striping.ts";

const MAX_CACHED_PGS = 8_192;
/**
 * Limits the bytes that degraded reads fetch beyond the ranges that their callers have accounted for.
 * Each PG is a principal, so that a PG whose OSDs hang leaves memory for the others.
 */
export const DECODE_MEMORY = { resource: "decode memory", capacity: 16 << 20, share: 0.25 };

export interface ImmutableRange extends ByteRange {
  /** The size of the whole object. */
  readonly size: number;
}

export interface FragmentLocation {
  readonly osd: OsdId;
  readonly state: "stored" | "missing" | "corrupt" | "unreachable";
  readonly position: number | undefined;
}

export interface DirectQuery {
  readonly pool: PoolId;
  readonly object: string;
  readonly deadlineMs: number;
  readonly signal?: AbortSignal | undefined;
}

interface ReadContext extends DirectQuery {
  readonly profile: ErasureProfile;
  readonly positions: PositionHints;
  readonly slowOsds: OsdMap["slowOsds"];
  readonly requests: FragmentRequests;
  readonly memory: Budget;
  readonly clock: Clock;
}

export class FragmentReader {
  readonly #shared: Pick<ReadContext, "requests" | "memory" | "clock">;
  readonly #positions = new Map<string, PositionHints>();

  constructor(options: FragmentRequestsOptions) {
    const { clock } = options;
    const memory = new Budget(clock, DECODE_MEMORY);
    this.#shared = { requests: new FragmentRequests(options), memory, clock };
  }

  /** Returns undefined if the primary must be asked, or the signal aborts. Rejects with TIMEOUT. */
  async read(map: OsdMap, query: DirectQuery, range: ImmutableRange) {
    const { offset, length, size } = range;
    if (map.flags.has("pause") || length === 0 || offset + length > size) return undefined;
    const context = this.#createContext(map, query);
    return context && (await new DirectRead(context, range).run());
  }

  async locate(map: OsdMap, query: DirectQuery): Promise<FragmentLocation[]> {
    const context = this.#createContext(map, query);
    if (context === undefined) return [];
    return await Promise.all(context.positions.osds.map((osd) => locateOn(context, osd)));
  }

  #createContext(map: OsdMap, query: DirectQuery): ReadContext | undefined {
    const profile = erasureProfileOf(map, query.pool);
    const pool = placementOf(map).map.pools.get(query.pool);
    if (profile === undefined || pool === undefined) return undefined;
    const pg = objectToPg(pool, query.object);
    const name = formatPgId(pg);
    let positions = this.#positions.get(name);
    if (positions?.epoch !== map.epoch) {
      positions = new PositionHints(map, pg, positions);
      if (this.#positions.size >= MAX_CACHED_PGS) this.#positions.clear();
      this.#positions.set(name, positions);
    }
    return { profile, positions, slowOsds: map.slowOsds, ...this.#shared, ...query };
  }
}

function sendRequest(
  { positions: { pg, epoch }, object, deadlineMs, requests, clock }: ReadContext,
  osd: OsdId,
  { offset, length }: ByteRange,
  onDone: FragmentRequest["onDone"],
): FragmentRequest {
  const message = { type: "readFragment", pg, epoch, object, offset, length } as const;
  const request = { osd, message, startedAtMs: clock.nowMs(), deadlineMs, onDone };
  requests.send(request);
  return request;
}

function probeStalledOsds(context: ReadContext): void {
  for (const osd of context.positions.osds) {
    if (context.requests.needsProbe(osd)) sendRequest(context, osd, HEADER_ONLY, () => {});
  }
}

async function locateOn(context: ReadContext, osd: OsdId): Promise<FragmentLocation> {
  const { requests, clock } = context;
  // A scan of many objects waits for the full timeout only once if an OSD hangs.
  const deadlineMs = requests.isStalled(osd)
    ? clock.nowMs() + requests.hedgeDelayMs
    : context.deadlineMs;
  const message = await new Promise<ClientMessage | undefined>((resolve) => {
    sendRequest({ ...context, deadlineMs }, osd, HEADER_ONLY, (response) =>
      resolve(response?.message),
    );
  });
  if (message?.type !== "fragment") return { osd, state: "unreachable", position: undefined };
  const position = message.found?.header.position;
  if (message.isCorrupt) return { osd, state: "corrupt", position };
  return { osd, state: position === undefined ? "missing" : "stored", position };
}

/** One request of a direct read. */
interface Fetch {
  readonly request: FragmentRequest;
  readonly range: ByteRange;
  /** A late fetch is not relied on, but its response is still used. */
  state: "pending" | "late" | "done" | "failed";
  /** A guess until the fetch is done. */
  position: number | undefined;
  fragment: Fragment | undefined;
}

class DirectRead {
  readonly #context: ReadContext;
  readonly #range: ImmutableRange;
  readonly #fragmentBytes: number;
  /** The `index` of a piece is its fragment's position. */
  readonly #pieces: readonly ObjectRange[];
  readonly #changed = new Waiters();
  readonly #account: BudgetAccount;
  #fetches: Fetch[] = [];
  /** The first fragment received, which all others must match. */
  #first: Extract<ClientMessage, { readonly type: "fragment" }>["found"];
  #needsPrimary = false;
  /** Set while the read waits for decode memory. */
  #cancelWait: (() => void) | undefined;

  constructor(context: ReadContext, range: ImmutableRange) {
    const { offset, length, size } = range;
    const fragmentBytes = fragmentSize(context.profile, size);
    // With its padding, the last piece can also serve to decode the others.
    const end = offset + length;
    const paddedEnd = end < size ? end : Math.ceil(size / fragmentBytes) * fragmentBytes;
    this.#context = context;
    this.#range = range;
    this.#fragmentBytes = fragmentBytes;
    this.#pieces = [...splitRange({ offset, length: paddedEnd - offset }, fragmentBytes)];
    const principal = formatPgId(context.positions.pg);
    this.#account = { principal, stalledSinceMs: () => Infinity, close: () => {} };
  }

  async run(): Promise<Uint8Array[] | undefined> {
    const { clock, requests, memory, signal, deadlineMs } = this.#context;
    const startTimer = () =>
      clock.after(Math.max(1, Math.min(requests.hedgeDelayMs, deadlineMs - clock.nowMs())), () => {
        this.#hedge();
        timer = startTimer();
      });
    let timer = startTimer();
    try {
      probeStalledOsds(this.#context);
      while (!this.#needsPrimary && !signal?.aborted) {
        const missing = this.#pieces.filter((piece) => this.#findPiece(piece) === undefined);
        if (missing.length === 0) return this.#assemble(new Map());
        const sources = this.#findSources(hullOf(missing));
        if (sources !== undefined) return this.#decode(missing, sources);
        if (clock.nowMs() >= deadlineMs) throw this.#timeoutError();
        this.#fetchSources(missing.filter((piece) => !this.#fetchPiece(piece)));
        if (!this.#fetches.some(isInFlight) && this.#cancelWait === undefined) break;
        await this.#changed.wait(signal);
      }
      return undefined;
    } finally {
      timer.cancel();
      this.#cancelWait?.();
      memory.release(this.#account, memory.heldBy(this.#account));
      for (const { request } of this.#fetches) requests.withdraw(request);
      // A request to an OSD that hangs keeps this object alive, but must not retain the data.
      this.#fetches = [];
    }
  }

  #hedge(): void {
    for (const fetch of this.#fetches) {
      if (fetch.state === "pending" && this.#context.requests.tryHedge(fetch.request))
        fetch.state = "late";
    }
    this.#changed.wakeAll();
  }

  /** Requests the piece unless it has been requested. Returns false if it has to be decoded. */
  #fetchPiece(piece: ObjectRange): boolean {
    const { positions } = this.#context;
    if (this.#listExpected(piece).includes(piece.index)) return true;
    const osds = this.#listUnasked(piece).filter((osd) => this.#rank(osd) === 0);
    const holder =
      osds.find((osd) => positions.guess(osd) === piece.index) ??
      osds.find((osd) => positions.guess(osd) === undefined);
    if (holder !== undefined) this.#fetch(holder, piece, piece.index);
    return holder !== undefined;
  }

  /** Requests fragments to decode these pieces, until k are expected or no OSD is left to ask. */
  #fetchSources(pieces: readonly ObjectRange[]): void {
    if (pieces.length === 0) return;
    const { positions, profile } = this.#context;
    const range = hullOf(pieces);
    const accounted = this.#pieces.filter((piece) => covers(piece, range)).length;
    if (!this.#reserve((profile.k - accounted) * range.length)) return;
    const osds = this.#listUnasked(range);
    for (const osd of osds.sort((left, right) => this.#rank(left) - this.#rank(right))) {
      if (new Set(this.#listExpected(range)).size >= profile.k) return;
      this.#fetch(osd, range, positions.guess(osd));
    }
  }

  /** Orders healthy OSDs before slow ones, and those before stalled ones. */
  #rank(osd: OsdId): number {
    return this.#context.requests.isStalled(osd) ? 2 : Number(this.#context.slowOsds.has(osd));
  }

  #reserve(bytes: number): boolean {
    const { memory } = this.#context;
    if (this.#cancelWait !== undefined) return false;
    const held = memory.heldBy(this.#account);
    if (bytes <= held || memory.tryAcquire(this.#account, bytes - held)) return true;
    // Waiting while holding memory could deadlock.
    if (held > 0) this.#needsPrimary = true;
    else {
      this.#cancelWait = memory.wait(this.#account, bytes, () => {
        this.#cancelWait = undefined;
        this.#changed.wakeAll();
      });
    }
    return false;
  }

  /** The positions for which the range has arrived or should arrive soon. */
  #listExpected(range: ByteRange): (number | undefined)[] {
    return this.#fetches
      .filter(
        (each) => (each.state === "pending" || each.state === "done") && covers(each.range, range),
      )
      .map(({ position }) => position);
  }

  #listUnasked(range: ByteRange): OsdId[] {
    const asked = this.#fetches.filter(
      (each) => each.state === "failed" || covers(each.range, range),
    );
    return this.#context.positions.osds.filter((osd) =>
      asked.every(({ request }) => request.osd !== osd),
    );
  }

  #fetch(osd: OsdId, range: ByteRange, position: number | undefined): void {
    const fetch: Fetch = {
      range,
      position,
      fragment: undefined,
      state: this.#context.requests.isStalled(osd) ? "late" : "pending",
      request: sendRequest(this.#context, osd, range, (response) => {
        fetch.fragment = response && this.#accept(fetch, response);
        fetch.position = fetch.fragment?.header.position;
        fetch.state = fetch.fragment === undefined ? "failed" : "done";
        this.#changed.wakeAll();
      }),
    };
    this.#fetches.push(fetch);
  }

  #accept({ request, range }: Fetch, { message, payload }: InboundMessage<ClientMessage>) {
    if (message.type !== "fragment" || !message.found || message.isCorrupt) return undefined;
    const { profile, positions } = this.#context;
    const { header, version } = message.found;
    if (header.size !== this.#range.size || payload.byteLength !== range.length) return undefined;
    if (header.position >= profile.k + profile.m) return undefined;
    positions.observe(request.osd, header.position);
    this.#first ??= message.found;
    const isSameWrite =
      isSameVersion(version, this.#first.version) &&
      header.objectChecksum === this.#first.header.objectChecksum;
    if (!isSameWrite) this.#needsPrimary = true;
    return { header, data: payload };
  }

  #findPiece(piece: ObjectRange): Uint8Array | undefined {
    for (const { fragment, range, position } of this.#fetches) {
      if (fragment && position === piece.index && covers(range, piece))
        return slice(fragment.data, range, piece);
    }
    return undefined;
  }

  /** Returns this range of k different fragments, once they have arrived. */
  #findSources(wanted: ByteRange): Fragment[] | undefined {
    const sources = new Map<number, Fragment>();
    for (const { fragment, range } of this.#fetches) {
      if (fragment === undefined || !covers(range, wanted)) continue;
      const { header, data } = fragment;
      sources.set(header.position, { header, data: slice(data, range, wanted) });
      if (sources.size === this.#context.profile.k) return [...sources.values()];
    }
    return undefined;
  }

  #decode(missing: readonly ObjectRange[], sources: readonly Fragment[]): Uint8Array[] | undefined {
    const { profile, object } = this.#context;
    const range = hullOf(missing);
    const wanted = missing.map(({ index }) => index);
    const known = new Map(sources.map(({ header, data }) => [header.position, data]));
    const decoded =
      range.length === this.#fragmentBytes
        ? rebuildFragments(profile, object, sources, wanted)?.map(({ data }) => data)
        : computeFragments(profile, known, wanted);
    if (decoded === undefined) return undefined;
    const pieces = missing.map(
      (piece, at) =>
        [piece, slice(assertDefined(decoded[at], "a decoded piece"), range, piece)] as const,
    );
    return this.#assemble(new Map(pieces));
  }

  #assemble(decoded: ReadonlyMap<ObjectRange, Uint8Array>): Uint8Array[] {
    return this.#pieces.map((piece) => {
      const data = assertDefined(decoded.get(piece) ?? this.#findPiece(piece), "a piece");
      const start = piece.index * this.#fragmentBytes + piece.offset;
      const chunk = data.subarray(0, this.#range.size - start);
      // A slow consumer must not retain a whole decoded fragment through a small view of it.
      const isSmallView = decoded.size > 0 && chunk.buffer.byteLength > 2 * chunk.byteLength;
      return isSmallView ? Buffer.from(chunk) : chunk;
    });
  }

  #timeoutError(): ClusterError {
    const { object, positions } = this.#context;
    const what = `read of ${JSON.stringify(object)} in PG ${formatPgId(positions.pg)}`;
    return new ClusterError("TIMEOUT", `${what} timed out; too few OSDs returned a fragment`);
  }
}

function isInFlight({ state }: Fetch): boolean {
  return state === "pending" || state === "late";
}

function covers(outer: ByteRange, inner: ByteRange): boolean {
  return outer.offset <= inner.offset && inner.offset + inner.length <= outer.offset + outer.length;
}

/** Returns the smallest range that covers all of `ranges`. */
function hullOf(ranges: readonly ByteRange[]): ByteRange {
  const offset = Math.min(...ranges.map((each) => each.offset));
  return { offset, length: Math.max(...ranges.map((each) => each.offset + each.length)) - offset };
}

/** `data` holds the bytes of `outer`. */
function slice(data: Uint8Array, outer: ByteRange, inner: ByteRange): Uint8Array {
  return data.subarray(inner.offset - outer.offset, inner.offset - outer.offset + inner.length);
}
