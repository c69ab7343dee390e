/** Fuzzes forks, batched calls, and the bucket index methods for copies, pending versions and history. */
import { deepStrictEqual } from "node:assert";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { type ClassMethod, call, decodeOutput } from "../../../client/class/class-method.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { CallStep } from "../../../cluster/message/osd-op.ts";
import { auditShard } from "../../osd/class/bucket-index/history-audit.ts";
import {
  AUTHORIZED,
  BUCKET,
  CURRENT,
  IndexFixture,
  inline,
  NO_DETAILS,
  striped,
  summaryOf,
} from "../../osd/class/bucket-index/index-fixture.ts";
import { FORK_TRIALS } from "./fork-trials.ts";
import { encodeInput, type RunTrial, trialTarget } from "./trial.ts";

const replication = { epoch: "e", term: 0, isReplica: false };
const SHARD = { bucket: BUCKET, generation: 2, versioning: "enabled", replication } as const;
const KEY = { ...AUTHORIZED, ...SHARD, key: "a", idSuffix: "suffix" };
const PAGE = { ...SHARD, from: EMPTY_BYTES, prefix: "", delimiter: "", limit: 10 };
const BACKFILL = { ...SHARD, at: EMPTY_BYTES };
const lock = { retention: { mode: "COMPLIANCE", untilMs: 2e12 }, hasLegalHold: true } as const;
const PUT = {
  ...KEY,
  summary: summaryOf("x", 1),
  details: NO_DETAILS,
  data: inline("x"),
  extras: { lock },
};
const copy = { id: "0000000000000005a", modifiedAtMs: 5, sequence: 5, revision: 6 };

/** A method may refuse its input, but must not throw, or lose the shard's locked version. */
function fuzzMethod<Input>(method: ClassMethod<Input, unknown>, valid: NoInfer<Input>): RunTrial {
  return async (trial) => {
    const shard = await IndexFixture.start();
    await shard.callOk(indexClass.put, {
      ...PUT,
      copy: { ...copy, id: "null", sequence: 1, revision: 0 },
    });
    await shard.callOk(indexClass.backfillPending, BACKFILL);
    const input = encodeInput(trial, method.input, valid);
    const outcome = await shard.operate([{ ...call(method, valid), input }]);
    if (Array.isArray(outcome)) decodeOutput(method, outcome[0]);
    else assert(outcome.code !== "CLASS_FAILED", outcome.detail);
    await shard.callOk(indexClass.listPending, PAGE);
    await shard.callOk(indexClass.listVersions, PAGE);
    const selector = { type: "null" } as const;
    const { version } = await shard.callOk(indexClass.get, { ...KEY, selector });
    const { untilMs = 0 } = version.extras?.lock?.retention ?? {};
    assert(untilMs >= lock.retention.untilMs, "the retention was shortened");
    return Array.isArray(outcome);
  };
}

/** A batch either fails as a whole, or has the results and effects of its calls (invariant G46). */
function fuzzBatch<Input>(method: ClassMethod<Input, unknown>, valid: NoInfer<Input>): RunTrial {
  return async (trial) => {
    const [batched, serial] = [await IndexFixture.start(), await IndexFixture.start()];
    for (const shard of [batched, serial]) await shard.callOk(indexClass.put, PUT);
    const intact = call(method, valid);
    const steps = [intact, { ...intact, input: encodeInput(trial, method.input, valid) }, intact];
    const results = await batched.operate(
      steps.map((step): CallStep => ({ ...step, type: "tryCall" })),
    );
    if (!Array.isArray(results)) {
      assert(results.code !== "CLASS_FAILED", results.detail);
      return false;
    }
    for (const [at, step] of steps.entries()) {
      const alone = await serial.operate([step]);
      const expected = Array.isArray(alone) ? alone[0] : { type: "refused", detail: alone.detail };
      deepStrictEqual(results[at], expected);
    }
    deepStrictEqual(batched.object, serial.object);
    return results.every(({ type }) => type === "output");
  };
}

const POLICY = { bucket: BUCKET, generation: 1, periodMs: 1_000 };
const CHANGES = { bucket: BUCKET, from: EMPTY_BYTES, until: Buffer.from("z") };

/** Whatever the input, each stripe keeps exactly one owner (invariant H3). */
function fuzzHistory<Input>(method: ClassMethod<Input, unknown>, valid: NoInfer<Input>): RunTrial {
  return async (trial) => {
    const shard = await IndexFixture.start();
    await shard.callOk(indexClass.configureHistory, POLICY);
    for (const id of ["first", "second"]) {
      await shard.recordIntent("a", id);
      await shard.put("a", id, { data: striped(id, 1), size: 1 });
    }
    shard.wallMs += 2 * POLICY.periodMs;
    const input = encodeInput(trial, method.input, valid);
    const outcome = await shard.operate([{ ...call(method, valid), input }]);
    if (Array.isArray(outcome)) decodeOutput(method, outcome[0]);
    else assert(outcome.code !== "CLASS_FAILED", outcome.detail);
    const { referenced, queued } = await auditShard(shard);
    deepStrictEqual([...referenced, ...queued].sort(), ["first", "second"]);
    assert(referenced.includes("second"), "the current version has lost its data");
    return Array.isArray(outcome);
  };
}

export const indexTarget = trialTarget({
  ...FORK_TRIALS,
  IndexBatchGet: fuzzBatch(indexClass.get, { ...KEY, selector: CURRENT }),
  // The index bounds only the size of a copy. A gateway measures that of any other version.
  IndexBatchPut: fuzzBatch(indexClass.put, { ...PUT, copy }),
  IndexBatchRemove: fuzzBatch(indexClass.remove, { ...KEY, selector: CURRENT, owner: "a" }),
  IndexConfigure: fuzzMethod(indexClass.configure, { ...SHARD, generation: 3 }),
  IndexPutCopy: fuzzMethod(indexClass.put, { ...PUT, copy }),
  IndexImport: fuzzMethod(indexClass.put, {
    ...PUT,
    copy: { id: "null", modifiedAtMs: 5, orderTimeMs: 6 },
  }),
  IndexCopyMarker: fuzzMethod(indexClass.remove, { ...KEY, selector: CURRENT, owner: "a", copy }),
  IndexUpdateCopy: fuzzMethod(indexClass.updateCopy, {
    ...KEY,
    sequence: 1,
    revision: 9,
    tags: EMPTY_BYTES,
    lock,
    clearsExpiry: true,
  }),
  IndexRaise: fuzzMethod(indexClass.raiseVersion, { ...KEY, sequence: 1, to: 9, isCopy: true }),
  IndexListPending: fuzzMethod(indexClass.listPending, { ...PAGE, until: Buffer.from("z") }),
  IndexBackfill: fuzzMethod(indexClass.backfillPending, {
    ...BACKFILL,
    generation: 3,
    replication: { ...replication, epoch: "f" },
  }),
  IndexConfigureHistory: fuzzHistory(indexClass.configureHistory, {
    ...POLICY,
    generation: 2,
    heldFromMs: 2e6,
  }),
  IndexReadStamp: fuzzHistory(indexClass.readStamp, CHANGES),
  IndexListChanges: fuzzHistory(indexClass.listChanges, { ...CHANGES, limit: 1 }),
  IndexReadPast: fuzzHistory(indexClass.readPast, { ...KEY, ref: { id: "null", from: 1 } }),
  IndexRevive: fuzzHistory(indexClass.revive, { ...PUT, holder: 3 }),
  IndexExpireChanges: fuzzHistory(indexClass.expireChanges, {
    ...POLICY,
    horizonMs: 2e6,
    from: Buffer.from("a"),
  }),
  IndexPurgeChanges: fuzzHistory(indexClass.purgeChanges, {
    ...CHANGES,
    untilMs: 2e6,
    isWholeBucket: true,
  }),
  IndexSettle: fuzzMethod(indexClass.settlePending, {
    ...KEY,
    epoch: "e",
    outcomes: [{ key: "a", sequence: 1, revision: 0, state: "failed", error: "e", receipt: "r" }],
  }),
});
