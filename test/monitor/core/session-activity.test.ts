import { expect, test } from "vitest";
import { type Core, withSession } from "./lone-core.ts";

const PING = 11;

function reports(core: Core): number {
  const { length } = core.told("touched");
  core.effects.length = 0;
  return length;
}

test("a leader is told of a sign of life until it has had a later acknowledgement", () => {
  const core = withSession();
  core.heartbeat(2);
  core.heartbeat(2);
  reports(core);
  core.pass(100);
  core.ask(1, -2, PING);
  for (const backed of [false, false, true, true]) core.heartbeat(2, { backed });
  expect(reports(core)).toBe(2);
});

test("another leader is told what the one before it may not have heard", () => {
  const core = withSession();
  core.heartbeat(2);
  core.heartbeat(2);
  core.ask(1, -2, PING);
  core.heartbeat(2);
  reports(core);
  core.heartbeat(2, { round: 2, from: 3, backed: false });
  expect(core.told("touched").map(({ to }) => to)).toEqual([3]);
});
