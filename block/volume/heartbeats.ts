/**
 * Failure detection between the servers of multipath volumes.
 *
 * Each server writes a heartbeat to the catalog object and reads the others, once per second however
 * many volumes it has. Silence is measured in the observer's own heartbeats, so neither its pauses
 * nor an unavailable catalog count (invariant R6). A server has also failed if it keeps reporting a
 * lost connection to an OSD that the observer can reach. A wrong verdict only causes a failover.
 */
import { ALLOW_WHEN_FULL } from "../../client/class/space.ts";
import { RECORDS_END } from "../../client/record-catalog.ts";
import { AdaptiveTimeout } from "../../cluster/base/adaptive-timeout.ts";
import { concatBytes, decodeUtf8Lossy, utf8 } from "../../cluster/base/bytes.ts";
import { encode, optional, record, str, type TypeOf, tryDecode } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { Catalog } from "./catalog.ts";
import { checkResult } from "./environment.ts";
import type { PathEnvironment } from "./lock-clients.ts";

export const HEARTBEAT_MS = 1_000;
const MIN_GRACE_MS = 3 * HEARTBEAT_MS;
const MAX_GRACE_MS = 12 * HEARTBEAT_MS;
/** Gives a server time to reconnect after the observer has first reached its OSD. */
const MAX_CUT_OFF_PROBES = 4;

const PREFIX = concatBytes(RECORDS_END, utf8("heartbeat/"));
const ALL_SERVERS = { from: PREFIX, until: concatBytes(PREFIX, RECORDS_END) };
const keyOf = (server: string) => concatBytes(PREFIX, utf8(server));

export const pathHeartbeat = versioned(1, record({ nonce: str, disconnectedOsd: optional(str) }));
type Heartbeat = TypeOf<typeof pathHeartbeat>;

/** The observer's probes of an OSD to which another server has no connection. */
interface LinkProbe {
  readonly osd: string;
  successCount: number;
  isRunning: boolean;
}

interface Observation {
  readonly nonce: string | undefined;
  readonly silentMs: number;
  readonly hasChanged: boolean;
  readonly probe: LinkProbe | undefined;
}

export class Heartbeats {
  readonly #environment: PathEnvironment;
  readonly #catalog: Catalog;
  readonly #server: string;
  readonly #grace = new AdaptiveTimeout(MIN_GRACE_MS, MAX_GRACE_MS);
  #observations = new Map<string, Observation>();

  constructor(environment: PathEnvironment, server: string) {
    this.#environment = environment;
    this.#catalog = new Catalog(environment);
    this.#server = server;
  }

  stateOf(server: string): "alive" | "unknown" | "silent" | "cut off" {
    const { silentMs = 0, hasChanged, probe } = this.#observations.get(server) ?? {};
    if (silentMs >= this.#grace.currentMs(this.#environment.clock.nowMs())) return "silent";
    if (probe !== undefined && probe.successCount >= MAX_CUT_OFF_PROBES) return "cut off";
    return hasChanged ? "alive" : "unknown";
  }

  /** `expected` servers count as silent even if they have no heartbeat in the catalog. */
  async beat(expected: readonly string[]): Promise<void> {
    await this.#send();
    const heartbeats = new Map<string, Heartbeat | undefined>(
      expected.map((id) => [id, undefined]),
    );
    // A silent server is remembered for as long as it may turn out to be only slow.
    for (const [server, { silentMs }] of this.#observations)
      if (silentMs < MAX_GRACE_MS) heartbeats.set(server, undefined);
    for await (const { key, value } of this.#catalog.scan(ALL_SERVERS))
      heartbeats.set(decodeUtf8Lossy(key.subarray(PREFIX.length)), tryDecode(pathHeartbeat, value));
    heartbeats.delete(this.#server);
    const previous = this.#observations;
    this.#observations = new Map();
    for (const [server, heartbeat] of heartbeats)
      this.#observations.set(server, this.#observe(heartbeat, previous.get(server)));
  }

  /** Also deletes the heartbeats of silent servers. */
  async #send(): Promise<void> {
    const { newId, findDisconnectedOsd } = this.#environment;
    const silent = [...this.#observations.keys()].filter((id) => this.stateOf(id) === "silent");
    const value = encode(pathHeartbeat, { nonce: newId(), disconnectedOsd: findDisconnectedOsd() });
    checkResult(
      await this.#catalog.operate([
        { type: "removeOmapKeys", keys: silent.map(keyOf) },
        { type: "setOmapValues", entries: [{ key: keyOf(this.#server), value }] },
        ALLOW_WHEN_FULL,
      ]),
    );
  }

  #observe(heartbeat: Heartbeat | undefined, last: Observation | undefined): Observation {
    const { nonce, disconnectedOsd: osd } = heartbeat ?? {};
    const hasChanged = last !== undefined && nonce !== undefined && nonce !== last.nonce;
    if (hasChanged) this.#grace.observe(last.silentMs, this.#environment.clock.nowMs());
    const silentMs = last === undefined || hasChanged ? 0 : last.silentMs + HEARTBEAT_MS;
    if (osd === undefined) return { nonce, silentMs, hasChanged, probe: undefined };
    const probe =
      last?.probe?.osd === osd ? last.probe : { osd, successCount: 0, isRunning: false };
    // A slow probe must not delay this server's own heartbeats.
    if (hasChanged && !probe.isRunning) void this.#runProbe(probe);
    return { nonce, silentMs, hasChanged, probe };
  }

  async #runProbe(probe: LinkProbe): Promise<void> {
    probe.isRunning = true;
    const isReachable = await this.#environment.canReach(probe.osd);
    probe.successCount = isReachable ? probe.successCount + 1 : 0;
    probe.isRunning = false;
  }
}
