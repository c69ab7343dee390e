/**
 * Failure detection between the servers of multipath volumes.
 *
 * Each server writes a new nonce to the catalog object and reads the others, once per
 * second however many volumes it has. A server that is cut off from the OSDs therefore counts as
 * failed. Silence is measured in the observer's own heartbeats, so neither its pauses nor an
 * unavailable catalog count (invariant R6). A wrong verdict causes a failover, which is safe.
 */
import { ALLOW_WHEN_FULL } from "../../client/class/space.ts";
import { RECORDS_END } from "../../client/record-catalog.ts";
import { concatBytes, decodeUtf8Lossy, utf8 } from "../../cluster/base/bytes.ts";
import { Catalog } from "./catalog.ts";
import { type BlockEnvironment, checkResult } from "./environment.ts";

export const HEARTBEAT_MS = 1_000;
const MAX_SILENT_BEATS = 3;

const PREFIX = concatBytes(RECORDS_END, utf8("heartbeat/"));
const ALL_SERVERS = { from: PREFIX, until: concatBytes(PREFIX, RECORDS_END) };
const keyOf = (server: string) => concatBytes(PREFIX, utf8(server));

interface Observation {
  readonly nonce: string | undefined;
  readonly silentBeats: number;
  readonly hasChanged: boolean;
}

export class Heartbeats {
  readonly #catalog: Catalog;
  readonly #newId: () => string;
  readonly #server: string;
  #observations = new Map<string, Observation>();

  constructor(environment: BlockEnvironment, server: string) {
    this.#catalog = new Catalog(environment);
    this.#newId = environment.newId;
    this.#server = server;
  }

  stateOf(server: string): "alive" | "failed" | "unknown" {
    const { silentBeats = 0, hasChanged } = this.#observations.get(server) ?? {};
    if (silentBeats >= MAX_SILENT_BEATS) return "failed";
    return hasChanged ? "alive" : "unknown";
  }

  /** Also deletes the nonces of failed servers. `expected` servers are silent if they have none. */
  async beat(expected: readonly string[]): Promise<void> {
    const previous = this.#observations;
    const failed = [...previous].filter(
      ([server, { nonce }]) => nonce !== undefined && this.stateOf(server) === "failed",
    );
    const own = { key: keyOf(this.#server), value: utf8(this.#newId()) };
    checkResult(
      await this.#catalog.operate([
        { type: "removeOmapKeys", keys: failed.map(([server]) => keyOf(server)) },
        { type: "setOmapValues", entries: [own] },
        ALLOW_WHEN_FULL,
      ]),
    );
    const nonces = new Map<string, string | undefined>(expected.map((id) => [id, undefined]));
    for await (const { key, value } of this.#catalog.scan(ALL_SERVERS))
      nonces.set(decodeUtf8Lossy(key.subarray(PREFIX.length)), decodeUtf8Lossy(value));
    this.#observations = new Map();
    for (const [server, nonce] of nonces) {
      const last = previous.get(server);
      const hasChanged = last !== undefined && nonce !== undefined && nonce !== last.nonce;
      const silentBeats = last === undefined || hasChanged ? 0 : last.silentBeats + 1;
      this.#observations.set(server, { nonce, silentBeats, hasChanged });
    }
  }
}
