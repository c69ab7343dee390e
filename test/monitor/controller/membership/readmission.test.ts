import { expect, test } from "vitest";
import { osdId } from "../../../../cluster/base/ids.ts";
import { MembershipRun } from "./membership-run.ts";

/** The same process asks to come back. The given peers cannot reach its data port. */
function rejoin(run: MembershipRun, osd: number, ...peers: number[]) {
  return run.boot(osd, {
    nonce: run.info(osd).nonce,
    wasWronglyDown: true,
    failedChecks: failed(peers),
  });
}

function failed(peers: readonly number[]) {
  return peers.map((peer) => ({ peer: osdId(peer), direction: "inbound", port: "data" }) as const);
}

test("an OSD stays down until its check passes, also under a controller that did not mark it down", () => {
  const run = new MembershipRun();
  const reason = "data port unreachable from osd.2";
  run.takeDown(0);
  expect(rejoin(run, 0, 2)).toMatchObject({ code: "LATER", message: reason });
  expect(run.facts.unreachable).toEqual([]);
  run.passRunning(60, () => rejoin(run, 0, 2));
  expect([run.down, run.facts.unreachable]).toEqual([[0], [{ osd: 0, reason }]]);
  rejoin(run, 0);
  expect([run.down, run.facts.unreachable]).toEqual([[], []]);
});

test("a new process is held back by running peers only", () => {
  const run = new MembershipRun();
  run.takeDown(0);
  run.passRunning(1, () => {}, [4]);
  expect(run.boot(0, { failedChecks: failed([2]) }).type).toBe("refused");
  expect(run.boot(0, { failedChecks: failed([4]) }).type).toBe("edit");
});

test("nodown overrides a failed check", () => {
  const run = new MembershipRun();
  run.takeDown(0);
  run.setFlags("nodown");
  expect(rejoin(run, 0, 2).type).toBe("edit");
});

test("the delay doubles up to its limit and resets after a stable period", () => {
  const run = new MembershipRun({ options: { readmissionDelayMax: 30_000 } });
  const secondsDown = (): number => {
    run.breakLinks("data", [2, 0]);
    let seconds = 0;
    for (; seconds < 100 && rejoin(run, 0).type !== "edit"; seconds++) run.pass(1_000);
    return seconds;
  };
  expect(Array.from({ length: 4 }, secondsDown)).toEqual([5, 10, 20, 30]);
  expect(run.state.graces.size).toBe(0);
  run.pass(600_000);
  expect(secondsDown()).toBe(5);
});

test("an OSD that alone keeps two others down is marked down in their place", () => {
  const run = new MembershipRun();
  const retry = () => [2, 4].map((osd) => rejoin(run, osd, 0));
  run.takeDown(2, 4);
  run.passRunning(7, retry);
  expect(run.down).toEqual([2, 4]);
  run.passRunning(3, retry);
  expect(run.down).toEqual([0]);
});

test("an OSD that stops trying to boot is no longer listed as unreachable", () => {
  const run = new MembershipRun();
  run.breakLinks("data", [2, 0]);
  run.pass(31_000);
  expect([run.down, run.facts.unreachable]).toEqual([[0], []]);
});

test("a host that keeps two other hosts down is marked down even if it has as many OSDs", () => {
  const run = new MembershipRun();
  run.takeDown(2, 4);
  run.passRunning(10, () => [2, 4].map((osd) => rejoin(run, osd, 0, 1)));
  expect(run.down).toEqual([0, 1]);
});
