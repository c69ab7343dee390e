import { beforeEach, describe, expect, test } from "vitest";
import { type Epoch, epoch, osdId } from "../../../cluster/base/ids.ts";
import { MAX_REQUESTS_PER_EPOCH } from "../../../cluster/map/epoch-record.ts";
import { applyIncremental, computeDigest, EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import { DEFAULT_REWEIGHT, NEW_OSD } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import {
  abandonUnpublished,
  attachToLatestEpoch,
  BATCH_WINDOW_MS,
  baseMapOf,
  createPipeline,
  finishPublication,
  hasCapacity,
  pendingMapOf,
  propose,
  startPublication,
} from "../../../controller/core/pending-map.ts";
import { proposeEdit } from "../../../controller/core/propose-edit.ts";
import { RecentRequests } from "../../../controller/core/recent-requests.ts";
import { edit, rejected, routineEdit } from "../../../controller/edit/edit.ts";
import { ControllerHarness } from "./controller-harness.ts";

const WRITER = { controller: "mon.1", wallMs: 1_000 };

const withOsd = (map: OsdMap, id: number): OsdMap => ({
  ...map,
  osds: new Map(map.osds).set(osdId(id), NEW_OSD),
  reweights: new Map(map.reweights).set(osdId(id), DEFAULT_REWEIGHT),
});

class PipelineHarness {
  readonly pipeline = createPipeline<string>(EMPTY_MAP);
  nowMs = 0;

  waiter(callId: number) {
    return { callId, respond: (epoch: Epoch) => `epoch ${epoch}` };
  }

  add(osd: number, callId?: number) {
    const map = withOsd(pendingMapOf(this.pipeline), osd);
    const waiter = callId === undefined ? {} : { waiter: this.waiter(callId) };
    const requestId = `request ${osd}`;
    return propose(
      this.pipeline,
      edit(map, `add osd.${osd}`),
      { author: "admin", requestId, ...waiter },
      this.nowMs,
    );
  }

  startPublishing() {
    return startPublication(this.pipeline, WRITER, this.nowMs);
  }
}

let harness: PipelineHarness;

beforeEach(() => {
  harness = new PipelineHarness();
});

describe("batching", () => {
  test("edits in one batch window share an epoch that records every cause and request", () => {
    harness.add(1);
    harness.add(2);
    expect(harness.startPublishing()).toEqual({ completions: [] });
    harness.nowMs += BATCH_WINDOW_MS;
    const { publication } = harness.startPublishing();
    expect(publication?.record).toMatchObject({
      epoch: 1,
      controller: "mon.1",
      wallMs: 1_000,
      causes: [
        { author: "admin", what: "add osd.1" },
        { author: "admin", what: "add osd.2" },
      ],
      requests: ["request 1", "request 2"],
    });
    expect(publication?.record.results).toHaveLength(2);
    const map = applyIncremental(EMPTY_MAP, publication?.record.entries ?? []);
    expect([...map.osds.keys()]).toEqual([1, 2]);
    expect([map.digest, computeDigest(map)]).toEqual(Array(2).fill(publication?.record.digest));
  });

  test("routine edits are in the history but not in the cluster log", () => {
    harness.add(1);
    const map = withOsd(pendingMapOf(harness.pipeline), 2);
    propose(harness.pipeline, routineEdit(map, "osd.1 notes"), { author: "osd.1" }, harness.nowMs);
    harness.nowMs += BATCH_WINDOW_MS;
    const { publication } = harness.startPublishing();
    expect(publication?.record.causes).toHaveLength(2);
    expect(publication?.logLines).toEqual(["add osd.1, by admin"]);
  });

  test("only one epoch is in flight, and the next is based on it", () => {
    harness.add(1);
    harness.nowMs += BATCH_WINDOW_MS;
    expect(harness.startPublishing().publication?.record.epoch).toBe(1);
    expect(baseMapOf(harness.pipeline).epoch).toBe(1);
    harness.add(2);
    harness.nowMs += BATCH_WINDOW_MS;
    expect(harness.startPublishing()).toEqual({ completions: [] });
    finishPublication(harness.pipeline);
    const { publication } = harness.startPublishing();
    expect(publication?.record.epoch).toBe(2);
    expect([...(publication?.map.osds.keys() ?? [])]).toEqual([1, 2]);
  });

  test("a full epoch is published immediately", () => {
    for (let osd = 0; osd < MAX_REQUESTS_PER_EPOCH; osd++) {
      expect(hasCapacity(harness.pipeline)).toBe(true);
      const map = withOsd(pendingMapOf(harness.pipeline), osd % 8);
      propose(harness.pipeline, edit(map, "add"), { author: "admin" }, harness.nowMs);
    }
    expect(hasCapacity(harness.pipeline)).toBe(false);
    expect(harness.startPublishing().publication?.record.causes).toHaveLength(
      MAX_REQUESTS_PER_EPOCH,
    );
    expect(hasCapacity(harness.pipeline)).toBe(true);
  });
});

describe("a waiting request", () => {
  test("completes only after its epoch is published", () => {
    expect(harness.add(1, 7)).toEqual([]);
    harness.nowMs += BATCH_WINDOW_MS;
    expect(harness.startPublishing().completions).toEqual([]);
    expect(harness.add(2, 8)).toEqual([]);
    expect(finishPublication(harness.pipeline)).toEqual([{ callId: 7, response: "epoch 1" }]);
    harness.nowMs += BATCH_WINDOW_MS;
    harness.startPublishing();
    expect(finishPublication(harness.pipeline)).toEqual([{ callId: 8, response: "epoch 2" }]);
  });

  test("completes with the unpublished epoch that it depends on", () => {
    harness.add(1);
    expect(attachToLatestEpoch(harness.pipeline, harness.waiter(7))).toEqual([]);
    harness.nowMs += BATCH_WINDOW_MS;
    harness.startPublishing();
    expect(attachToLatestEpoch(harness.pipeline, harness.waiter(8))).toEqual([]);
    expect(finishPublication(harness.pipeline)).toEqual([
      { callId: 7, response: "epoch 1" },
      { callId: 8, response: "epoch 1" },
    ]);
  });

  test("is returned to the caller when the pipeline is abandoned", () => {
    harness.add(1, 7);
    harness.nowMs += BATCH_WINDOW_MS;
    harness.startPublishing();
    harness.add(2, 8);
    expect(abandonUnpublished(harness.pipeline)).toEqual([7, 8]);
    expect([pendingMapOf(harness.pipeline), harness.startPublishing()]).toEqual([
      EMPTY_MAP,
      { completions: [] },
    ]);
  });
});

test("an edit without a call ID sends no response", () => {
  const controller = new ControllerHarness();
  const { state, term, nowMs } = controller;
  const setNoout = (pending: OsdMap) =>
    edit({ ...pending, flags: new Set(["noout"]) }, "set noout");
  proposeEdit(state, term, setNoout, { author: "admin" }, nowMs);
  proposeEdit(state, term, () => rejected("INVALID", "no"), { author: "admin" }, nowMs);
  controller.publishAll();
  expect(controller.responses).toEqual([]);
  expect(controller.map.flags.size).toBe(1);
});

test("RecentRequests evicts the oldest requests", () => {
  const requests = new RecentRequests(2);
  requests.add({ requests: ["a", "b"], epoch: epoch(1) });
  requests.add({ requests: ["c"], epoch: epoch(2) });
  expect(["a", "b", "c"].map((id) => requests.find(id)?.epoch)).toEqual([undefined, 1, 2]);
});
