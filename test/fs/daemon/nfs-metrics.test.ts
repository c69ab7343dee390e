import { expect, test } from "vitest";
import { LoadMeter } from "../../../cluster/coordination/load-meter.ts";
import { Metrics } from "../../../cluster/runtime/metrics.ts";
import { addNfsMetrics, type ServerState } from "../../../fs/daemon/nfs-metrics.ts";

test("reports the failed and the largest of many file systems", async () => {
  const all = Array.from({ length: 4_096 }, (_, at) => ({
    name: `fs${at}`,
    hasFailed: at === 3_000,
    usage: { usedBytes: at, inodeCount: 1 },
  }));
  const exports = { list: () => all, currentState: { counts: { locks: 7 } } };
  const serving = { exports, server: { budget: {} } } as unknown as ServerState["serving"];
  const metrics = new Metrics();
  addNfsMetrics(metrics, { group: "default", isActive: true, serving }, new LoadMeter());
  const lines = (await metrics.expose()).text.split("\n");
  expect(lines.filter((line) => line.includes("{file_system="))).toHaveLength(300);
  expect(lines).toContain('kelp_nfs_file_system_up{file_system="fs3000"} 0');
  expect(lines).toContain('kelp_nfs_file_system_used_bytes{file_system="fs4095"} 4095');
  expect(lines).toContain("kelp_nfs_locks 7");
});
