import { expect, test } from "vitest";
import {
  DAEMON_GRACE_MS,
  Eligibility,
  type HostView,
  MARK_DOWN_GRACE_MS,
  QUORUM_GRACE_MS,
} from "../../../agent/address/eligibility.ts";
import { TIMEOUT_RECOVERY_MS } from "../../../cluster/base/adaptive-timeout.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";

/** Each host has one OSD, whose address is the host's name. */
function mapOf(upByHost: Record<string, boolean>) {
  const osds = Object.entries(upByHost).map(([host, up]) => ({ host, up, address: host }));
  return { osds: new Map(osds.map((osd, id) => [osdId(id), osd as OsdInfo])) };
}

function setUp() {
  let nowMs = 0;
  const eligibility = new Eligibility(
    () => nowMs,
    async (address) => address !== "unreachable",
  );
  const healthy = { host: "own", hasQuorum: true, gateway: "own", map: mapOf({ own: true }) };
  return (elapsedMs: number, changes: Partial<HostView>) => {
    nowMs += elapsedMs;
    return eligibility.findFault({ sessionTimeoutMs: 10_000, ...healthy, ...changes });
  };
}

test.each<[string, number, Partial<HostView>]>([
  ["without the quorum", QUORUM_GRACE_MS, { hasQuorum: false }],
  ["with a hung gateway", DAEMON_GRACE_MS, { gateway: "unreachable" }],
  ["with an unregistered gateway", DAEMON_GRACE_MS, { gateway: undefined }],
  [
    "on the losing side of a partition",
    DAEMON_GRACE_MS,
    { map: mapOf({ own: false, unreachable: true, third: true }) },
  ],
  ["that has no disks and is cut off", MARK_DOWN_GRACE_MS, { map: mapOf({ unreachable: true }) }],
])("a host %s becomes ineligible after its grace period", async (_, graceMs, view) => {
  const check = setUp();
  await check(0, view);
  expect(await check(graceMs / 2, {})).toBeUndefined();
  expect(await check(0, view)).toMatchObject({ isLasting: false });
  expect(await check(graceMs - 1, view)).toMatchObject({ isLasting: false });
  expect(await check(1, view)).toMatchObject({ isLasting: true });
});

test("a host whose monitors were slow gets longer to reconnect", async () => {
  const check = setUp();
  await check(0, { sessionTimeoutMs: 20_000 });
  await check(0, { hasQuorum: false });
  expect(await check(19_999, { hasQuorum: false })).toMatchObject({ isLasting: false });
  expect(await check(1, { hasQuorum: false })).toMatchObject({ isLasting: true });
});

test("a gateway that recovers by itself gets a longer grace period for a while", async () => {
  const check = setUp();
  const failFor = async (durationMs: number) => {
    await check(0, { gateway: "unreachable" });
    const fault = await check(durationMs, { gateway: "unreachable" });
    await check(0, {});
    return fault?.isLasting;
  };
  expect(await failFor(DAEMON_GRACE_MS)).toBe(true);
  expect(await failFor(DAEMON_GRACE_MS)).toBe(false);
  await check(TIMEOUT_RECOVERY_MS, {});
  expect(await failFor(DAEMON_GRACE_MS)).toBe(true);
});

test.each([
  ["another host has just died", { own: true, unreachable: true }],
  ["only its own disks have failed", { own: false, other: true }],
  ["no OSD is up, so that the dashboard stays reachable", { own: false, unreachable: false }],
])("a host stays eligible if %s", async (_, hosts) => {
  expect(await setUp()(0, { map: mapOf(hosts) })).toBeUndefined();
});
