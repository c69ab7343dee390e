/**
 * Clients of the `erasure-memory` scenario. Each operation has its own client, which may die instead
 * of retrying. A few names are created and deleted repeatedly. The others are used once, like those
 * of stripes, and are also read directly.
 */

import { FragmentReader } from "../../../client/fragment-reader.ts";
import { concatBytes, EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { type OsdId, peerName } from "../../../cluster/base/ids.ts";
import { randomBetween, randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { osdIdOfPeer } from "../../../cluster/map/osd-info.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { formatVersion } from "../../../cluster/message/object-version.ts";
import type { ClientMessage } from "../../../cluster/message/osd-op.ts";
import { ObjectHistory } from "../cluster/object-history.ts";
import {
  asciiOf,
  type ModelOperation,
  type ModelOutcome,
  objectModel,
} from "../cluster/object-model.ts";
import {
  READ_WITHOUT_OMAP,
  REMOVAL,
  randomCreate,
  randomImmutableOperation,
} from "../cluster/random-operation.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimPgCluster } from "./sim-pg-cluster.ts";

const REUSED_NAMES = ["a", "b", "c", "d", "e", "f"];
const TIMEOUT_MS = 700;
const MAX_ATTEMPTS = 20;
/** Keeps the linearizability search small. */
const MAX_PENDING = 16;

export class Clients {
  readonly history: ObjectHistory;
  readonly acknowledgedVersions = new Set<string>();
  /** Objects with a delete that may have been executed without being acknowledged. */
  readonly partlyDeleted = new Set<string>();
  pendingCount = 0;
  directReadCount = 0;
  readonly #simulation: Simulation;
  readonly #cluster: SimPgCluster;
  readonly #reader: FragmentReader;
  /** The data of each object whose name is used once. */
  readonly #stripes = new Map<string, string>();

  constructor(simulation: Simulation, cluster: SimPgCluster) {
    this.#simulation = simulation;
    this.#cluster = cluster;
    this.#reader = createReader(cluster);
    this.history = new ObjectHistory(simulation.reportViolation);
  }

  get names(): string[] {
    return [...REUSED_NAMES, ...this.#stripes.keys()];
  }

  async performRandom(): Promise<void> {
    if (this.pendingCount >= MAX_PENDING) return;
    const { prng } = this.#simulation;
    const token = `s${this.history.callCount}`;
    const attempts = randomPick(prng, [1, 1, 3, MAX_ATTEMPTS]);
    const kind = randomInt(prng, this.#stripes.size === 0 ? 6 : 10);
    if (kind < 3) {
      const create = randomCreate(prng, token, true);
      this.#stripes.set(token, create.payload);
      await this.perform(token, create, attempts);
    } else if (kind < 6) {
      await this.perform(
        randomPick(prng, REUSED_NAMES),
        randomImmutableOperation(prng, token),
        attempts,
      );
    } else {
      const stripe = randomPick(prng, [...this.#stripes.keys()].slice(randomPick(prng, [0, -5])));
      if (kind === 6) await this.readDirectly(stripe);
      else
        await this.perform(stripe, randomChance(prng, 0.5) ? REMOVAL : READ_WITHOUT_OMAP, attempts);
    }
  }

  /** Returns undefined if the outcome is unknown, or the object is unfound. */
  async perform(
    object: string,
    operation: ModelOperation,
    attempts = MAX_ATTEMPTS,
  ): Promise<ModelOutcome | undefined> {
    const { history } = this;
    const client = `client.${history.callCount}`;
    const call = history.invoke(client, object, operation);
    const subject = `${object} in PG ${this.#cluster.pgOf(object).seed}`;
    this.#cluster.record(client, `${subject}: ${objectModel.describeOperation(operation)}`);
    this.pendingCount += 1;
    const result = await this.#send(client, object, operation, attempts);
    this.pendingCount -= 1;
    if (result === undefined) history.fail(call, new ClusterError("TIMEOUT", "the client died"));
    const outcome = result && history.complete(call, result);
    this.#cluster.record(
      client,
      `${subject} => ${outcome ? objectModel.describeOutcome(outcome) : "unknown"}`,
    );
    if (outcome === undefined && operation === REMOVAL) this.partlyDeleted.add(object);
    if (outcome?.type === "done" && operation.isMutation && outcome.version !== undefined)
      this.acknowledgedVersions.add(`${object} ${formatVersion(outcome.version)}`);
    return outcome;
  }

  /** Checks a random range of a stripe. Returns false if the reader falls back to the primary. */
  async readDirectly(object: string): Promise<boolean> {
    const expected = this.#stripes.get(object);
    if (!expected) return true;
    const { prng, reportViolation } = this.#simulation;
    const { map, pg } = this.#cluster;
    const size = expected.length;
    const offset = randomPick(prng, [0, randomInt(prng, size)]);
    const end = randomPick(prng, [size, randomBetween(prng, offset + 1, size)]);
    const query = { pool: pg.pool, object, deadlineMs: Number.POSITIVE_INFINITY };
    const parts = await this.#reader.read(map, query, { size, offset, length: end - offset });
    if (parts === undefined) return false;
    this.directReadCount += 1;
    if (asciiOf(concatBytes(...parts)) !== expected.slice(offset, end))
      reportViolation(`a direct read of ${object} returned wrong data`);
    return true;
  }

  async #send(
    client: string,
    object: string,
    { steps, payload }: ModelOperation,
    attempts: number,
  ) {
    const cluster = this.#cluster;
    for (let attempt = 0; attempt < attempts; attempt++) {
      if (attempt > 0) await cluster.sleep(50 * attempt);
      const target = { pg: cluster.pgOf(object), epoch: cluster.map.epoch, object };
      const { primary } = placementOf(cluster.map).pgToActing(target.pg);
      if (primary === undefined) continue;
      const operate = {
        type: "operate",
        ...target,
        sequence: 1,
        oldestInFlight: 1,
        steps,
      } as const;
      const request = { message: operate, payload: utf8(payload) };
      const response = await cluster.request(peerName(client), primary, request, TIMEOUT_MS);
      if (response === undefined) continue;
      const { message, payload: data } = response;
      if (message.type === "failed") return { type: "failed", failure: message } as const;
      if (message.type === "operationResult")
        return { type: "done", version: message.version, results: message.results, data } as const;
    }
    return undefined;
  }
}

function createReader(cluster: SimPgCluster): FragmentReader {
  return new FragmentReader({
    clock: cluster.clock,
    routes: { resolvePeer: (osd) => peerName(`osd.${osd}`) },
    transport: {
      async request(peer, { message }) {
        const osd = osdIdOfPeer(peer) as OsdId;
        const request = { message, payload: EMPTY_BYTES };
        const response = await cluster.request(peerName("client.reader"), osd, request, TIMEOUT_MS);
        if (response === undefined) throw new ClusterError("TIMEOUT", "request timed out");
        return {
          from: peer,
          message: response.message as ClientMessage,
          payload: response.payload,
        };
      },
    },
  });
}
