import { expect, test } from "vitest";
import { Demand, requireSpace } from "../../../admin/cluster/restore-space.ts";
import type { OperationContext } from "../../../admin/core/context.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";

function check(bytes: number, row: object) {
  const response = { rows: [{ pool: 1, name: "data", ...row }], status: { totalBytes: 0 } };
  const context = { map: async () => EMPTY_MAP, request: async () => response };
  return requireSpace(context as unknown as OperationContext, new Demand().add("data", bytes));
}

test("unknown free space delays a restore only if it adds data", async () => {
  await expect(check(1, {})).rejects.toMatchObject({ code: "TIMEOUT" });
  await check(0, {});
});

test("a pool's quota limits a restore", async () => {
  const row = { maxAvailBytes: 1_000, storedBytes: 60, quotaBytes: 100 };
  await expect(check(41, row)).rejects.toMatchObject({ code: "FULL" });
  await check(40, row);
});
