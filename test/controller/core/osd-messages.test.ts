import { beforeEach, describe, expect, test } from "vitest";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { MAX_REQUESTS_PER_EPOCH } from "../../../cluster/map/epoch-record.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import { osdStat } from "../stats/stats-fixture.ts";
import { ControllerHarness } from "./controller-harness.ts";

const LATER = { type: "rejected", code: "LATER" } as const;
const MISMATCH = { type: "rejected", code: "MISMATCH" } as const;

let harness: ControllerHarness;

beforeEach(() => {
  harness = new ControllerHarness();
});

/** The OSD's state in each published epoch: "down", or its nonce. */
function statesOf(osd: number): (number | string)[] {
  return harness.effectsOf("publish").map(({ map }) => {
    const info = map.osds.get(osdId(osd));
    return info?.up === true ? info.nonce : "down";
  });
}

describe("a booting OSD", () => {
  test("is marked up in the next epoch", () => {
    harness.sendOsdDown(3);
    harness.publishAll();
    const callId = harness.boot(3);
    expect(harness.responseTo(callId)).toBeUndefined();
    harness.publishAll();
    expect(harness.responseTo(callId)).toEqual({ type: "ack", epoch: 3 });
    expect(statesOf(3)).toEqual(["down", 2003]);
    expect(harness.term.boots.size).toBe(0);
  });

  test("that is still up is marked down and then up in separate epochs", () => {
    const callId = harness.boot(3);
    harness.endBatch();
    harness.commit();
    expect(harness.responseTo(callId)).toBeUndefined();
    harness.endBatch();
    harness.commit();
    expect(harness.responseTo(callId)).toEqual({ type: "ack", epoch: 3 });
    expect(statesOf(3)).toEqual(["down", 2003]);
    expect(harness.map.osds.get(osdId(3))).toMatchObject({ upFrom: 3, downAt: 2 });
  });

  test("waits for its in-flight mark-down", () => {
    harness.sendOsdDown(3);
    harness.endBatch();
    const callId = harness.boot(3);
    harness.commit();
    harness.publishAll();
    expect(harness.responseTo(callId)).toEqual({ type: "ack", epoch: 3 });
    expect(statesOf(3)).toEqual(["down", 2003]);
  });

  test("supersedes a deferred boot of an earlier process", () => {
    const first = harness.boot(3);
    const second = harness.boot(3, { nonce: 3_003 });
    expect(harness.responseTo(first)).toMatchObject(LATER);
    harness.publishAll();
    expect(harness.responseTo(second)).toEqual({ type: "ack", epoch: 3 });
    expect(statesOf(3)).toEqual(["down", 3003]);
  });

  test("that restarts again gets one epoch per state change", () => {
    const first = harness.boot(3);
    harness.endBatch();
    const second = harness.boot(3, { nonce: 3_003 });
    harness.commit();
    harness.publishAll();
    expect(harness.responseTo(first)).toEqual({ type: "ack", epoch: 3 });
    expect(harness.responseTo(second)).toEqual({ type: "ack", epoch: 5 });
    expect(statesOf(3)).toEqual(["down", 2003, "down", 3003]);
  });

  test("boots once if the request is retried", () => {
    harness.sendOsdDown(3);
    harness.publishAll();
    harness.boot(3);
    harness.publishAll();
    const again = harness.boot(3);
    expect(harness.responseTo(again)).toEqual({ type: "ack", epoch: 3 });
    expect(harness.publishAll()).toBe(0);
  });

  test("is rejected immediately if its store UUID does not match", () => {
    const uuid = "11111111-0000-4000-8000-000000000000";
    expect(harness.responseTo(harness.boot(3, { uuid }))).toMatchObject(MISMATCH);
    expect(harness.term.boots.size).toBe(0);
  });

  test("gets a retryable error if its map is newer than the controller's", () => {
    const uuid = "11111111-0000-4000-8000-000000000000";
    const callId = harness.boot(3, { uuid, epoch: epoch(2) });
    expect(harness.responseTo(callId)).toMatchObject({
      ...LATER,
      message: expect.stringContaining("another controller has taken over"),
    });
    harness.sendCommand({ type: "flagSet", flags: ["noout"] });
    harness.endBatch();
    // The in-flight epoch may already be committed and visible to the OSD.
    expect(harness.responseTo(harness.boot(3, { epoch: epoch(2) }))).toBeUndefined();
  });

  test("waits while the pending epoch is full", () => {
    harness.sendCommand({ type: "flagSet", flags: ["noscrub"] });
    harness.endBatch();
    for (let index = 0; index < MAX_REQUESTS_PER_EPOCH; index++) {
      harness.sendCommand({ type: index % 2 === 0 ? "flagSet" : "flagUnset", flags: ["noout"] });
    }
    const restarted = harness.boot(3);
    expect(harness.responseTo(restarted)).toBeUndefined();
    harness.commit();
    harness.publishAll();
    harness.runFor(1_000);
    expect(harness.responseTo(restarted)).toMatchObject({ type: "ack" });
    expect(harness.map.osds.get(osdId(3))?.nonce).toBe(2003);
  });
});

describe("a deferred boot", () => {
  function bootUnderNoup(): number {
    harness.sendCommand({ type: "flagSet", flags: ["noup"] });
    harness.sendOsdDown(3);
    harness.publishAll();
    return harness.boot(3);
  }

  test("proceeds when noup is unset", () => {
    const callId = bootUnderNoup();
    harness.runFor(5_000);
    expect(harness.responseTo(callId)).toBeUndefined();
    harness.sendCommand({ type: "flagUnset", flags: ["noup"] });
    harness.publishAll();
    expect(harness.responseTo(callId)).toMatchObject({ type: "ack" });
    expect(harness.map.osds.get(osdId(3))?.up).toBe(true);
  });

  test("proceeds when the previous process loses its session", () => {
    harness.sendOsdDown(3);
    harness.publishAll();
    harness.setSession(3, 1);
    const callId = harness.boot(3, {}, { withSession: false });
    harness.runFor(2_000);
    expect(harness.responseTo(callId)).toBeUndefined();
    harness.setSession(3, 2_003);
    harness.runFor(200);
    expect(harness.responseTo(callId)).toMatchObject({ type: "ack" });
  });

  test("proceeds only after the flapping delay, even if epochs are published", () => {
    harness = new ControllerHarness({ settings: { markdownCountMax: 1, markdownPeriod: 20_000 } });
    for (let nonce = 5_000; nonce < 5_003; nonce++) {
      harness.boot(3, { nonce });
      harness.runFor(500);
      harness.sendOsdDown(3);
      harness.publishAll();
    }
    const callId = harness.boot(3, { nonce: 6_000 });
    expect(harness.responseTo(callId)).toBeUndefined();
    harness.sendCommand({ type: "flagSet", flags: ["noout"] });
    harness.runFor(2_000);
    expect(harness.responseTo(callId)).toBeUndefined();
    harness.runFor(20_000);
    expect(harness.responseTo(callId)).toMatchObject({ type: "ack" });
  });

  test("times out with LATER and is dropped", () => {
    const callId = bootUnderNoup();
    harness.runFor(29_000);
    expect(harness.responseTo(callId)).toBeUndefined();
    harness.runFor(2_000);
    expect(harness.responseTo(callId)).toMatchObject({
      ...LATER,
      message: "osd.3 cannot boot yet",
    });
    expect(harness.term.boots.size).toBe(0);
    harness.sendCommand({ type: "flagUnset", flags: ["noup"] });
    harness.publishAll();
    expect(harness.map.osds.get(osdId(3))?.up).toBe(false);
  });

  test("is superseded by a newer request from the same OSD", () => {
    const callId = bootUnderNoup();
    const next = harness.boot(3, { nonce: 9 });
    expect(harness.responseTo(callId)).toMatchObject(LATER);
    expect(harness.term.boots.size).toBe(1);
    harness.sendCommand({ type: "flagUnset", flags: ["noup"] });
    harness.publishAll();
    expect(harness.responseTo(next)).toMatchObject({ type: "ack" });
    expect(harness.map.osds.get(osdId(3))?.nonce).toBe(9);
  });
});

describe("an osdCreate request", () => {
  const create = (n: number): ControllerMessage => ({
    type: "osdCreate",
    uuid: `22222222-0000-4000-8000-00000000000${n}`,
    host: "host0",
    deviceClass: "",
    bytes: 1,
  });

  test("is idempotent and completes when the ID is published", () => {
    const calls = [harness.send("osd.0", create(1)), harness.send("osd.0", create(1))];
    harness.endBatch();
    calls.push(harness.send("osd.0", create(1)));
    for (const callId of calls) expect(harness.responseTo(callId)).toBeUndefined();
    harness.commit();
    calls.push(harness.send("osd.0", create(1)));
    for (const callId of calls) {
      expect(harness.responseTo(callId)).toEqual({ type: "osdCreated", osd: 12, epoch: 2 });
    }
    expect(harness.publishAll()).toBe(0);
  });

  test("gets a distinct ID when it shares an epoch with another", () => {
    const calls = [harness.send("osd.0", create(1)), harness.send("osd.0", create(2))];
    expect(harness.publishAll()).toBe(1);
    expect(calls.map((callId) => harness.responseTo(callId))).toMatchObject([
      { osd: 12 },
      { osd: 13 },
    ]);
  });
});

describe("requests on behalf of another OSD", () => {
  const nonce = 1_003;
  const osd = osdId(3);
  const incarnation = { osd: osdId(5), upFrom: epoch(1) };
  const messages: readonly ControllerMessage[] = [
    { type: "failure", reporter: osd, ...incarnation, kind: "silent", silentMs: 9_000 },
    { type: "alive", reporter: osd, ...incarnation },
    { type: "upThru", osd, nonce, epoch: epoch(1) },
    { type: "pgTemp", osd, nonce, entries: [] },
    { type: "pgsCreated", osd, nonce, pgs: [] },
    { type: "stopping", osd, nonce },
  ];

  test.each(messages.map((message) => [message.type, message] as const))(
    "%s is rejected and changes nothing",
    (_, message) => {
      for (const from of ["osd.4", "client.osd.3", "mon.3"]) {
        expect(harness.responseTo(harness.send(from, message))).toMatchObject({
          ...MISMATCH,
          message: expect.stringMatching(new RegExp(`^${from} .* osd.3$`)),
        });
      }
      expect(harness.publishAll()).toBe(0);
      expect(harness.term.membership.reports.size).toBe(0);
      expect(harness.responseTo(harness.send("osd.3", message))?.type).not.toBe("rejected");
    },
  );

  test("boot and stats are rejected", () => {
    const { state, responses } = harness;
    expect(state.leader?.boots.size).toBe(0);
    harness.boot(3, { osd: osdId(4) });
    harness.sendStats(3, { osd: osdId(4) });
    expect(responses.map(({ message }) => message)).toMatchObject([MISMATCH, MISMATCH]);
  });
});

describe("marking an OSD down", () => {
  test("needs failure reports from two peers", () => {
    const report = (reporter: number) =>
      harness.send(`osd.${reporter}`, {
        type: "failure",
        reporter: osdId(reporter),
        osd: osdId(3),
        upFrom: epoch(1),
        kind: "refused",
        silentMs: 0,
      });
    expect(harness.responseTo(report(5))).toEqual({ type: "ack", epoch: 1 });
    harness.runFor(1_000);
    expect(harness.map.osds.get(osdId(3))?.up).toBe(true);
    report(8);
    harness.runFor(100);
    expect(harness.map.osds.get(osdId(3))?.up).toBe(false);
    expect(harness.responseTo(report(9))).toMatchObject(MISMATCH);
  });

  test("needs only a refused probe if the session is lost", () => {
    harness.setSession(3, undefined);
    harness.advance(50);
    expect(harness.effectsOf("probe")).toMatchObject([{ osd: 3, address: "127.0.0.1:6807" }]);
    harness.step({ type: "probed", osd: osdId(3), result: "refused" });
    expect(harness.publishAll()).toBe(1);
    expect(harness.map.osds.get(osdId(3))?.up).toBe(false);
  });
});

describe("OSD state requests", () => {
  test("return the epoch that contains the change", () => {
    const thru = harness.send("osd.3", {
      type: "upThru",
      osd: osdId(3),
      nonce: 1_003,
      epoch: epoch(1),
    });
    expect(harness.responseTo(thru)).toEqual({ type: "ack", epoch: 1 });
    const stop = harness.send("osd.3", { type: "stopping", osd: osdId(3), nonce: 1_003 });
    expect(harness.responseTo(stop)).toBeUndefined();
    harness.publishAll();
    expect(harness.responseTo(stop)).toEqual({ type: "ack", epoch: 2 });
    expect(harness.events).toContain("osd.3 marked down: clean shutdown");
  });

  test("defer a shutdown if the OSD boots in the pending epoch", () => {
    harness.sendOsdDown(3);
    harness.publishAll();
    harness.boot(3);
    const stopping = { type: "stopping", osd: osdId(3), nonce: 2_003 } as const;
    expect(harness.responseTo(harness.send("osd.3", stopping))).toMatchObject(LATER);
    harness.publishAll();
    const callId = harness.send("osd.3", stopping);
    harness.publishAll();
    expect(harness.responseTo(callId)).toEqual({ type: "ack", epoch: 4 });
    expect(statesOf(3)).toEqual(["down", 2003, "down"]);
  });
});

describe("statistics", () => {
  test("are accepted only from the current incarnation with a known epoch", () => {
    expect(harness.responseTo(harness.sendStats(3))).toEqual({ type: "ack", epoch: 1 });
    expect(harness.responseTo(harness.sendStats(3, { nonce: 5 }))).toMatchObject({
      ...MISMATCH,
      message: expect.stringContaining("osd.3"),
    });
    expect(harness.responseTo(harness.sendStats(3, { epoch: epoch(2) }))).toMatchObject({
      ...LATER,
      message: expect.stringContaining("osd.3"),
    });
  });

  test("mark a full OSD in the map once", () => {
    const full = { ...osdStat({ totalBytes: 100, usedBytes: 96 }) };
    harness.sendStats(3, { stat: full });
    expect(harness.publishAll()).toBe(1);
    expect(harness.map.osds.get(osdId(3))?.fullness).toBe("full");
    harness.sendStats(3, { stat: full });
    expect(harness.publishAll()).toBe(0);
  });
});
