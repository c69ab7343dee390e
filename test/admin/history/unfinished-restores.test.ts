import { expect, test } from "vitest";
import {
  listUnfinishedRestores,
  MAX_UNFINISHED_RESTORES,
  readNeededStates,
  recordRestore,
} from "../../../admin/history/unfinished-restores.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";

/** The record was last written on day 100. */
function setUpDamagedRecord() {
  const time = { day: 100 };
  const wallMs = () => time.day * DAY_MS;
  let node = { data: Uint8Array.of(255) as Uint8Array, stat: { mtime: wallMs() } };
  const client = {
    clock: { nowMs: () => realClock.nowMs(), wallMs },
    sync: async () => {},
    getData: async () => node,
    async setData(_: string, data: Uint8Array) {
      node = { data, stat: { mtime: wallMs() } };
    },
  } as unknown as ZooKeeperClient;
  const listNeededDays = async (day: number) => {
    time.day = day;
    const isNeeded = await readNeededStates(client, "fs:share");
    return [1, 100, 101, 102].filter((each) => isNeeded(each * DAY_MS));
  };
  return { client, time, listNeededDays };
}

test("H16: a damaged record protects only earlier states, and only for 14 days", async () => {
  const { listNeededDays } = setUpDamagedRecord();
  expect(await listNeededDays(113)).toEqual([1, 100]);
  expect(await listNeededDays(115)).toEqual([]);
});

test("H16: later restores neither end nor prolong the protection of a damaged record", async () => {
  const { client, time, listNeededDays } = setUpDamagedRecord();
  time.day = 110;
  for (let count = 0; count < MAX_UNFINISHED_RESTORES; count++)
    await recordRestore(client, "fs:share", `folder${count}`, 102 * DAY_MS);
  expect(await listNeededDays(113)).toEqual([1, 100, 102]);
  expect(await listUnfinishedRestores(client)).toBeUndefined();
  expect(await listNeededDays(115)).toEqual([102]);
  expect(await listUnfinishedRestores(client)).toHaveLength(MAX_UNFINISHED_RESTORES - 1);
});
