import { expect, test } from "vitest";
import { loadConfig } from "../../../cluster/config/config.ts";
import { Metrics } from "../../../cluster/runtime/metrics.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { osdConfig } from "../../../osd/daemon/osd-config.ts";
import { addOsdMetrics } from "../../../osd/daemon/osd-metrics.ts";
import { OsdWork } from "../../../osd/daemon/osd-work.ts";

test("a scrape has what was done until then", async () => {
  const metrics = new Metrics();
  const work = new OsdWork({ clock: realClock, settings: loadConfig(osdConfig, {}).values });
  const collect = addOsdMetrics(metrics, {
    work,
    isServing: () => true,
    space: () => ({ totalBytes: 1_000, usedBytes: 10 }),
  });
  const scrape = async (): Promise<string> => {
    collect();
    return (await metrics.expose()).text;
  };
  work.begin("write", () => "").end(100);
  work.begin("read", () => "");
  await scrape();
  work.begin("write", () => "").end(20);
  work.recovered(2, 5);
  const text = await scrape();
  for (const line of [
    "kelp_osd_serving 1",
    'kelp_osd_operations_total{kind="write"} 2',
    'kelp_osd_operation_bytes_total{kind="write"} 120',
    "kelp_osd_operations_in_flight 1",
    "kelp_osd_recovered_objects_total 2",
    'kelp_osd_background_waiting{kind="scrub"} 0',
    "kelp_osd_total_bytes 1000",
  ]) {
    expect(text.split("\n")).toContain(line);
  }
});
