/** Cost of encoding, checksumming and decoding frames, without a socket. */

import { median, spread } from "../../cli/placement-bench/statistics.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import {
  bool,
  decode,
  encode,
  record,
  str,
  type TypeOf,
  u8,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { encodeFrame, type Frame, FrameDecoder } from "../../cluster/wire/frame.ts";
import { createRegistry } from "../../cluster/wire/registry.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { Measurement, Scale } from "../support/bench.ts";

const KIB = 1024;
const MIB = 1024 * KIB;
/** Typical size of one socket read. */
const CHUNK_SIZE = 64 * KIB;
const LIMITS = { maxControlSize: 64 * KIB, maxPayloadSize: 16 * MIB };
const HEADER = { flags: 0, correlation: 7, timeoutMs: 1000 };

const write = record({ pool: u32, name: str, epoch: u53, offset: u53, kind: u8, isNew: bool });
type Write = TypeOf<typeof write>;
const WRITE: Write = {
  pool: 3,
  name: "photos/2024/07/harbour.jpg",
  epoch: 4711,
  offset: 3 * 2 ** 33,
  kind: 2,
  isNew: true,
};
const registry = createRegistry({ write: { id: 0x0100, body: versioned(1, write) } });

export function measureFrames(scale: Scale, progress: (step: string) => void): Measurement[] {
  const small = new Uint8Array(4 * KIB).fill(0x5a);
  const large = new Uint8Array(MIB).fill(0x5a);
  const decoder = new FrameDecoder(LIMITS);
  const bytes = encode(write, WRITE);
  const roundTrip = (payload: Uint8Array): void => {
    const frame = encodeAndDecode(decoder, payload);
    const message = registry.decode(frame.type, frame.control);
    assert(message.offset === WRITE.offset, "message must survive the round trip");
  };

  progress("encode, checksum and decode, 4 KiB");
  const messages = measure(scale, 20_000, () => roundTrip(small));
  progress("encode, checksum and decode, 1 MiB");
  const payloads = measure(scale, 200, () => roundTrip(large));
  progress("a record of 6 fields");
  const encoded = measure(scale, 200_000, () => encode(write, WRITE));
  const decoded = measure(scale, 200_000, () => decode(write, bytes));
  return [
    rate("4 KiB frame round trip", messages, 1, "messages/s", 150_000),
    rate("1 MiB frame round trip", payloads, MIB / 1e9, "GB/s", 1.5),
    time("encode a record of 6 fields", encoded),
    time("decode a record of 6 fields", decoded),
  ];
}

function encodeAndDecode(decoder: FrameDecoder, payload: Uint8Array): Frame {
  const chunks = encodeFrame(
    HEADER,
    (out) => registry.encode(out, { type: "write", ...WRITE }),
    payload,
  );
  for (const chunk of chunks) {
    for (let from = 0; from < chunk.byteLength; from += CHUNK_SIZE) {
      decoder.push(chunk.subarray(from, from + CHUNK_SIZE));
      const frame = decoder.next();
      if (frame !== undefined) return frame;
    }
  }
  return assertDefined(decoder.next(), "the frame");
}

/** Returns the seconds per call of `work` for each repetition. */
function measure(scale: Scale, count: number, work: () => void): number[] {
  const repetitions = scale === "full" ? 9 : 1;
  const runs = scale === "full" ? count : 10;
  const seconds: number[] = [];
  for (let repetition = 0; repetition <= repetitions; repetition++) {
    const startMs = performance.now();
    for (let run = 0; run < runs; run++) work();
    // Repetition 0 is a warm-up.
    if (repetition > 0) seconds.push((performance.now() - startMs) / 1000 / runs);
  }
  return seconds;
}

function rate(
  what: string,
  seconds: readonly number[],
  amount: number,
  unit: string,
  atLeast: number,
): Measurement {
  const rates = seconds.map((duration) => amount / duration);
  return { what, value: median(rates), unit, atLeast, spread: spread(rates) };
}

function time(what: string, seconds: readonly number[]): Measurement {
  const times = seconds.map((duration) => duration * 1e9);
  return { what, value: median(times), unit: "ns", spread: spread(times) };
}
