/**
 * OSDs without disks: all share one state, as replicas that never differ. What they do about epochs, intervals and repeated
 * requests is what PROTOCOLS O4 and O5 ask of real ones.
 */
import { concatBytes, EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { type OsdId, osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { isSameSituation, situationOf } from "../../../cluster/map/pg-interval.ts";
import { objectToPg } from "../../../cluster/map/pool.ts";
import { isSameVersion, type ObjectVersion } from "../../../cluster/message/object-version.ts";
import type {
  ClientMessage,
  ObjectStep,
  Operate,
  OperationFailure,
  StepResult,
} from "../../../cluster/message/osd-op.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import { published } from "../map/osd-map-world.ts";

export interface ToyRequest {
  readonly client: string;
  readonly message: ClientMessage;
  readonly payload: Uint8Array;
  readonly answer: (message: ClientMessage, payload: Uint8Array) => void;
}

interface ToyObject {
  readonly data: Uint8Array;
  readonly version: ObjectVersion;
}

type Answer = readonly [ClientMessage, Uint8Array];

class Refusal extends Error {
  readonly code: OperationFailure;

  constructor(code: OperationFailure) {
    super(code);
    this.code = code;
  }
}

export class ToyCluster {
  /** "1/name". */
  readonly objects = new Map<string, ToyObject>();
  /** Changes in the order in which they were made: "1/name#number". */
  readonly carriedOut: string[] = [];
  readonly osds = new Map<OsdId, ToyOsd>();
  readonly #maps: OsdMap[] = [];
  readonly #answers = new Map<string, Map<number, Answer>>();
  readonly #unanswered = new Map<string, number>();
  readonly #since = new Map<string, number>();

  constructor(map: OsdMap) {
    this.#maps.push(map);
    for (const osd of map.osds.keys()) this.osds.set(osd, new ToyOsd(this, osd));
  }

  get map(): OsdMap {
    return this.#maps.at(-1) as OsdMap;
  }

  /** By its epoch, from 1. */
  mapOf(epoch: number): OsdMap {
    const first = this.#maps[0] as OsdMap;
    return this.#maps[epoch - first.epoch] as OsdMap;
  }

  publish(edit: (map: OsdMap) => OsdMap): OsdMap {
    const next = published(this.map, edit(this.map));
    if (next !== this.map) this.#maps.push(next);
    return next;
  }

  /** For maps that somebody else publishes. */
  add(map: OsdMap): void {
    if (map.epoch > this.map.epoch) this.#maps.push(map);
  }

  /** The first epoch of the interval that the PG is in at this one. */
  sinceOf(pg: PgId, epoch: number): number {
    const key = `${formatPgId(pg)}@${epoch}`;
    const known = this.#since.get(key);
    if (known !== undefined) return known;
    const situation = situationOf(this.mapOf(epoch), pg);
    const before = this.#maps[0]?.epoch === epoch ? undefined : this.mapOf(epoch - 1);
    const isOld = before !== undefined && isSameSituation(situationOf(before, pg), situation);
    const since = isOld ? this.sinceOf(pg, epoch - 1) : epoch;
    this.#since.set(key, since);
    return since;
  }

  operate(client: string, message: Operate, payload: Uint8Array): Answer | undefined {
    const answers = this.#answers.get(client) ?? new Map<number, Answer>();
    this.#answers.set(client, answers);
    const unanswered = Math.max(message.unanswered, this.#unanswered.get(client) ?? 0);
    this.#unanswered.set(client, unanswered);
    for (const number of answers.keys()) if (number < unanswered) answers.delete(number);
    // The client has its answer, or has given up: this is an echo from a connection that is gone.
    if (message.number < unanswered) return undefined;
    const known = answers.get(message.number);
    if (known !== undefined) return known;
    const answer = this.#carryOut(message, payload);
    if (answer[0].type === "operated") answers.set(message.number, answer);
    return answer;
  }

  list(pg: PgId, cursor: Uint8Array | undefined, limit: number): ClientMessage {
    const placed = placementOf(this.map).map.pools.get(pg.pool);
    const names = [...this.objects.keys()]
      .filter((key) => key.startsWith(`${pg.pool}/`))
      .map((key) => key.slice(key.indexOf("/") + 1))
      .filter((name) => placed !== undefined && objectToPg(placed, name).seed === pg.seed)
      .sort();
    const behind = cursor === undefined ? "" : Buffer.from(cursor).toString();
    const left = names.filter((name) => name > behind);
    const objects = left.slice(0, limit).map((name) => ({
      name,
      size: this.objects.get(`${pg.pool}/${name}`)?.data.byteLength ?? 0,
    }));
    const last = objects.at(-1)?.name ?? behind;
    return {
      type: "listed",
      objects,
      cursor: left.length > limit ? new Uint8Array(Buffer.from(last)) : undefined,
    };
  }

  #carryOut({ pg, epoch, object: name, number, steps }: Operate, payload: Uint8Array): Answer {
    const key = `${pg.pool}/${name}`;
    const before = this.objects.get(key);
    const work = { object: before, payload, read: [] as Uint8Array[] };
    const results: StepResult[] = [];
    try {
      for (const step of steps) results.push(carryOutStep(step, work));
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      return [{ type: "failed", code: error.code, step: results.length, detail: "" }, EMPTY_BYTES];
    }
    let after = work.object;
    if (after !== before) {
      this.carriedOut.push(`${key}#${number}`);
      const version = { epoch, number: this.carriedOut.length };
      after = after && { ...after, version };
      if (after === undefined) this.objects.delete(key);
      else this.objects.set(key, after);
    }
    return [{ type: "operated", version: after?.version, results }, concatBytes(...work.read)];
  }
}

export class ToyOsd {
  readonly osd: OsdId;
  readonly #cluster: ToyCluster;
  readonly #waiting: ToyRequest[] = [];
  #epoch: number;

  constructor(cluster: ToyCluster, osd: OsdId) {
    this.#cluster = cluster;
    this.osd = osd;
    this.#epoch = cluster.map.epoch;
  }

  get epoch(): number {
    return this.#epoch;
  }

  /** The next epoch, or up to that one. */
  learn(epoch = Math.min(this.#epoch + 1, this.#cluster.map.epoch)): void {
    this.#epoch = epoch;
    this.#work();
  }

  receive(request: ToyRequest): void {
    this.#waiting.push(request);
    this.#work();
  }

  #work(): void {
    for (let request = this.#waiting[0]; request !== undefined; request = this.#waiting[0]) {
      const answer = this.#answerTo(request);
      if (answer === "later") return;
      this.#waiting.shift();
      if (answer !== undefined) request.answer(...answer);
    }
  }

  #answerTo({ client, message, payload }: ToyRequest): Answer | "later" | undefined {
    if (message.type !== "operate" && message.type !== "listObjects") throw new Error(message.type);
    const { pg, epoch } = message;
    if (epoch > this.#epoch) return "later";
    const cluster = this.#cluster;
    const map = cluster.mapOf(this.#epoch);
    const since = cluster.sinceOf(pg, this.#epoch);
    // For nothing else: who refused one operation and took the next of the same interval would turn their order round.
    if (situationOf(map, pg)?.acting.primary !== this.osd || epoch < since) {
      return [{ type: "retarget", epoch: map.epoch }, EMPTY_BYTES];
    }
    // The others have gone on: they acknowledge nothing of this interval any more.
    if (cluster.sinceOf(pg, cluster.map.epoch) !== since) return "later";
    return message.type === "operate"
      ? cluster.operate(client, message, payload)
      : [cluster.list(pg, message.cursor, message.limit), EMPTY_BYTES];
  }
}

export function handlerOf(osd: ToyOsd): TransportHandler<ClientMessage> {
  return {
    receive: () => {},
    answer: ({ from, message, payload }) =>
      new Promise((resolve) => {
        const answer: ToyRequest["answer"] = (answered, read) => {
          resolve({ message: answered, payload: read });
        };
        osd.receive({ client: from, message, payload, answer });
      }),
  };
}

interface Work {
  object: ToyObject | undefined;
  payload: Uint8Array;
  readonly read: Uint8Array[];
}

const NO_VERSION = { epoch: 0, number: 0 } as ObjectVersion;
const DONE: StepResult = { type: "done" };

function carryOutStep(step: ObjectStep, work: Work): StepResult {
  const { data = EMPTY_BYTES, version = NO_VERSION } = work.object ?? {};
  const refuseUnless = (holds: boolean, code: OperationFailure): void => {
    if (!holds) throw new Refusal(code);
  };
  const take = (length: number): Uint8Array => {
    const taken = work.payload.subarray(0, length);
    work.payload = work.payload.subarray(length);
    return taken;
  };
  const write = (offset: number, bytes: Uint8Array): void => {
    const written = new Uint8Array(Math.max(data.byteLength, offset + bytes.byteLength));
    written.set(data);
    written.set(bytes, offset);
    work.object = { data: written, version };
  };
  switch (step.type) {
    case "assertAbsent":
      refuseUnless(work.object === undefined, "EXISTS");
      return DONE;
    case "assertVersion":
      refuseUnless(isSameVersion(version, step.version), "MISMATCH");
      return DONE;
    case "stat":
      refuseUnless(work.object !== undefined, "NOT_FOUND");
      return { type: "stat", size: data.byteLength, version };
    case "read": {
      refuseUnless(work.object !== undefined, "NOT_FOUND");
      const bytes = data.subarray(step.offset, step.offset + step.length);
      work.read.push(bytes);
      return { type: "data", length: bytes.byteLength };
    }
    case "writeFull":
      work.object = { data: new Uint8Array(take(step.length)), version };
      return DONE;
    case "write":
      write(step.offset, take(step.length));
      return DONE;
    case "append":
      write(data.byteLength, take(step.length));
      return DONE;
    case "remove":
      refuseUnless(work.object !== undefined, "NOT_FOUND");
      work.object = undefined;
      return DONE;
    default:
      throw new Error(`toy OSDs know no ${step.type}`);
  }
}

/** Its processes end and begin anew: what it was asked before is of an interval that is over. */
export function restarted(map: OsdMap, id: number, up: boolean): OsdMap {
  const osd = osdId(id);
  const info = map.osds.get(osd);
  if (info === undefined || info.up === up) return map;
  const upFrom = up ? ((map.epoch + 1) as typeof info.upFrom) : info.upFrom;
  return { ...map, osds: new Map(map.osds).set(osd, { ...info, up, upFrom }) };
}
