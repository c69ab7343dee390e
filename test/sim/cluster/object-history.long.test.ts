import { describe, expect, test } from "vitest";
import { concatBytes, utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { epoch, peerName, poolId } from "../../../cluster/base/ids.ts";
import {
  createPrng,
  type Prng,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import type { OperationResult } from "../../../cluster/client/pg-queue.ts";
import type { ObjectVersion } from "../../../cluster/message/object-version.ts";
import { OBJECT_CLASSES } from "../../../osd/daemon/object-classes.ts";
import { isMutation, plan } from "../../../osd/op/plan.ts";
import {
  applyChange,
  EMPTY_OBJECT,
  type FakeObject,
  fakeStore,
  rethrow,
} from "../../osd/op/fake-object.ts";
import { ObjectHistory } from "./object-history.ts";
import type { ModelOperation } from "./object-model.ts";
import { findWriter, type LastSeen, randomOperation } from "./random-operation.ts";

const SERVER_BUGS = [
  "reads-old",
  "forgets-write",
  "writes-twice",
  "revives-deleted",
  "mixes-versions",
  "overtakes",
] as const;
type ServerBug = (typeof SERVER_BUGS)[number];

interface Stored {
  readonly object: FakeObject | undefined;
  readonly version: ObjectVersion;
}

const CLIENT = peerName("client.a");
const ABSENT: Stored = { object: undefined, version: { epoch: epoch(0), number: 0 } };

/** A serial in-memory object server, optionally with an injected bug, for testing the checker. */
class FakeServer {
  readonly #versions = new Map<string, Stored[]>();
  readonly #bug: ServerBug | undefined;
  /** Decides whether the bug affects the current operation. */
  readonly #shouldTrigger: () => boolean;
  #number = 0;

  constructor(bug?: ServerBug, triggers = (): boolean => false) {
    this.#bug = bug;
    this.#shouldTrigger = triggers;
  }

  async operate(name: string, operation: ModelOperation): Promise<OperationResult> {
    const isChange = isMutation(operation.steps, OBJECT_CLASSES);
    const triggers = this.#bug !== undefined && this.#shouldTrigger();
    if (triggers && this.#bug === "writes-twice" && isChange) await this.#execute(name, operation);
    if (triggers && this.#bug === "revives-deleted") this.#resurrectDeleted(name);
    const result = await this.#execute(name, operation, triggers);
    if (triggers && this.#bug === "forgets-write" && isChange) this.#versions.get(name)?.pop();
    return result;
  }

  async #execute(
    name: string,
    { steps, payload }: ModelOperation,
    triggers = false,
  ): Promise<OperationResult> {
    const versions = this.#versions.get(name) ?? [];
    this.#versions.set(name, versions);
    const newest = versions.at(-1) ?? ABSENT;
    const old = versions.at(-2) ?? newest;
    const isChange = isMutation(steps, OBJECT_CLASSES);
    const readsOld = triggers && this.#bug === "reads-old" && !isChange;
    const { object, version } = readsOld ? old : newest;
    const bytes = triggers && this.#bug === "mixes-versions" ? old.object : object;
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
          ...fakeStore(object ?? EMPTY_OBJECT),
          readParts: fakeStore(bytes ?? EMPTY_OBJECT).readParts,
        },
        onMethodError: rethrow,
        classes: OBJECT_CLASSES,
        client: CLIENT,
        wallMs: 0,
      },
    );
    if (done.type === "failed") return done;
    if (done.type === "corrupt") throw new Error("unexpected corruption in the fake store");
    const { results } = done;
    const response = { type: "done", results, data: concatBytes(...done.data, utf8("")) } as const;
    if (done.type === "read") return { ...response, version: object && version };
    this.#number += 1;
    const next = { epoch: epoch(1), number: this.#number };
    const after = applyChange(object, done.change, done.payload);
    versions.push({ object: after, version: next });
    return { ...response, version: after && next };
  }

  #resurrectDeleted(name: string): void {
    const versions = this.#versions.get(name) ?? [];
    const alive = versions.findLast(({ object }) => object !== undefined);
    if (alive !== undefined && versions.at(-1)?.object === undefined) versions.push(alive);
  }
}

const OBJECTS = ["x", "y"];
const CLIENTS = ["c1", "c2", "c3"];
const OPERATIONS = 600;
const MAX_IN_FLIGHT = 8;
const UNKNOWN_CHANCE = 0.03;
const BUG_CHANCE = 0.05;

interface Running {
  readonly client: string;
  readonly object: string;
  readonly call: number;
  readonly operation: ModelOperation;
  result: OperationResult | undefined;
}

/**
 * Generates a history in which each operation takes effect between its invocation and response, in
 * per-client order.
 */
async function generateHistory(seed: number, bug?: ServerBug): Promise<ObjectHistory> {
  const prng = createPrng(seed);
  const history = new ObjectHistory((reason) => {
    throw new Error(reason);
  });
  const server = new FakeServer(bug, () => randomChance(prng, BUG_CHANCE));
  const lastSeenByObject = new Map<string, LastSeen>();
  const running: Running[] = [];
  let count = 0;
  while (count < OPERATIONS || running.length > 0) {
    const action = randomInt(prng, 3);
    if (action === 0 && running.length < MAX_IN_FLIGHT && count < OPERATIONS) {
      count += 1;
      running.push(invokeRandom(prng, history, lastSeenByObject, count));
    }
    const [next] = running.filter(({ result }) => result === undefined);
    const chosen =
      bug === "overtakes" ? randomPick(prng, [...running, next]) : pickNext(prng, running);
    if (action === 1 && chosen !== undefined && chosen.result === undefined) {
      chosen.result = await server.operate(chosen.object, chosen.operation);
    }
    const index = running.findIndex(({ result }) => result !== undefined);
    const ended = action === 2 ? running[index] : undefined;
    if (ended?.result === undefined) continue;
    running.splice(index, 1);
    if (randomChance(prng, UNKNOWN_CHANCE)) {
      history.fail(ended.call, new ClusterError("TIMEOUT", "no response"));
      continue;
    }
    const outcome = history.complete(ended.call, ended.result);
    if (outcome?.type !== "done") continue;
    lastSeenByObject.set(ended.object, {
      version: outcome.version,
      writer: findWriter(outcome.results),
    });
  }
  return history;
}

function invokeRandom(
  prng: Prng,
  history: ObjectHistory,
  lastSeenByObject: ReadonlyMap<string, LastSeen>,
  number: number,
): Running {
  const client = randomPick(prng, CLIENTS);
  const object = randomPick(prng, OBJECTS);
  const lastSeen = lastSeenByObject.get(object) ?? { version: undefined, writer: undefined };
  const operation = randomOperation(prng, `${client}.${number}`, lastSeen);
  const call = history.invoke(client, object, operation);
  return { client, object, call, operation, result: undefined };
}

/** Picks a pending operation that is its client's oldest on that object. */
function pickNext(prng: Prng, running: readonly Running[]): Running | undefined {
  const waiting = running.filter(({ result }) => result === undefined);
  const first = waiting.filter(
    (each) =>
      waiting.find(({ client, object }) => client === each.client && object === each.object) ===
      each,
  );
  return first.length === 0 ? undefined : randomPick(prng, first);
}

describe("the object history checker", () => {
  test("accepts histories of a correct server, even with lost responses", async () => {
    for (let seed = 1; seed <= 20; seed++) {
      expect([seed, ...(await generateHistory(seed)).violations()]).toEqual([seed]);
    }
  });

  test.each(SERVER_BUGS)("rejects histories of a server with the bug %s", async (bug) => {
    let found = 0;
    for (let seed = 1; seed <= 5; seed++) {
      found += Number([...(await generateHistory(seed, bug)).violations()].length > 0);
    }
    expect(found).toBeGreaterThanOrEqual(4);
  });

  test("accepts an existence check that follows several writes with unknown outcomes", () => {
    const history = new ObjectHistory(() => {});
    const version = (number: number) => ({ epoch: epoch(1), number });
    const append = (text: string): ModelOperation => ({
      steps: [{ type: "append", length: text.length }],
      payload: text,
      isMutation: true,
    });
    for (const text of ["a", "b"]) {
      history.fail(history.invoke("c1", "x", append(text)), new ClusterError("TIMEOUT", "late"));
    }
    const stat: ModelOperation = {
      steps: [{ type: "assertExists" }],
      payload: "",
      isMutation: false,
    };
    const read: ModelOperation = {
      steps: [{ type: "read", offset: 0, length: 9 }],
      payload: "",
      isMutation: false,
    };
    history.complete(history.invoke("c2", "x", stat), {
      type: "done",
      version: version(2),
      results: [{ type: "done" }],
      data: utf8(""),
    });
    history.complete(history.invoke("c2", "x", read), {
      type: "done",
      version: version(2),
      results: [{ type: "data", length: 2 }],
      data: utf8("ab"),
    });
    expect([...history.violations()]).toEqual([]);
  });
});
