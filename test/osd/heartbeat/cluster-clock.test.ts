import { expect, onTestFinished, test } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { NEW_OSD } from "../../../cluster/map/osd-info.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { callIndex } from "../../../gateway/store/operation.ts";
import { ClusterClock } from "../../../osd/heartbeat/cluster-clock.ts";
import { OsdFixture } from "../daemon/osd-fixture.ts";

const NOW = Date.UTC(2026, 0, 1);
const ERROR_MS = 60 * 86_400_000;
const [SLOW, FAST] = [NOW - ERROR_MS, NOW + ERROR_MS];

/** Each letter of `hosts` is the host of one OSD. */
function mapOf(hosts: string) {
  return {
    osds: new Map([...hosts].map((host, id) => [osdId(id), { ...NEW_OSD, born: epoch(1), host }])),
  };
}

/** Returns the clock of osd.0, which has heard from the OSDs that have a time. */
function createClock(hosts: string, times: readonly number[]) {
  const local = { nowMs: 0, wallMs: times[0] ?? 0 };
  const clock = new ClusterClock({ nowMs: () => local.nowMs, wallMs: () => local.wallMs }, "a");
  clock.setMap(mapOf(hosts));
  for (const [id, wallMs] of times.entries()) clock.recordReading(osdId(id), wallMs);
  return { clock, local };
}

test.each([
  ["a fast local clock", "abc", [FAST, NOW, NOW], NOW, NOW],
  ["a slow local clock", "abc", [SLOW, NOW, NOW], NOW, NOW],
  ["many OSDs on the local host", "aaabc", [FAST, FAST, FAST, NOW, NOW], NOW, NOW],
  ["many OSDs on another host", "abccc", [NOW, NOW, FAST, FAST, FAST], NOW, NOW],
  ["two hosts that disagree", "ab", [FAST, NOW], NOW, FAST],
  ["a slow clock and a silent host", "abc", [SLOW, NOW], SLOW, NOW],
  ["a clock within the allowed skew", "abc", [NOW + 9, NOW, NOW], NOW, NOW + 9],
  ["outdated readings", "abcdefgh", [FAST, FAST, FAST, FAST, NOW, NOW, NOW, NOW], NOW, NOW],
  ["a single host", "aa", [NOW], NOW, NOW],
])("encloses the true time with %s", (_, hosts, times, earliestMs, wallMs) => {
  expect(createClock(hosts, times).clock.read()).toEqual({ earliestMs, wallMs, isConfirmed: true });
});

test("outvotes a clock step without a new reading", () => {
  const { clock, local } = createClock("abc", [NOW, NOW, NOW]);
  Object.assign(local, { nowMs: 5, wallMs: FAST });
  expect(clock.read()).toMatchObject({ earliestMs: NOW + 5, wallMs: NOW + 5 });
});

test("is unconfirmed until another host responds", () => {
  expect(createClock("aab", [FAST, FAST]).clock.read().isConfirmed).toBe(false);
});

test("forgets a host that has left the cluster", () => {
  const { clock } = createClock("ab", [NOW, SLOW]);
  clock.setMap(mapOf("a"));
  expect(clock.read()).toEqual({ earliestMs: NOW, wallMs: NOW, isConfirmed: true });
});

test("a running primary ignores a step of its clock", async () => {
  const fixture = await OsdFixture.start();
  onTestFinished(() => fixture.stop());
  const ids = [0, 1, 2].map(osdId);
  let stepped: number | undefined;
  for (const id of ids) {
    const wallMs = () => Date.now() + (id === stepped ? ERROR_MS : 0);
    await fixture.startOsd(id, { clock: { ...realClock, wallMs } });
  }
  const patience = { timeout: 20_000 };
  await expect
    .poll(() => [...fixture.osds.values()].every(({ osd }) => osd.isUp), patience)
    .toBe(true);
  const pool = await fixture.createPool("index", 1);
  await expect.poll(() => fixture.isClean(pool, 1), patience).toBe(true);
  const client = await fixture.client();
  const isPrimary = (id: number) =>
    [...(fixture.osds.get(osdId(id))?.osd.pgs ?? [])].some(({ primary }) => primary);
  const readTime = () => callIndex(client, { pool, object: "any" }, indexClass.clusterTime, {});
  // The response to a read waits for leases, which bring the replicas' clocks.
  await readTime();
  stepped = ids.find(isPrimary);
  expect(stepped).toBeDefined();
  const time = await readTime();
  for (const timeMs of Object.values(time))
    expect(Math.abs(timeMs - Date.now())).toBeLessThan(60_000);
});
