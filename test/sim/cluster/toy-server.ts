/**
 * Objects that are served one operation after the other from memory, which is trivially right, or wrong in one way on purpose:
 * what the checkers of whole clusters are tried on.
 */
import { concatBytes, utf8 } from "../../../cluster/base/bytes.ts";
import { epoch, peerName, poolId } from "../../../cluster/base/ids.ts";
import type { OperationResult } from "../../../cluster/client/pg-queue.ts";
import type { ObjectVersion } from "../../../cluster/message/object-version.ts";
import { OBJECT_CLASSES } from "../../../osd/class/classes.ts";
import { isMutation, plan } from "../../../osd/op/plan.ts";
import {
  applyChange,
  EMPTY_OBJECT,
  rethrow,
  type ToyObject,
  toyStore,
} from "../../osd/op/fake-object.ts";
import type { ModelOperation } from "./object-model.ts";

export const TOY_BUGS = [
  "reads-old",
  "forgets-write",
  "writes-twice",
  "revives-deleted",
  "mixes-versions",
  "overtakes",
] as const;
export type ToyBug = (typeof TOY_BUGS)[number];

interface Stored {
  readonly object: ToyObject | undefined;
  readonly version: ObjectVersion;
}

const CLIENT = peerName("client.a");
const NEVER: Stored = { object: undefined, version: { epoch: epoch(0), number: 0 } };

export class ToyServer {
  readonly #versions = new Map<string, Stored[]>();
  readonly #bug: ToyBug | undefined;
  /** Whether the bug shows this time. */
  readonly #strikes: () => boolean;
  #number = 0;

  constructor(bug?: ToyBug, strikes = (): boolean => false) {
    this.#bug = bug;
    this.#strikes = strikes;
  }

  async operate(name: string, operation: ModelOperation): Promise<OperationResult> {
    const isChange = isMutation(operation.steps, OBJECT_CLASSES);
    const strikes = this.#bug !== undefined && this.#strikes();
    if (strikes && this.#bug === "writes-twice" && isChange) await this.#carryOut(name, operation);
    if (strikes && this.#bug === "revives-deleted") this.#revive(name);
    const result = await this.#carryOut(name, operation, strikes);
    if (strikes && this.#bug === "forgets-write" && isChange) this.#versions.get(name)?.pop();
    return result;
  }

  async #carryOut(
    name: string,
    { steps, payload }: ModelOperation,
    strikes = false,
  ): Promise<OperationResult> {
    const versions = this.#versions.get(name) ?? [];
    this.#versions.set(name, versions);
    const newest = versions.at(-1) ?? NEVER;
    const old = versions.at(-2) ?? newest;
    const isChange = isMutation(steps, OBJECT_CLASSES);
    const readsOld = strikes && this.#bug === "reads-old" && !isChange;
    const { object, version } = readsOld ? old : newest;
    const bytes = strikes && this.#bug === "mixes-versions" ? old.object : object;
    const done = await plan(
      {
        key: { pool: poolId(1), hash: 0, name },
        head: object && {
          version,
          size: object.data.byteLength,
          attributes: object.attributes,
        },
        close() {},
      },
      steps,
      utf8(payload),
      {
        store: {
          ...toyStore(object ?? EMPTY_OBJECT),
          readParts: toyStore(bytes ?? EMPTY_OBJECT).readParts,
        },
        onMethodError: rethrow,
        classes: OBJECT_CLASSES,
        client: CLIENT,
        wallMs: 0,
      },
    );
    if (done.type === "failed") return done;
    if (done.type === "damaged") throw new Error("nothing is damaged here");
    const { results } = done;
    const answer = { type: "done", results, data: concatBytes(...done.data, utf8("")) } as const;
    if (done.type === "read") return { ...answer, version: object && version };
    this.#number += 1;
    const next = { epoch: epoch(1), number: this.#number };
    const after = applyChange(object, done.change, done.payload);
    versions.push({ object: after, version: next });
    return { ...answer, version: after && next };
  }

  #revive(name: string): void {
    const versions = this.#versions.get(name) ?? [];
    const alive = versions.findLast(({ object }) => object !== undefined);
    if (alive !== undefined && versions.at(-1)?.object === undefined) versions.push(alive);
  }
}
