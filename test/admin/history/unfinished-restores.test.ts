import { expect, test } from "vitest";
import { readNeededStates } from "../../../admin/history/unfinished-restores.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";

test("H16: a damaged record protects only earlier states, and only for 14 days", async () => {
  const mtime = 100 * DAY_MS;
  const listNeededDays = async (ageDays: number) => {
    const client = {
      clock: { nowMs: () => realClock.nowMs(), wallMs: () => mtime + ageDays * DAY_MS },
      sync: async () => {},
      getData: async () => ({ data: Buffer.from("damaged"), stat: { mtime } }),
    };
    const isNeeded = await readNeededStates(client as unknown as ZooKeeperClient, "fs:share");
    return [1, 100, 101].filter((day) => isNeeded(day * DAY_MS));
  };
  expect(await listNeededDays(13)).toEqual([1, 100]);
  expect(await listNeededDays(15)).toEqual([]);
});
