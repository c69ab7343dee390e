import { beforeEach, expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { MAX_ACCEPTED_CONNECTIONS } from "../../../cluster/net/messenger.ts";
import { MAX_OSDS_IN_MAP } from "../../../controller/membership/boot.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { ControllerHarness } from "./controller-harness.ts";

/** 400 OSDs, for which batches are 20 ms apart. */
const MAP = buildOsdMap({ racks: 4, hosts: 10, osds: 10 });
const INTERVAL_MS = 20;

let harness: ControllerHarness;
let firstBatchAtMs: number;

function requestUpThru(osd: number): number {
  const { epoch } = harness.map;
  return harness.send(`osd.${osd}`, { type: "upThru", osd: osdId(osd), nonce: 1000 + osd, epoch });
}

/** Publishes a flag in epoch 2, and a first batch in epoch 3. */
beforeEach(() => {
  harness = new ControllerHarness({ elected: { map: MAP } });
  harness.sendCommand({ type: "flagSet", flags: ["noscrub"] });
  harness.publishAll();
  firstBatchAtMs = harness.nowMs;
  const callId = requestUpThru(0);
  harness.publishAll();
  expect(harness.responseTo(callId)).toEqual({ type: "ack", epoch: 3 });
});

function finishInterval(): void {
  harness.advance(firstBatchAtMs + INTERVAL_MS - harness.nowMs);
  harness.publishAll();
}

test("requests within the interval wait for it to end, and share one epoch", () => {
  const callIds = [1, 2, 3].map((osd) => {
    const callId = requestUpThru(osd);
    harness.publishAll();
    return callId;
  });
  expect(harness.map.epoch).toBe(3);
  expect(callIds.flatMap((callId) => harness.responseTo(callId) ?? [])).toEqual([]);
  finishInterval();
  for (const callId of callIds)
    expect(harness.responseTo(callId)).toEqual({ type: "ack", epoch: 4 });
  expect([1, 2, 3].map((osd) => harness.map.osds.get(osdId(osd))?.upThru)).toEqual([3, 3, 3]);
  expect(harness.effectsOf("publish").map(({ record }) => record.causes)).toMatchObject([
    [{ author: "ops" }],
    [{ author: "osd.0", what: expect.stringMatching(/up_thru .*1 OSD$/) }],
    [{ author: "mon.1", what: expect.stringMatching(/up_thru .*3 OSDs$/) }],
  ]);
});

test("a queued request schedules a wakeup", () => {
  harness.endBatch();
  const wakeCount = harness.effectsOf("wake").length;
  requestUpThru(1);
  expect(harness.effectsOf("wake")).toHaveLength(wakeCount + 1);
});

test("a mark-down does not wait, and the OSD's queued request is then rejected", () => {
  const [fromDownOsd, fromOther] = [requestUpThru(1), requestUpThru(2)];
  harness.sendOsdDown(1);
  harness.publishAll();
  expect(harness.map.osds.get(osdId(1))?.up).toBe(false);
  finishInterval();
  expect(harness.responseTo(fromDownOsd)).toMatchObject({ type: "rejected", code: "MISMATCH" });
  expect(harness.responseTo(fromOther)).toEqual({ type: "ack", epoch: 5 });
  expect(harness.map.osds.get(osdId(1))?.upThru).toBe(1);
});

test("a deposed controller fails the queued requests", () => {
  const callId = requestUpThru(1);
  harness.step({ type: "deposed" });
  expect(harness.responseTo(callId)).toEqual({ type: "notController" });
});

test("the controller accepts a connection from every OSD that a map can have", () => {
  expect(MAX_ACCEPTED_CONNECTIONS).toBeGreaterThan(MAX_OSDS_IN_MAP);
});
