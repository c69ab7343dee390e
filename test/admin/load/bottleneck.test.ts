import { expect, test } from "vitest";
import { type Evidence, findBottleneck } from "../../../admin/load/bottleneck.ts";
import { addFrame, EMPTY_FRAME } from "../../../admin/load/frames.ts";
import { LoadMeter, type LoadSource } from "../../../cluster/coordination/load-meter.ts";
import type { DaemonLoad } from "../../../cluster/message/load.ts";

const ALICE = { protocol: "s3", user: "alice", bucket: "logs", client: "10.0.0.9" } as const;
const MACHINE = { cpu: 0.2, memory: 0.5, receivedBytes: 5e6, sentBytes: 1e6 };

function osd(id: number, host: string, load: Partial<DaemonLoad> = {}): DaemonLoad {
  return { name: `osd.${id}`, host, utilization: 0.1, machine: MACHINE, delayMs: 0, ...load };
}

const onMachine = (machine: object) => [osd(0, "a", { machine: { ...MACHINE, ...machine } })];

/** Each source transfers its number of megabytes in one second. */
function judge(
  sources: [LoadSource | "recovery", number][],
  daemons = [osd(0, "a")],
  more: Partial<Evidence> = {},
) {
  const meter = new LoadMeter();
  for (const [source, megabytes] of sources) {
    if (source === "recovery") meter.recordBackground(source, 1, megabytes * 1e6);
    else meter.recordRequest(source, megabytes * 1e6, 1, false);
  }
  const frame = addFrame(EMPTY_FRAME, { seconds: 1, ...meter.take() });
  return findBottleneck({ frame, daemons, ...more });
}

test("sees nothing on an idle cluster, even if other programs use its CPUs", () => {
  expect(judge([[ALICE, 0.01]], onMachine({ cpu: 1 }))).toBeUndefined();
});

test("names the largest consumer, and advises a limit only if that would help", () => {
  const volume = { protocol: "nbd", volume: "db" } as const;
  const files = { protocol: "nfs", fs: "home" } as const;
  const busy = judge([
    [ALICE, 2],
    [volume, 30],
  ]);
  expect(busy).toMatchObject({ id: "volume:db", advice: expect.stringContaining("volume set db") });
  const shared = judge([
    [ALICE, 12],
    [volume, 10],
    [files, 10],
  ]);
  expect(shared).toMatchObject({ id: "user:alice", advice: undefined });
  expect(
    judge([
      [ALICE, 2],
      ["recovery", 30],
    ])?.id,
  ).toBe("background:recovery");
});

test("a slow disk does not hide the consumer, and a silent OSD gives no all-clear", () => {
  const slowDisk = { name: "osd.1", host: "b", serviceMs: 300, typicalMs: 8 };
  expect(judge([[ALICE, 5]], [], { slowDisk })?.id).toBe("disk:osd.1 user:alice");
  expect(judge([[ALICE, 5]], [], { silentOsd: "osd.1" })?.id).toBe("unknown user:alice");
  expect(judge([], [], { silentOsd: "osd.1" })?.id).toBe("unknown");
});

test("does not blame a user for a flood of anonymous requests", () => {
  const anonymous = { protocol: "s3", client: "203.0.113.7" } as const;
  expect(
    judge([
      [ALICE, 2],
      [anonymous, 30],
    ])?.id,
  ).toBe("client:203.0.113.7");
});

test.each<[string, DaemonLoad[], string]>([
  ["a link at its speed", onMachine({ linkBytes: 5.2e6 }), "link:a "],
  ["a virtual link above its speed", onMachine({ linkBytes: 1.25e6 }), ""],
  ["a queue in a switch", [osd(0, "a"), osd(1, "b", { delayMs: 60 })], "link:b "],
  ["one stalled OSD of two", [osd(0, "b"), osd(1, "b", { delayMs: 60 })], ""],
  ["a busy process with late heartbeats", [osd(0, "a", { delayMs: 60, utilization: 1 })], "cpu "],
  [
    "late heartbeats on busy CPUs",
    [osd(0, "a", { delayMs: 20, machine: { ...MACHINE, cpu: 1 } })],
    "cpu ",
  ],
  ["busy CPUs", onMachine({ cpu: 0.95 }), "cpu "],
  ["a queue on a disk", [osd(0, "a", { disk: { requests: 80, durationMs: 20_000 } })], "disks "],
  ["one slow request", [osd(0, "a", { disk: { requests: 1, durationMs: 500 } })], ""],
])("judges %s", (_, daemons, resource) => {
  expect(judge([[ALICE, 5]], daemons)?.id).toBe(`${resource}user:alice`);
});
