import { describe, expect, test } from "vitest";
import type { OperationResult } from "../../../client/pg-queue.ts";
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
import type { ObjectVersion } from "../../../cluster/message/object-version.ts";
import { OBJECT_CLASSES } from "../../../osd/daemon/object-classes.ts";
import { isMutation, plan } from "../../../osd/op/plan.ts";
import {
  applyChange,
  EMPTY_OBJECT,
  exactTime,
  type FakeObject,
  fakeStore,
  omapBytesOf,
  rethrow,
} from "../../osd/op/fake-object.ts";
import { ObjectHistory } from "./object-history.ts";
import type { ModelOperation } from "./object-model.ts";
import { findWriter, type LastSeen, randomOperation } from "./random-operation.ts";

const SERVER_BUGS = [
  "stale-read",
  "forgets-write",
  "writes-twice",
  "revives-deleted",
  "mixes-versions",
  "reorders-requests",
] as const;
type ServerBug = (typeof SERVER_BUGS)[number];

interface StoredVersion {
  readonly object: FakeObject | undefined;
  readonly version: ObjectVersion;
}

const CLIENT = peerName("client.a");
const ABSENT: StoredVersion = { object: undefined, version: { epoch: epoch(0), number: 0 } };

/** A serial in-memory object server, optionally with an injected bug, for testing the checker. */
class FakeServer {
  readonly #versions = new Map<string, StoredVersion[]>();
  readonly #bug: ServerBug | undefined;
  /** Decides whether the bug affects the current operation. */
  readonly #shouldTrigger: () => boolean;
  #lastSequence = 0;

  constructor(bug?: ServerBug, isBugTriggered = (): boolean => false) {
    this.#bug = bug;
    this.#shouldTrigger = isBugTriggered;
  }

  async operate(name: string, operation: ModelOperation): Promise<OperationResult> {
    const isChange = isMutation(operation.steps, OBJECT_CLASSES);
    const isBugTriggered = this.#bug !== undefined && this.#shouldTrigger();
    if (isBugTriggered && this.#bug === "writes-twice" && isChange)
      await this.#execute(name, operation);
    if (isBugTriggered && this.#bug === "revives-deleted") this.#resurrectDeleted(name);
    const result = await this.#execute(name, operation, isBugTriggered);
    if (isBugTriggered && this.#bug === "forgets-write" && isChange)
      this.#versions.get(name)?.pop();
    return result;
  }

  async #execute(
    name: string,
    { steps, payload }: ModelOperation,
    isBugTriggered = false,
  ): Promise<OperationResult> {
    const versions = this.#versions.get(name) ?? [];
    this.#versions.set(name, versions);
    const newest = versions.at(-1) ?? ABSENT;
    const old = versions.at(-2) ?? newest;
    const isChange = isMutation(steps, OBJECT_CLASSES);
    const readsOld = isBugTriggered && this.#bug === "stale-read" && !isChange;
    const { object, version } = readsOld ? old : newest;
    const bytes = isBugTriggered && this.#bug === "mixes-versions" ? old.object : object;
    const planned = await plan(
      {
        key: { pool: poolId(1), hash: 0, name },
        head: object && {
          version,
          size: object.data.byteLength,
          omapBytes: omapBytesOf(object),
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
        time: exactTime(0),
      },
    );
    if (planned.type === "failed") return planned;
    if (planned.type === "corrupt") throw new Error("unexpected corruption in the fake store");
    const { results } = planned;
    const response = {
      type: "done",
      results,
      data: concatBytes(...planned.data, utf8("")),
    } as const;
    if (planned.type === "read") return { ...response, version: object && version };
    this.#lastSequence += 1;
    const next = { epoch: epoch(1), number: this.#lastSequence };
    const after = applyChange(object, planned.change, planned.payload);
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

interface RunningCall {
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
  const running: RunningCall[] = [];
  let count = 0;
  while (count < OPERATIONS || running.length > 0) {
    const action = randomInt(prng, 3);
    if (action === 0 && running.length < MAX_IN_FLIGHT && count < OPERATIONS) {
      count += 1;
      running.push(invokeRandom(prng, history, lastSeenByObject, count));
    }
    const [next] = running.filter(({ result }) => result === undefined);
    const chosen =
      bug === "reorders-requests" ? randomPick(prng, [...running, next]) : pickNext(prng, running);
    if (action === 1 && chosen !== undefined && chosen.result === undefined) {
      chosen.result = await server.operate(chosen.object, chosen.operation);
    }
    const index = running.findIndex(({ result }) => result !== undefined);
    const finishedCall = action === 2 ? running[index] : undefined;
    if (finishedCall?.result === undefined) continue;
    running.splice(index, 1);
    if (randomChance(prng, UNKNOWN_CHANCE)) {
      history.fail(finishedCall.call, new ClusterError("TIMEOUT", "no response"));
      continue;
    }
    const outcome = history.complete(finishedCall.call, finishedCall.result);
    if (outcome?.type !== "done") continue;
    lastSeenByObject.set(finishedCall.object, {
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
): RunningCall {
  const client = randomPick(prng, CLIENTS);
  const object = randomPick(prng, OBJECTS);
  const lastSeen = lastSeenByObject.get(object) ?? { version: undefined, writer: undefined };
  const operation = randomOperation(prng, `${client}.${number}`, lastSeen);
  const call = history.invoke(client, object, operation);
  return { client, object, call, operation, result: undefined };
}

/** Picks a pending operation that is its client's oldest on that object. */
function pickNext(prng: Prng, running: readonly RunningCall[]): RunningCall | undefined {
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
    let detectedCount = 0;
    for (let seed = 1; seed <= 5; seed++) {
      detectedCount += Number([...(await generateHistory(seed, bug)).violations()].length > 0);
    }
    expect(detectedCount).toBeGreaterThanOrEqual(4);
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
