/** The load that daemons report to the controller, and its record. */
import { utf8Size } from "../base/bytes.ts";
import { sanitize } from "../base/format.ts";
import { poolIdCodec } from "../map/pool-info.ts";
import { checked, f64, list, oneOf, optional, record, str, type TypeOf } from "../wire/codec.ts";
import { messageBody } from "../wire/registry.ts";

export const LOAD_INTERVAL_MS = 5_000;
export const PROTOCOLS = ["s3", "swift", "nbd", "iscsi", "nfs"] as const;
export type Protocol = (typeof PROTOCOLS)[number];
/** A request counts for its client, and for its user and bucket, its volume or its file system. */
export const CONSUMER_KINDS = ["user", "client", "bucket", "volume", "fs", "background"] as const;
export type ConsumerKind = (typeof CONSUMER_KINDS)[number];
export type BackgroundWork = "recovery" | "scrub" | "backup" | "replication";
export const MARK_KINDS = ["incident", "rebuild", "backup", "bottleneck"] as const;

/** Latency bucket i counts requests that took less than 2^i quarters of a millisecond. */
export const LATENCY_BUCKETS = 20;
/** With these limits, the largest unsaved frames of a track fit in one message. */
export const MAX_UNSAVED_FRAMES = 30;
export const MAX_CONSUMERS_PER_KIND = 50;
export const MAX_HOSTS = 256;
export const MAX_DISKS = 1_024;
export const MAX_MARKS = 24;
export const MAX_NAME_BYTES = 256;
export const MAX_SENTENCE_BYTES = 512;
export const MAX_AMOUNT = 1e30;

const amount = checked(f64, (value) => (value >= 0 && value <= MAX_AMOUNT ? value : undefined));
const textOf = (maxBytes: number) =>
  checked(str, (value) => (toLoadText(value, maxBytes) === value ? value : undefined));
const [text, sentence] = [textOf(MAX_NAME_BYTES), textOf(MAX_SENTENCE_BYTES)];

/** Removes control characters, and truncates between code points. */
export function toLoadText(value: string, maxBytes = MAX_NAME_BYTES): string {
  const fits = utf8Size(value) <= maxBytes;
  return sanitize(fits ? value : [...value].slice(0, maxBytes / 4).join(""));
}

const usage = { requests: amount, bytes: amount };
export type Usage = Record<keyof typeof usage, number>;

/** Makes requests and bytes comparable. A request costs about as much as 64 KiB. */
export function costOf({ requests, bytes }: Usage): number {
  return requests * 65_536 + bytes;
}

const protocolLoad = record({
  name: oneOf(...PROTOCOLS),
  ...usage,
  /** Requests that failed through no fault of the client. */
  errors: amount,
  latencies: list(amount, { max: LATENCY_BUCKETS }),
});
export type ProtocolLoad = TypeOf<typeof protocolLoad>;

const consumer = record({ kind: oneOf(...CONSUMER_KINDS), name: text, ...usage });
export type Consumer = TypeOf<typeof consumer>;

const requestLoad = {
  protocols: list(protocolLoad, { max: PROTOCOLS.length }),
  consumers: list(consumer, { max: CONSUMER_KINDS.length * MAX_CONSUMERS_PER_KIND }),
};

/** CPU and memory are fractions. The others are bytes per second on the busiest interface. */
const hostUsage = { cpu: amount, memory: amount, receivedBytes: amount, sentBytes: amount };
/** Reads and commits for clients, and their total duration. */
const diskUsage = { requests: amount, durationMs: amount };

const daemonLoad = record({
  /** For example, "osd.3" or "a gateway". */
  name: text,
  host: text,
  /** The fraction of the time in which the event loop was running. */
  utilization: amount,
  machine: optional(record({ ...hostUsage, linkBytes: optional(amount) })),
  disk: optional(record(diskUsage)),
  /** How much longer than usual even the fastest heartbeat to another host took. */
  delayMs: optional(amount),
});
export type DaemonLoad = TypeOf<typeof daemonLoad>;

const loadReport = messageBody({ ...requestLoad, daemon: optional(daemonLoad) });
export type LoadReport = TypeOf<typeof loadReport>;

const hostLoad = record({
  name: text,
  samples: amount,
  ...hostUsage,
  disks: list(record({ name: text, ...diskUsage }), { max: MAX_DISKS }),
});
export type HostLoad = TypeOf<typeof hostLoad>;

const mark = record({
  kind: oneOf(...MARK_KINDS),
  /** Equal for as long as the cause is the same, such as "disk:osd.3" or "cpu user:alice". */
  id: text,
  text: sentence,
  advice: optional(sentence),
  fromMs: amount,
  untilMs: amount,
  /** The time between `fromMs` and `untilMs` in which the cause was present. */
  seconds: amount,
  /** Of two marks with the same ID, the one with the greater weight supplies the text. */
  weight: amount,
});
export type Mark = TypeOf<typeof mark>;

/**
 * The load during one step of a chart. Every figure is a sum, so frames merge by addition. Divide a
 * count by `seconds`, the time that was recorded, and a gauge by the `samples` beside it.
 */
export const loadFrame = record({
  /** The name of a track in admin/load/frames.ts. */
  track: text,
  startMs: amount,
  seconds: amount,
  ...requestLoad,
  /** The throughput of all OSDs in bytes per second, and their capacity. */
  storage: optional(
    record({
      samples: amount,
      readBytes: amount,
      writtenBytes: amount,
      recoveredBytes: amount,
      usedBytes: amount,
      totalBytes: amount,
    }),
  ),
  hosts: list(hostLoad, { max: MAX_HOSTS }),
  marks: list(mark, { max: MAX_MARKS }),
});
export type Frame = TypeOf<typeof loadFrame>;

export const LOAD_MESSAGES = {
  /** The load since the sender's previous report. */
  reportLoad: { id: 0x03a0, body: loadReport },
  /** Following `nextInMs` makes a daemon report shortly before the controller's interval ends. */
  loadRecorded: { id: 0x03a1, body: messageBody({ nextInMs: amount }) },
  queryLoad: { id: 0x03a2, body: messageBody({ track: str }) },
  /** The track's frames that are not yet stored in `pool`, and the controller's time. */
  load: {
    id: 0x03a3,
    body: messageBody({
      wallMs: amount,
      pool: optional(poolIdCodec),
      frames: list(loadFrame, { max: MAX_UNSAVED_FRAMES }),
    }),
  },
} as const;
