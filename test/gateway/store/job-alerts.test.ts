import { expect, test } from "vitest";
import { assert } from "../../../cluster/base/assert.ts";
import { jobReport } from "../../../cluster/message/job-report.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { JobAlerts } from "../../../gateway/store/job-alerts.ts";

test("counts every alert but truncates the report to fit in a znode", () => {
  const alerts = new JobAlerts();
  for (let count = 0; count < 500; count++) alerts.raise("GC_FAILED", `x${"🌿".repeat(1_000)}`);
  expect(alerts.all).toMatchObject([{ code: "GC_FAILED", count: 500 }]);
  expect(encode(jobReport, { alerts: alerts.all }).byteLength).toBeLessThan(64 << 10);
});

test("catches errors, but not failed assertions", async () => {
  const alerts = new JobAlerts();
  await alerts.isolate("GC_FAILED", "shard 1", () => Promise.reject(new Error("corrupt")));
  const broken = alerts.isolate("GC_FAILED", "shard 2", async () => assert(false, "invariant"));
  await expect(broken).rejects.toThrow("invariant");
  expect(alerts.all).toEqual([{ code: "GC_FAILED", count: 1, details: ["shard 1: corrupt"] }]);
});
