/**
 * Deterministic fuzzing of the wire decoders, with a million inputs if KELP_LONG=1. Every input
 * must decode or throw the documented error, without allocating beyond the limits.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { EMPTY_BYTES, equalBytes, toHex } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import {
  createPrng,
  type Prng,
  randomBetween,
  randomBytes,
  randomInt,
  randomPick,
  randomU32,
} from "../../../cluster/base/prng.ts";
import { xxh64 } from "../../../cluster/wire/checksum.ts";
import {
  bool,
  bytes,
  decode,
  encode,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  tuple,
  u8,
  u32,
  u53,
  u64,
  union,
} from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import {
  encodeFrame,
  FLAG_RESPONSE,
  FLAG_UNVERIFIED,
  type Frame,
  FrameDecoder,
  HEADER_SIZE,
  TRANSPORT_FRAMES,
} from "../../../cluster/wire/frame.ts";
import {
  HandshakeAcceptor,
  HandshakeError,
  type HandshakeIdentity,
  HandshakeInitiator,
  type HandshakeStep,
} from "../../../cluster/wire/handshake.ts";
import { createRegistry } from "../../../cluster/wire/registry.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { frameOf, nonce } from "./handshake-fixture.ts";

const { KELP_LONG } = process.env;
/** Fraction of the million inputs to run. */
const SCALE = KELP_LONG === "1" ? 1 : 0.2;
const FRAME_COUNT = 500_000 * SCALE;
/** Inputs are generated in blocks up front, so that only the decoder's allocations are measured. */
const BLOCK_COUNT = 1000;
const VALUE_COUNT = 450_000 * SCALE;
const HANDSHAKE_COUNT = 50_000 * SCALE;

const LIMITS = { maxControlSize: 512, maxPayloadSize: 2048 };
const HEADER = { flags: 0, correlation: 1, timeoutMs: 0 };
const UNVERIFIED_RESPONSE = FLAG_RESPONSE | FLAG_UNVERIFIED;

const everything = record({
  numbers: tuple(u8, u32, u53, u64),
  text: str,
  raw: bytes,
  flag: optional(bool),
  kind: oneOf("a", "b", "c"),
  children: list(record({ key: str, value: optional(bytes) }), { max: 50 }),
  index: map(str, list(u8, { max: 100 }), { max: 50 }),
  emptyRecords: list(record({}), { max: 50 }),
  change: union({
    put: { id: 1, body: record({ key: str, size: u53 }) },
    clear: { id: 4, body: record({}) },
  }),
});
const first = versioned(1, record({ text: str }));
const second = versioned(2, everything, {
  previous: first,
  migrate: ({ text }) => ({ ...VALUE, text }),
});
const registry = createRegistry({
  first: { id: 0x0100, body: first },
  second: { id: 0x0101, body: second },
});

const VALUE: TypeOf<typeof everything> = {
  numbers: [1, 2, 3, 4n],
  text: "a short text",
  raw: Uint8Array.of(1, 2, 3),
  flag: true,
  kind: "b",
  children: [
    { key: "é", value: Uint8Array.of(9) },
    { key: "a text that is longer than the short ones" },
  ],
  index: new Map([
    ["a", [1, 2]],
    ["b", []],
  ]),
  emptyRecords: [{}, {}],
  change: { type: "put", key: "k", size: 5 },
};

describe("fuzzing", () => {
  // Capturing stack traces of expected errors would take half of the run time.
  const { stackTraceLimit } = Error;
  beforeAll(() => {
    Error.stackTraceLimit = 0;
  });
  afterAll(() => {
    Error.stackTraceLimit = stackTraceLimit;
  });

  test(`${FRAME_COUNT} streams of frames`, () => {
    const prng = createPrng(1);
    const frames = validFrames();
    const tally = { frames: 0, messages: 0, corrupt: 0, errors: 0 };
    let largest = 0;
    for (let count = 0; count < FRAME_COUNT; count += BLOCK_COUNT) {
      const streams = Array.from({ length: BLOCK_COUNT }, () => corruptStream(prng, frames));
      const size = largestAllocation(() => {
        for (const stream of streams) readStream(stream, prng, tally);
      });
      largest = Math.max(largest, size);
    }
    // Check that every outcome was exercised often.
    expect(tally.frames).toBeGreaterThan(FRAME_COUNT / 20);
    expect(tally.messages).toBeGreaterThan(FRAME_COUNT / 100);
    expect(tally.corrupt).toBeGreaterThan(FRAME_COUNT / 100);
    expect(tally.errors).toBeGreaterThan(FRAME_COUNT / 4);
    expect(largest).toBe(LIMITS.maxPayloadSize);
  });

  test(`${VALUE_COUNT} encoded values; those that decode re-encode identically`, () => {
    const prng = createPrng(2);
    const valid = encode(everything, VALUE);
    const tally = { values: 0, errors: 0 };
    for (let count = 0; count < VALUE_COUNT; count++) {
      const input = count % 8 === 0 ? randomBytes(prng, randomInt(prng, 100)) : mutate(prng, valid);
      const value = resultOf(CodecError, () => decode(everything, input));
      if (value === undefined) tally.errors += 1;
      else {
        tally.values += 1;
        const again = encode(everything, value);
        if (!equalBytes(again, input)) expect(toHex(again)).toBe(toHex(input));
      }
    }
    expect(tally.values).toBeGreaterThan(VALUE_COUNT / 20);
    expect(tally.errors).toBeGreaterThan(VALUE_COUNT / 4);
  });

  test(`${HANDSHAKE_COUNT} tampered handshakes, all of which fail`, () => {
    const prng = createPrng(3);
    const recorded = recordedHandshake();
    let rejectedCount = 0;
    for (let count = 0; count < HANDSHAKE_COUNT; count++) {
      if (tamperWithHandshake(prng, recorded) === "rejected") rejectedCount += 1;
    }
    expect(rejectedCount).toBe(HANDSHAKE_COUNT);
  });
});

/** Returns undefined if `act` throws an `allowed` error. Other errors fail the test. */
function resultOf<T>(allowed: new (...args: never[]) => Error, act: () => T): T | undefined {
  try {
    return act();
  } catch (error) {
    if (error instanceof allowed) return undefined;
    throw error;
  }
}

/** Returns the size of the largest uninitialized buffer that `act` allocates. */
function largestAllocation(act: () => void): number {
  const allocate = Buffer.allocUnsafeSlow;
  let largest = 0;
  Buffer.allocUnsafeSlow = (size) => {
    largest = Math.max(largest, size);
    return allocate(size);
  };
  try {
    act();
  } finally {
    Buffer.allocUnsafeSlow = allocate;
  }
  return largest;
}

function validFrames(): Uint8Array[] {
  const prng = createPrng(4);
  return Array.from({ length: 30 }, (_, index) => {
    const payload = randomBytes(prng, [0, 1, 100, 2048][index % 4] ?? 0);
    const flags = [0, FLAG_RESPONSE, FLAG_UNVERIFIED][index % 5] ?? UNVERIFIED_RESPONSE;
    const encoded = encodeFrame(
      { ...HEADER, flags },
      (out) =>
        index % 3 === 0
          ? registry.encode(out, { type: "first", text: `${index}` })
          : registry.encode(out, { type: "second", ...VALUE }),
      payload,
    );
    return Uint8Array.from(Buffer.concat(encoded));
  });
}

function corruptStream(prng: Prng, frames: readonly Uint8Array[]): Uint8Array {
  const frame = randomPick(prng, frames);
  switch (randomInt(prng, 8)) {
    case 0:
      return randomBytes(prng, randomInt(prng, 120));
    case 1:
      return withFalseSizes(prng, frame);
    case 2:
      return withValidHeaderChecksum(mutate(prng, frame));
    case 3:
      return withMutatedControl(prng, frame);
    case 4:
      return Buffer.concat([frame, mutate(prng, randomPick(prng, frames))]);
    default:
      return mutate(prng, frame);
  }
}

/** Applies a random mutation: bit flips, a changed byte, or a removed or inserted range. */
function mutate(prng: Prng, source: Uint8Array): Uint8Array {
  const result = source.slice();
  const at = randomInt(prng, source.byteLength);
  switch (randomInt(prng, 6)) {
    case 0:
      for (let flips = randomBetween(prng, 1, 4); flips > 0; flips--) flip(prng, result);
      return result;
    case 1:
      result[at] = randomPick(prng, [0, 1, 2, 0x7f, 0x80, 0xff]);
      return result;
    case 2:
      return result.subarray(0, at);
    case 3:
      return Buffer.concat([source.subarray(0, at), source.subarray(at + randomInt(prng, 9))]);
    case 4:
      return Buffer.concat([source.subarray(0, at), randomBytes(prng, 4), source.subarray(at)]);
    default:
      return Buffer.concat([source.subarray(0, at), source.subarray(randomInt(prng, at + 1))]);
  }
}

function flip(prng: Prng, target: Uint8Array): void {
  const at = randomInt(prng, target.byteLength);
  target[at] = (target[at] ?? 0) ^ (1 << randomInt(prng, 8));
}

/** Sets false sizes, with a valid header checksum. */
function withFalseSizes(prng: Prng, frame: Uint8Array): Uint8Array {
  const result = frame.slice();
  const view = new DataView(result.buffer, result.byteOffset);
  const sizes = [0, 1, 511, 512, 513, 2047, 2048, 2049, 0x7fff_ffff, 0xffff_ffff, randomU32(prng)];
  view.setUint32(12, randomPick(prng, sizes), true);
  view.setUint32(16, randomPick(prng, sizes), true);
  return withValidHeaderChecksum(result);
}

/** Mutates the control part and gives the frame valid checksums. */
function withMutatedControl(prng: Prng, frame: Uint8Array): Uint8Array {
  const controlSize = new DataView(frame.buffer, frame.byteOffset).getUint32(12, true);
  const control = mutate(prng, frame.subarray(HEADER_SIZE, HEADER_SIZE + controlSize));
  const type = randomPick(prng, [0x0100, 0x0101, 0x0102]);
  const chunks = encodeFrame(HEADER, (out) => {
    out.raw(control);
    return type;
  });
  return Buffer.concat(chunks);
}

/** Recomputes the header checksum. */
function withValidHeaderChecksum(frame: Uint8Array): Uint8Array {
  if (frame.byteLength < HEADER_SIZE) return frame;
  const result = Uint8Array.from(frame);
  const checksum = xxh64(result.subarray(0, HEADER_SIZE - 8));
  new DataView(result.buffer).setBigUint64(HEADER_SIZE - 8, checksum, true);
  return result;
}

interface StreamTally {
  frames: number;
  messages: number;
  corrupt: number;
  errors: number;
}

/** Reads the stream in up to three chunks, as a connection would. */
function readStream(stream: Uint8Array, prng: Prng, tally: StreamTally): void {
  const cut = randomInt(prng, stream.byteLength + 1);
  const chunks = [
    stream.subarray(0, cut),
    stream.subarray(cut, cut + 50),
    stream.subarray(cut + 50),
  ];
  const decoder = new FrameDecoder(LIMITS);
  for (const chunk of chunks) {
    const done = resultOf(CodecError, () => {
      decoder.push(chunk);
      for (let frame = decoder.next(); frame !== undefined; frame = decoder.next()) {
        tally.frames += 1;
        checkFrame(frame, tally);
      }
      return true;
    });
    if (done === undefined) {
      tally.errors += 1;
      return;
    }
  }
}

function checkFrame(frame: Frame, tally: StreamTally): void {
  const { type, control, payload } = frame;
  if (control.byteLength > LIMITS.maxControlSize || payload.byteLength > LIMITS.maxPayloadSize) {
    throw new RangeError("frame exceeds the limits");
  }
  if (type === TRANSPORT_FRAMES.CORRUPT) {
    expect([frame.flags, payload.length]).toEqual([UNVERIFIED_RESPONSE, 0]);
    tally.corrupt += 1;
    return;
  }
  registry.decode(type, control);
  tally.messages += 1;
}

const IDENTITY: HandshakeIdentity = {
  name: peerName("osd.1"),
  clusterKey: new Uint8Array(32).fill(7),
  minVersion: 1,
  maxVersion: 3,
  features: ["a", "b"],
  requiredFeatures: ["a"],
};

/** HELLO, CHALLENGE, PROOF and WELCOME of a handshake that succeeds. */
function recordedHandshake(): Frame[] {
  const initiator = new HandshakeInitiator(IDENTITY, nonce(1));
  const acceptor = new HandshakeAcceptor(IDENTITY, nonce(2));
  const hello = frameOf(initiator.start());
  const challenge = frameOf(acceptor.receive(hello).send);
  const proof = frameOf(initiator.receive(challenge).send);
  const welcome = frameOf(acceptor.receive(proof).send);
  expect(initiator.receive(welcome).session?.peer).toBe("osd.1");
  return [hello, challenge, proof, welcome];
}

/**
 * Replays the recorded handshake with the same nonces and one message changed. If the receiver does
 * not notice, the other side must reject its reply.
 */
function tamperWithHandshake(prng: Prng, recorded: readonly Frame[]): "rejected" | "accepted" {
  const target = randomInt(prng, recorded.length);
  const changed = changedControl(prng, recorded[target]?.control ?? EMPTY_BYTES);
  const transmit = (index: number, chunks: readonly Uint8Array[]): Frame => {
    const frame = frameOf(chunks);
    return index === target ? { ...frame, control: changed } : frame;
  };
  const initiator = new HandshakeInitiator(IDENTITY, nonce(1));
  const acceptor = new HandshakeAcceptor(IDENTITY, nonce(2));
  const last = resultOf(HandshakeError, (): HandshakeStep => {
    const challenge = acceptor.receive(transmit(0, initiator.start()));
    const proof = initiator.receive(transmit(1, challenge.send));
    const welcome = acceptor.receive(transmit(2, proof.send));
    return initiator.receive(transmit(3, welcome.send));
  });
  return last === undefined ? "rejected" : "accepted";
}

function changedControl(prng: Prng, control: Uint8Array): Uint8Array {
  const changed = mutate(prng, control);
  return equalBytes(changed, control) ? EMPTY_BYTES : changed;
}
