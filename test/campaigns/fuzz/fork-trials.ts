/** Fuzzes the OSD's steps on forks, with an intact fork index and with a forged one. */
import assert from "node:assert/strict";
import {
  type Prng,
  randomBytes,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import {
  encodeForks,
  FORK_ATTRIBUTE,
  FORK_BLOCK_SIZE,
  type Fork,
  MAX_FORK_SIZE,
  NO_SLOT,
} from "../../../cluster/message/fork-index.ts";
import { MAX_OBJECT_SIZE, type ObjectStep, objectStep } from "../../../cluster/message/osd-op.ts";
import { decode, encode, list } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { objectChange } from "../../../osd/types/object-change.ts";
import {
  applyChange,
  EMPTY_OBJECT,
  type FakeObject,
  planFake,
  VERSION,
} from "../../osd/op/fake-object.ts";
import { mutateBinary } from "./mutate.ts";
import { encodeInput, type RunTrial } from "./trial.ts";

const stepList = list(objectStep, { max: 16 });
const STORED_SLOTS = 7;
const FORKS: readonly Fork[] = [
  { id: 2, size: 5 * FORK_BLOCK_SIZE - 100, slots: Uint16Array.of(0, 5, 2, NO_SLOT, 6) },
  { id: 1, size: 3 * FORK_BLOCK_SIZE - 100, slots: Uint16Array.of(0, 4, 2) },
  { id: 0, size: 4 * FORK_BLOCK_SIZE, slots: Uint16Array.of(0, 1, 2, 3) },
];
const FORGED_SLOTS = [0, 2, 5, STORED_SLOTS - 1, STORED_SLOTS, 64, 5_000, NO_SLOT - 1, NO_SLOT];
const FORGED_SIZES = [0, 1, 70 * FORK_BLOCK_SIZE, MAX_FORK_SIZE, MAX_FORK_SIZE + 1];

const READ: ObjectStep = { type: "read", offset: 0, length: MAX_FORK_SIZE };
const DATA_STEPS: readonly ObjectStep[] = [
  READ,
  { type: "assertMinSize", size: 1 },
  { type: "write", offset: 4_000, length: 5_000 },
  { type: "write", offset: 30_000, length: 10 },
  { type: "writeFull", length: 5_000 },
  { type: "append", length: 5_000 },
  { type: "zero", offset: 100, length: 9_000 },
  { type: "truncate", size: 5_000 },
  { type: "truncate", size: 50_000 },
  { type: "remove" },
];
const OTHER_STEPS: readonly ObjectStep[] = [
  { type: "removeForks" },
  { type: "create", isExclusive: false },
  { type: "setAttributes", attributes: new Map([[FORK_ATTRIBUTE, encodeForks([])]]) },
  { type: "removeAttributes", names: [FORK_ATTRIBUTE] },
];

/** An operation changes at most one fork, unless it deletes all of them (invariant O18). */
function fuzzSteps(first: ObjectStep): RunTrial {
  return async (trial) => {
    const { prng, isIntact } = trial;
    const before = createObject(prng, encodeForks(FORKS));
    const pickStep = () => randomPick(prng, randomChance(prng, 0.9) ? DATA_STEPS : OTHER_STEPS);
    let steps: readonly ObjectStep[] = [
      first,
      ...Array.from({ length: isIntact ? 0 : randomInt(prng, 4) }, pickStep),
    ];
    try {
      steps = decode(stepList, encodeInput(trial, stepList, steps));
    } catch (error) {
      if (error instanceof CodecError) return false;
      throw error;
    }
    const { plan, after } = await operate(before, steps);
    if (plan.type === "failed") return false;
    if (!after?.attributes.has(FORK_ATTRIBUTE) && steps.some(({ type }) => type === "removeForks"))
      return true;
    const addressed = steps.find((step) => "id" in step)?.id ?? 0;
    for (const { id } of FORKS.filter((each) => each.id !== addressed))
      assert((await readFork(before, id)).equals(await readFork(after, id)), `fork ${id} changed`);
    return true;
  };
}

/** Operations on a forged index may fail or return wrong data, but the object can still be deleted. */
const fuzzIndex: RunTrial = async (trial) => {
  const { prng, isIntact } = trial;
  trial.bytes = isIntact ? encodeForks(FORKS) : forgeIndex(prng);
  let object: FakeObject | undefined = createObject(prng, trial.bytes);
  let isAccepted = false;
  for (let count = 0; count < 4; count++) {
    const { id } = randomPick(prng, FORKS);
    const first: ObjectStep = randomChance(prng, 0.5)
      ? { type: "useFork", id }
      : { type: "createFork", id: 3, source: id };
    const { plan, after } = await operate(object, [
      first,
      isIntact ? { type: "stat" } : randomPick(prng, DATA_STEPS),
    ]);
    isAccepted ||= plan.type !== "failed";
    object = after;
  }
  assert.equal((await operate(object, [{ type: "removeForks" }])).after, undefined);
  return isAccepted;
};

function forgeIndex(prng: Prng): Uint8Array {
  if (randomChance(prng, 0.3)) return mutateBinary(prng, encodeForks(FORKS));
  const forge = (value: number, others: readonly number[]) =>
    randomChance(prng, 0.15) ? randomPick(prng, others) : value;
  return encodeForks(
    FORKS.map(({ id, size, slots }) => ({
      id: forge(id, [0, 1, 2, 3]),
      size: forge(size, FORGED_SIZES),
      slots: slots.map((slot) => forge(slot, FORGED_SLOTS)),
    })),
  );
}

function createObject(prng: Prng, index: Uint8Array): FakeObject {
  const data = randomBytes(prng, STORED_SLOTS * FORK_BLOCK_SIZE - 100);
  return { ...EMPTY_OBJECT, data, attributes: new Map([[FORK_ATTRIBUTE, index]]) };
}

/** Throws if planning does, or if the change could not be replicated or applied. */
async function operate(object: FakeObject | undefined, steps: readonly ObjectStep[]) {
  let payloadSize = 0;
  for (const step of steps)
    if (step.type === "write" || step.type === "writeFull" || step.type === "append")
      payloadSize += step.length;
  const payload = Buffer.alloc(Math.min(payloadSize, MAX_FORK_SIZE + 1), "written");
  const plan = await planFake(object, steps, { payload });
  if (plan.type !== "change") return { plan, after: object };
  assert(plan.change.size <= MAX_OBJECT_SIZE, `the object grew to ${plan.change.size} bytes`);
  const change = decode(objectChange, encode(objectChange, { version: VERSION, ...plan.change }));
  return { plan, after: applyChange(object, change, plan.payload) };
}

async function readFork(object: FakeObject | undefined, id: number): Promise<Buffer> {
  const { plan } = await operate(object, [{ type: "useFork", id }, READ]);
  assert(plan.type === "read", `fork ${id} is unreadable`);
  return Buffer.concat(plan.data);
}

export const FORK_TRIALS = {
  ForkUse: fuzzSteps({ type: "useFork", id: 1 }),
  ForkCreate: fuzzSteps({ type: "createFork", id: 3, source: 2 }),
  ForkOriginal: fuzzSteps({ type: "stat" }),
  ForkRemoveAll: fuzzSteps({ type: "removeForks" }),
  ForkForgedIndex: fuzzIndex,
};
