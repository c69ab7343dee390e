import { expect, test } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { LoadMeter } from "../../../cluster/coordination/load-meter.ts";
import { LoadReporter } from "../../../cluster/coordination/load-reporter.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import { LOAD_INTERVAL_MS, LOAD_MESSAGES } from "../../../cluster/message/load.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";

test("counts a busy client exactly among 100,000 others, and forgets most of those", () => {
  const meter = new LoadMeter();
  meter.recordRequest({ protocol: "s3", client: "early" }, 0, 1, false);
  for (let count = 0; count < 100_000; count++) {
    meter.recordRequest({ protocol: "s3", client: `${count}` }, 1, 1, false);
    if (count % 100 === 0) meter.recordRequest({ protocol: "s3", client: "busy" }, 5, 1, false);
  }
  meter.recordBytes({ protocol: "s3", client: "early" }, 1e6);
  const { protocols, consumers } = meter.take();
  expect(protocols).toMatchObject([{ requests: 101_001 }]);
  expect(consumers).toHaveLength(20);
  expect(consumers.slice(0, 2)).toEqual([
    { kind: "client", name: "busy", requests: 1_000, bytes: 5_000 },
    { kind: "client", name: "early", requests: 0, bytes: 1e6 },
  ]);
  expect(meter.take()).toMatchObject({ protocols: [{ requests: 0 }], consumers: [] });
});

test("a report of any name can be sent, and has no control characters", () => {
  const meter = new LoadMeter();
  const bucket = `\x1b[2J${"😀".repeat(1_000)}`;
  meter.recordRequest({ protocol: "swift", bucket }, 0, 1e12, true);
  const { body } = LOAD_MESSAGES.reportLoad;
  const [consumer] = decode(body, encode(body, meter.take())).consumers;
  expect(consumer?.name).toBe(`?[2J${"😀".repeat(60)}`);
});

test("goes on reporting after a failure", async () => {
  const [clock, sent] = [new FakeClock(), [] as unknown[]];
  const request = async (message: ControllerMessage): Promise<ControllerMessage> => {
    if (sent.push(message) === 1) throw new Error("no controller");
    return { type: "loadRecorded", nextInMs: 1_000 };
  };
  const options = { controller: { request }, clock, log: SILENT_LOG };
  const reporter = new LoadReporter({ ...options, meter: new LoadMeter() });
  const countAfter = async (delayMs: number) => {
    clock.advance(delayMs);
    await new Promise(setImmediate);
    return sent.length;
  };
  expect(await countAfter(LOAD_INTERVAL_MS)).toBe(1);
  expect(await countAfter(LOAD_INTERVAL_MS)).toBe(2);
  expect(await countAfter(1_000)).toBe(3);
  await reporter.finish();
  expect(await countAfter(LOAD_INTERVAL_MS)).toBe(4);
});
