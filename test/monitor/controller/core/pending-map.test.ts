import { describe, expect, test } from "vitest";
import { type Epoch, epoch, osdId } from "../../../../cluster/base/ids.ts";
import { MAX_REQUESTS_PER_EPOCH } from "../../../../cluster/map/epoch-record.ts";
import { applyIncremental, computeDigest, EMPTY_MAP } from "../../../../cluster/map/incremental.ts";
import { DEFAULT_REWEIGHT, NEW_OSD } from "../../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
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
} from "../../../../monitor/controller/core/pending-map.ts";
import { acknowledgment, proposeEdit } from "../../../../monitor/controller/core/propose-edit.ts";
import { RecentRequests } from "../../../../monitor/controller/core/recent-requests.ts";
import { edit, rejected, routineEdit } from "../../../../monitor/controller/edit/edit.ts";
import { ControllerHarness, MAP } from "./controller-harness.ts";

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

  take() {
    return startPublication(this.pipeline, WRITER, this.nowMs);
  }
}

describe("batching", () => {
  test("edits in one batch window share an epoch that records every cause and request", () => {
    const harness = new PipelineHarness();
    harness.add(1);
    harness.add(2);
    expect(harness.take()).toEqual({ completions: [] });
    harness.nowMs += BATCH_WINDOW_MS;
    const { publication } = harness.take();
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
    const map = applyIncremental(EMPTY_MAP, publication?.record.rows ?? []);
    expect([...map.osds.keys()]).toEqual([1, 2]);
    expect([map.digest, computeDigest(map)]).toEqual(Array(2).fill(publication?.record.digest));
  });

  test("routine edits are in the history but not in the cluster log", () => {
    const harness = new PipelineHarness();
    harness.add(1);
    const map = withOsd(pendingMapOf(harness.pipeline), 2);
    propose(harness.pipeline, routineEdit(map, "osd.1 notes"), { author: "osd.1" }, harness.nowMs);
    harness.nowMs += BATCH_WINDOW_MS;
    const { publication } = harness.take();
    expect(publication?.record.causes).toHaveLength(2);
    expect(publication?.logLines).toEqual(["add osd.1, by admin"]);
  });

  test("only one epoch is in flight, and the next is based on it", () => {
    const harness = new PipelineHarness();
    harness.add(1);
    harness.nowMs += BATCH_WINDOW_MS;
    expect(harness.take().publication?.record.epoch).toBe(1);
    expect(baseMapOf(harness.pipeline).epoch).toBe(1);
    harness.add(2);
    harness.nowMs += BATCH_WINDOW_MS;
    expect(harness.take()).toEqual({ completions: [] });
    finishPublication(harness.pipeline);
    const { publication } = harness.take();
    expect(publication?.record.epoch).toBe(2);
    expect([...(publication?.map.osds.keys() ?? [])]).toEqual([1, 2]);
  });

  test("a full epoch is published immediately", () => {
    const harness = new PipelineHarness();
    for (let osd = 0; osd < MAX_REQUESTS_PER_EPOCH; osd++) {
      expect(hasCapacity(harness.pipeline)).toBe(true);
      const map = withOsd(pendingMapOf(harness.pipeline), osd % 8);
      propose(harness.pipeline, edit(map, "add"), { author: "admin" }, harness.nowMs);
    }
    expect(hasCapacity(harness.pipeline)).toBe(false);
    expect(harness.take().publication?.record.causes).toHaveLength(MAX_REQUESTS_PER_EPOCH);
    expect(hasCapacity(harness.pipeline)).toBe(true);
  });

  test("edits that cancel out create no epoch", () => {
    const harness = new PipelineHarness();
    harness.add(1, 7);
    propose(harness.pipeline, edit(EMPTY_MAP, "remove"), { author: "admin" }, harness.nowMs);
    harness.nowMs += BATCH_WINDOW_MS;
    expect(harness.take()).toEqual({ completions: [{ callId: 7, response: "epoch 0" }] });
  });
});

describe("a waiting request", () => {
  test("completes only after its epoch is published", () => {
    const harness = new PipelineHarness();
    expect(harness.add(1, 7)).toEqual([]);
    harness.nowMs += BATCH_WINDOW_MS;
    expect(harness.take().completions).toEqual([]);
    expect(harness.add(2, 8)).toEqual([]);
    expect(finishPublication(harness.pipeline)).toEqual([{ callId: 7, response: "epoch 1" }]);
    harness.nowMs += BATCH_WINDOW_MS;
    harness.take();
    expect(finishPublication(harness.pipeline)).toEqual([{ callId: 8, response: "epoch 2" }]);
  });

  test("completes immediately if it is a no-op and nothing is pending", () => {
    const harness = new PipelineHarness();
    const nothing = edit(pendingMapOf(harness.pipeline), "nothing");
    const waiter = harness.waiter(7);
    expect(propose(harness.pipeline, nothing, { author: "admin", waiter }, 0)).toEqual([
      { callId: 7, response: "epoch 0" },
    ]);
  });

  test("completes with the unpublished epoch that it depends on", () => {
    const harness = new PipelineHarness();
    harness.add(1);
    expect(attachToLatestEpoch(harness.pipeline, harness.waiter(7))).toEqual([]);
    harness.nowMs += BATCH_WINDOW_MS;
    harness.take();
    expect(attachToLatestEpoch(harness.pipeline, harness.waiter(8))).toEqual([]);
    expect(finishPublication(harness.pipeline)).toEqual([
      { callId: 7, response: "epoch 1" },
      { callId: 8, response: "epoch 1" },
    ]);
  });

  test("is returned to the caller when the pipeline is abandoned", () => {
    const harness = new PipelineHarness();
    harness.add(1, 7);
    harness.nowMs += BATCH_WINDOW_MS;
    harness.take();
    harness.add(2, 8);
    expect(abandonUnpublished(harness.pipeline)).toEqual([7, 8]);
    expect([pendingMapOf(harness.pipeline), harness.take()]).toEqual([
      EMPTY_MAP,
      { completions: [] },
    ]);
  });
});

describe("an edit", () => {
  const flagged = (pending: OsdMap) => edit({ ...pending, flags: new Set(["noout"]) }, "set noout");

  function propose(
    harness: ControllerHarness,
    make: Parameters<typeof proposeEdit>[2],
    callId?: number,
  ) {
    const requester = { author: "me", ...(callId !== undefined && { callId }) };
    proposeEdit(harness.state, harness.term, make, requester, harness.nowMs);
  }

  test("without a call sends no response", () => {
    const harness = new ControllerHarness();
    propose(harness, flagged);
    propose(harness, () => rejected("INVALID", "no"));
    harness.publishAll();
    expect(harness.responses).toEqual([]);
    expect(harness.map.flags.size).toBe(1);
  });

  test("can build a custom response from its epoch", () => {
    const harness = new ControllerHarness();
    const response = (epoch: Epoch, { description }: { readonly description: string }) =>
      ({ type: "commandDone", epoch, text: description }) as const;
    proposeEdit(
      harness.state,
      harness.term,
      flagged,
      { author: "me", callId: 7 },
      harness.nowMs,
      response,
    );
    harness.publishAll();
    expect(harness.responseTo(7)).toEqual({ type: "commandDone", epoch: 2, text: "set noout" });
    expect(acknowledgment(MAP.epoch)).toEqual({ type: "taken", epoch: 1 });
  });
});

describe("RecentRequests", () => {
  test("evicts the oldest requests", () => {
    const requests = new RecentRequests(2);
    requests.add(["a", "b"], epoch(1));
    requests.add(["c"], epoch(2));
    expect([requests.epochOf("a"), requests.epochOf("b"), requests.epochOf("c")]).toEqual([
      undefined,
      1,
      2,
    ]);
  });
});
