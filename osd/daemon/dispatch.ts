/**
 * What comes to an OSD's address, from clients and peers, and which PG it is for. Here is decided whether a message is of the
 * present (O5): what was sent by a newer map waits for that map, what was sent in an interval that is over is turned away.
 */
import { ClusterError } from "../../cluster/base/error.ts";
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";
import { formatPgId } from "../../cluster/map/pg-id.ts";
import { pgEntry } from "../../cluster/map/pg-table.ts";
import { objectHashOf, pgOfHash } from "../../cluster/map/pool.ts";
import { LIST_PAGE_MAX, type Operate } from "../../cluster/message/osd-op.ts";
import type {
  Outgoing,
  Received,
  RequestContext,
  TransportHandler,
} from "../../cluster/net/transport.ts";
import type { OsdMessage, OsdMessageOf } from "../message/peer-messages.ts";
import { IntervalOver } from "../pg/backend/interval.ts";
import type { PgHost } from "../pg/backend/pg-host.ts";
import { refusalOf } from "../pg/client-operations.ts";
import { answerOfNone } from "../pg/peering/peer-queries.ts";
import type { Pg } from "../pg/pg.ts";
import type { Leader } from "../pg/primary.ts";
import type { Reservations } from "../scheduler/reservations.ts";
import { positionsOfPg } from "../store/position.ts";
import type { LeaseBook } from "./leases.ts";
import type { ClientOperation, OsdWork } from "./osd-work.ts";
import type { Maps, PeerCalls } from "./peer-calls.ts";
import { describePg } from "./pg-description.ts";
import type { Pgs } from "./pgs.ts";

type Answer = Outgoing<OsdMessage>;
/** What is about a PG, by a peer. */
type PgMessage = Extract<OsdMessage, { readonly since: Epoch }>;

export interface DispatchOptions {
  readonly host: PgHost;
  readonly maps: Maps;
  readonly peers: PeerCalls;
  readonly pgs: Pgs;
  readonly leases: LeaseBook;
  readonly work: OsdWork;
  /** Places that others have taken here. */
  readonly reservations: Readonly<Record<"backfill" | "scrub", Reservations>>;
}

export class Dispatch implements TransportHandler<OsdMessage> {
  readonly #options: DispatchOptions;

  constructor(options: DispatchOptions) {
    this.#options = options;
  }

  receive({ from, message, payload }: Received<OsdMessage>): void | Promise<void> {
    if (!("since" in message)) return;
    const { maps } = this.#options;
    const waiting = maps.until(message.sender.epoch);
    if (waiting === undefined) this.#take(from, message, payload);
    else return waiting.then(() => this.#take(from, message, payload));
  }

  async answer(
    { from, message, payload }: Received<OsdMessage>,
    context: RequestContext,
  ): Promise<Answer> {
    const { maps } = this.#options;
    switch (message.type) {
      case "operate":
        return await this.#tracked({ from, message, payload }, context);
      case "listObjects":
        return await this.#list(message, context);
      case "describePg":
        return { message: await this.#describe(message, context) };
      case "orderPg":
        return await this.#order(message, context);
      case "lease": {
        await maps.until(message.sender.epoch, context);
        const osd = this.#options.peers.recognize(from, message.sender);
        return { message: osd === undefined ? this.#over() : this.#lease(osd) };
      }
      default:
        if ("since" in message) return await this.#answerPeer({ from, message, payload }, context);
        throw new ClusterError("REMOTE_FAILED", `an OSD does not answer ${message.type}`);
    }
  }

  #take(from: Received<OsdMessage>["from"], message: PgMessage, payload: Uint8Array): void {
    const { peers, pgs } = this.#options;
    const osd = peers.recognize(from, message.sender);
    const pg = pgs.get(message.pg);
    if (osd === undefined || pg === undefined) return;
    if (!pg.isCurrent(message.since)) return;
    pg.receive(osd, message, payload);
  }

  #lease(osd: OsdId): OsdMessage {
    const { host, leases, maps, pgs } = this.#options;
    leases.grant(osd, host.clock.nowMs());
    return { type: "leased", epoch: maps.map.epoch, saved: pgs.savedEpoch };
  }

  async #answerPeer(
    { from, message, payload }: Received<OsdMessage> & { readonly message: PgMessage },
    context: RequestContext,
  ): Promise<Answer> {
    const { maps, peers, pgs, reservations } = this.#options;
    await maps.until(message.sender.epoch, context);
    const osd = peers.recognize(from, message.sender);
    if (osd === undefined) return { message: this.#over() };
    const pg = await this.#pgOf(osd, message);
    if (pg === undefined) return { message: answerOfNone(message) ?? this.#over() };
    if (!pg.isCurrent(message.since)) return { message: this.#over() };
    const holder = `${osd} ${pg.copy.name}`;
    if (message.type === "reserve") {
      const isNeeded = (): boolean => pg.isCurrent(message.since);
      const isGranted = await reservations[message.kind].take(holder, isNeeded, message.isUrgent);
      return { message: { type: "reserved", isGranted } };
    }
    if (message.type === "release") {
      reservations[message.kind].release(holder);
      return { message: { type: "done" } };
    }
    const answer = await pg.answer(osd, message, payload);
    // Whatever was found out belongs to the interval that was asked about.
    return pg.isCurrent(message.since) && pgs.get(message.pg) === pg
      ? answer
      : { message: this.#over() };
  }

  /** The PG once it has begun its interval. One that this OSD does not know it learns from who has to do with it. */
  async #pgOf(osd: OsdId, message: PgMessage): Promise<Pg | undefined> {
    const { pgs, host } = this.#options;
    const known = pgs.get(message.pg);
    if (known !== undefined) await pgs.untilBegun(known);
    if (known?.knowsInterval) return known;
    if (message.type !== "notify" && message.type !== "activate") return undefined;
    const { sender, since, info } = message;
    const primary = pgs.primaryOf(message.pg);
    const isForUs = message.type === "notify" ? primary === host.self : primary === osd;
    if (!isForUs) return undefined;
    return pgs.learn(message.pg, { since, known: { epoch: sender.epoch, info } });
  }

  /** Counted, and listed if it is slow. */
  async #tracked(
    received: Received<OsdMessage> & { readonly message: Operate },
    context: RequestContext,
  ): Promise<Answer> {
    const { host, work } = this.#options;
    const { from, message } = received;
    const kind = host.planner.isMutation(message.steps) ? "write" : "read";
    const operation = work.begin(
      kind,
      () => `${kind} of ${message.object} in ${formatPgId(message.pg)} for ${from}`,
    );
    let bytes = 0;
    try {
      const answer = await this.#operate(received, operation, context);
      bytes =
        kind === "write"
          ? sizeOf(received.payload) + takenByMethods(message)
          : sizeOf(answer.payload) + givenByMethods(answer.message);
      return answer;
    } finally {
      operation.end(bytes);
    }
  }

  async #operate(
    { from, message, payload }: Received<OsdMessage> & { readonly message: Operate },
    operation: ClientOperation,
    context: RequestContext,
  ): Promise<Answer> {
    const { maps } = this.#options;
    const { pg, object } = message;
    const waiting = maps.until(message.epoch, context);
    if (waiting !== undefined) await waiting;
    const pool = maps.map.pools.get(pg.pool);
    if (pool === undefined) return this.#retarget();
    const hash = objectHashOf(pool, object);
    if (pgOfHash(pool, hash) !== pg.seed) {
      // By an older map it was right, perhaps.
      if (message.epoch < maps.map.epoch) return this.#retarget();
      const detail = `${JSON.stringify(object)} is in another PG than the operation says`;
      return { message: { type: "failed", code: "INVALID", step: 0, detail } };
    }
    const refusal = refusalOf(maps.map, from);
    if (refusal !== undefined) return { message: { type: "failed", ...refusal } };
    operation.step("waits for its PG");
    return await this.#led(message, context, async (leader) => {
      operation.step("is carried out");
      return await leader.operate({ client: from, operation: message, hash, payload });
    });
  }

  async #list(
    { pg: id, epoch, cursor, limit }: OsdMessageOf<"listObjects">,
    context: RequestContext,
  ): Promise<Answer> {
    await this.#options.maps.until(epoch, context);
    return await this.#led({ pg: id, epoch }, context, async (leader) => {
      const { from, until } = positionsOfPg(id, leader.interval.situation.pgNum);
      const pageSize = Math.max(1, Math.min(limit, LIST_PAGE_MAX));
      const start = cursor !== undefined && Buffer.compare(cursor, from) > 0 ? cursor : from;
      return { message: await leader.list({ from: start, until }, pageSize) };
    });
  }

  async #describe(
    { pg: id, epoch }: OsdMessageOf<"describePg">,
    context: RequestContext,
  ): Promise<OsdMessage> {
    const { maps, pgs } = this.#options;
    await maps.until(epoch, context);
    const leader = await this.#leaderOf({ pg: id, epoch }, context);
    const pg = pgs.get(id);
    if (leader === undefined || pg === undefined) return this.#retarget().message;
    const isCreating = pgEntry(maps.map.creating, id) !== undefined;
    const description = describePg({ copy: pg.copy, leader, isCreating });
    return { type: "describedPg", json: JSON.stringify(description) };
  }

  async #order(
    { pg: id, epoch, order }: OsdMessageOf<"orderPg">,
    context: RequestContext,
  ): Promise<Answer> {
    await this.#options.maps.until(epoch, context);
    return await this.#led({ pg: id, epoch }, context, async (leader) => ({
      message: { type: "orderedPg", text: await leader.order(order) },
    }));
  }

  /** What the PG's leader answers once it is active; what belongs to another OSD or interval is sent back. */
  async #led(
    asked: Pick<Operate, "pg" | "epoch">,
    context: RequestContext,
    answer: (leader: Leader) => Promise<Answer>,
  ): Promise<Answer> {
    try {
      const leader = await this.#activeLeaderOf(asked, context);
      return leader === undefined ? this.#retarget() : await answer(leader);
    } catch (error) {
      if (!(error instanceof IntervalOver)) throw error;
      this.#options.host.log.debug("a request is sent back", { pg: formatPgId(asked.pg) });
      return this.#retarget();
    }
  }

  /**
   * Undefined if this OSD does not lead the PG in the interval that the client knew. One that is to lead it and has not begun
   * keeps the operation: sent back, it could be overtaken by the client's next one.
   */
  async #leaderOf(
    { pg: id, epoch }: Pick<Operate, "pg" | "epoch">,
    context: RequestContext,
  ): Promise<Leader | undefined> {
    const { host, pgs } = this.#options;
    for (;;) {
      const pg = pgs.get(id);
      if (pg !== undefined && epoch < pg.copy.since) return undefined;
      if (pg?.leader !== undefined) return pg.leader;
      if (pgs.primaryOf(id) !== host.self || context.signal.aborted) return undefined;
      await pgs.nextChange(context.signal);
    }
  }

  /** Undefined also if nobody waits any more: a PG can be down for days, and a connection has room for only so many requests. */
  async #activeLeaderOf(
    asked: Pick<Operate, "pg" | "epoch">,
    context: RequestContext,
  ): Promise<Leader | undefined> {
    const leader = await this.#leaderOf(asked, context);
    if (leader === undefined || leader.phase === "active") return leader;
    await leader.untilActive(context.signal);
    return context.signal.aborted ? undefined : leader;
  }

  #retarget(): Answer & { readonly message: OsdMessageOf<"retarget"> } {
    return { message: { type: "retarget", epoch: this.#options.maps.map.epoch } };
  }

  #over(): OsdMessage {
    return { type: "over", epoch: this.#options.maps.map.epoch };
  }
}

function sizeOf(payload: Answer["payload"] = []): number {
  const parts = payload instanceof Uint8Array ? [payload] : payload;
  return parts.reduce((size, part) => size + part.byteLength, 0);
}

/** Small objects of S3 travel with calls of their index's methods. */
function takenByMethods({ steps }: Operate): number {
  return steps.reduce((size, step) => size + (step.type === "call" ? step.input.byteLength : 0), 0);
}

function givenByMethods(answer: OsdMessage): number {
  if (answer.type !== "operated") return 0;
  return answer.results.reduce(
    (size, result) => size + (result.type === "output" ? result.output.byteLength : 0),
    0,
  );
}
