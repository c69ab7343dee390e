import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { EMPTY_BYTES, equalBytes, toHex } from "../../../cluster/base/bytes.ts";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { encodeFrame, type Frame, FrameDecoder, HEADER_SIZE } from "../../../cluster/wire/frame.ts";
import type { Writer } from "../../../cluster/wire/writer.ts";

const LIMITS = { maxControlSize: 1000, maxPayloadSize: 100_000 };
const HEADER = { flags: 0x0203, correlation: 0x04050607, timeoutMs: 30_000 };

/** Encodes a frame of type 0x0101 as one buffer. */
function frameOf(control: Uint8Array, payload: Uint8Array = EMPTY_BYTES): Uint8Array {
  const writeControl = (out: Writer): number => {
    out.raw(control);
    return 0x0101;
  };
  return Uint8Array.from(Buffer.concat(encodeFrame(HEADER, writeControl, payload)));
}

function decodeAll(chunks: readonly Uint8Array[], limits = LIMITS): Frame[] {
  const decoder = new FrameDecoder(limits);
  const frames: Frame[] = [];
  for (const chunk of chunks) {
    decoder.push(chunk);
    for (let frame = decoder.next(); frame !== undefined; frame = decoder.next()) {
      frames.push(frame);
    }
  }
  return frames;
}

function codeOf(act: () => unknown): string {
  try {
    act();
  } catch (error) {
    if (error instanceof CodecError) return error.code;
    throw error;
  }
  return "none";
}

/** Splits `bytes` at the given fractions of its length. */
function cutAt(bytes: Uint8Array, fractions: readonly number[]): Uint8Array[] {
  const cuts = fractions.map((share) => Math.floor(share * bytes.byteLength));
  const bounds = [0, ...cuts.sort((left, right) => left - right), bytes.byteLength];
  return bounds.slice(1).map((to, index) => bytes.subarray(bounds[index], to));
}

describe("the frame format", () => {
  const golden = [
    "4b4c5031 0101 0302 07060504 02000000", // magic, type, flags, correlation, controlSize
    "03000000 30750000", // payloadSize, timeoutMs
    "02de9a5629cb7875", // xxh64 of the control part
    "a5e54e0cee133e74", // xxh64 of the payload
    "dd20f3270d222169", // xxh64 of all above
    "aabb 010203",
  ].join("");

  test("matches the golden bytes", () => {
    const bytes = frameOf(Uint8Array.of(0xaa, 0xbb), Uint8Array.of(1, 2, 3));
    expect(toHex(bytes)).toBe(golden.replaceAll(" ", ""));
  });

  test("uses checksum 0 for an empty payload", () => {
    const bytes = frameOf(Uint8Array.of(1));
    expect(toHex(bytes.subarray(32, 40))).toBe("0000000000000000");
    expect(decodeAll([bytes])[0]?.payload).toBe(EMPTY_BYTES);
  });
});

describe("encodeFrame", () => {
  const send = (size: number): Uint8Array[] =>
    encodeFrame(HEADER, () => 0x0101, new Uint8Array(size));

  test("returns a small frame as one chunk", () => {
    expect(send(512)).toHaveLength(1);
  });

  test("does not copy a large payload", () => {
    const parts = [new Uint8Array(50_000).fill(1), new Uint8Array(7).fill(2)];
    const chunks = encodeFrame(HEADER, () => 0x0101, parts);
    expect(chunks).toHaveLength(3);
    expect(chunks.slice(1).map((chunk) => chunk.buffer)).toEqual(parts.map((part) => part.buffer));
    const payload = decodeAll(chunks)[0]?.payload ?? EMPTY_BYTES;
    expect(equalBytes(payload, Buffer.concat(parts))).toBe(true);
  });

  test("returns chunks that later frames do not overwrite", () => {
    const frames = Array.from({ length: 100 }, (_, index) => payloadOf(index));
    const sent = frames.map((bytes) => encodeFrame(HEADER, () => 0x0101, bytes));
    const received = decodeAll(sent.flat());
    const same = received.map(({ payload }, index) =>
      equalBytes(payload, frames[index] ?? EMPTY_BYTES),
    );
    expect(same).toEqual(frames.map(() => true));
  });

  test("recovers after the control encoder throws", () => {
    const fail = (out: Writer): never => {
      out.u32(1);
      throw new RangeError("encoder failed");
    };
    expect(() => encodeFrame(HEADER, fail)).toThrow(RangeError);
    expect(decodeAll([frameOf(Uint8Array.of(5))])[0]?.control).toEqual(Uint8Array.of(5));
  });
});

describe("FrameDecoder", () => {
  test("decodes an encoded frame", () => {
    const payload = Uint8Array.of(1, 2, 3);
    expect(decodeAll([frameOf(Uint8Array.of(9), payload)])).toEqual([
      { ...HEADER, type: 0x0101, control: Uint8Array.of(9), payload },
    ]);
  });

  test("does not copy a frame that lies within one chunk", () => {
    const bytes = frameOf(Uint8Array.of(9), Uint8Array.of(1, 2, 3));
    const [frame] = decodeAll([bytes]);
    expect(frame?.control.buffer).toBe(bytes.buffer);
    expect(frame?.payload.buffer).toBe(bytes.buffer);
  });

  test("returns a control part that does not retain a large payload", () => {
    const [frame] = decodeAll([frameOf(Uint8Array.of(9), new Uint8Array(90_000))]);
    expect(frame?.control).toEqual(Uint8Array.of(9));
    expect(frame?.control.buffer.byteLength).toBe(1);
  });

  test("reassembles a multi-chunk payload in a buffer of its exact size", () => {
    const payload = randomBytes(createPrng(1), 90_000);
    const bytes = frameOf(Uint8Array.of(9), payload);
    const [frame] = decodeAll(cutAt(bytes, [0.1, 0.3, 0.4, 0.9]));
    expect(equalBytes(frame?.payload ?? EMPTY_BYTES, payload)).toBe(true);
    expect(frame?.payload.buffer.byteLength).toBe(90_000);
  });

  test("receives the rest of a large payload directly into receiveBuffer", () => {
    const payload = randomBytes(createPrng(1), 99_000);
    const stream = Buffer.concat([frameOf(Uint8Array.of(9), payload), frameOf(EMPTY_BYTES)]);
    const decoder = new FrameDecoder(LIMITS);
    let at = 0;
    const receive = (count: number): Frame | undefined => {
      const chunk = stream.subarray(at, at + count);
      at += count;
      const buffer = decoder.receiveBuffer();
      buffer?.set(chunk);
      decoder.push(buffer?.subarray(0, count) ?? chunk);
      return decoder.next();
    };
    expect([decoder.receiveBuffer(), receive(1_000)]).toEqual([undefined, undefined]);
    const buffer = decoder.receiveBuffer();
    expect(receive(30_000)).toBeUndefined();
    expect(decoder.receiveBuffer()?.byteOffset).toBe((buffer?.byteOffset ?? 0) + 30_000);
    expect(receive(10_000)).toBeUndefined();
    expect(decoder.receiveBuffer()).toBeUndefined();
    const frame = receive(stream.byteLength - at);
    expect(frame?.payload.buffer).toBe(buffer?.buffer);
    expect(equalBytes(frame?.payload ?? EMPTY_BYTES, payload)).toBe(true);
    expect(decoder.next()?.payload).toBe(EMPTY_BYTES);
  });

  test.each([
    ["both at their limits", 1000, 100_000, "none"],
    ["a control part one byte too large", 1001, 0, "TOO_LARGE"],
    ["a payload one byte too large", 0, 100_001, "TOO_LARGE"],
  ])("with %s", (_what, controlSize, payloadSize, code) => {
    const bytes = frameOf(new Uint8Array(controlSize), new Uint8Array(payloadSize));
    expect(codeOf(() => decodeAll([bytes]))).toBe(code);
  });

  test("rejects an oversized frame from its header alone", () => {
    const header = frameOf(EMPTY_BYTES, new Uint8Array(100_001)).subarray(0, HEADER_SIZE);
    expect(codeOf(() => decodeAll([header]))).toBe("TOO_LARGE");
  });

  test("applies new limits to the next frame of the same chunk", () => {
    const decoder = new FrameDecoder({ maxControlSize: 1, maxPayloadSize: 0 });
    decoder.push(Buffer.concat([frameOf(Uint8Array.of(1)), frameOf(Uint8Array.of(1, 2))]));
    expect(decoder.next()?.control.byteLength).toBe(1);
    decoder.setLimits({ maxControlSize: 2, maxPayloadSize: 0 });
    expect(decoder.next()?.control.byteLength).toBe(2);
    decoder.push(frameOf(Uint8Array.of(1, 2, 3)));
    expect(codeOf(() => decoder.next())).toBe("TOO_LARGE");
  });

  test("reports BAD_MAGIC for another protocol", () => {
    const http = Buffer.from("GET / HTTP/1.1\r\nHost: localhost:6800\r\nAccept: */*\r\n\r\n");
    expect(codeOf(() => decodeAll([http]))).toBe("BAD_MAGIC");
  });

  test("reports the stream offset of a bad frame", () => {
    const good = frameOf(Uint8Array.of(1));
    const bad = frameOf(Uint8Array.of(1));
    bad[HEADER_SIZE] = 2;
    expect(() => decodeAll([good, bad])).toThrow(
      expect.objectContaining({ code: "BAD_CHECKSUM", offset: good.byteLength }),
    );
  });

  test("rejects all input after an error", () => {
    const decoder = new FrameDecoder(LIMITS);
    decoder.push(new Uint8Array(HEADER_SIZE));
    expect(codeOf(() => decoder.next())).toBe("BAD_MAGIC");
    expect(codeOf(() => decoder.push(frameOf(EMPTY_BYTES)))).toBe("BAD_STATE");
    expect(codeOf(() => decoder.next())).toBe("BAD_STATE");
  });

  test("waits for more input on an incomplete frame", () => {
    const bytes = frameOf(Uint8Array.of(1, 2), Uint8Array.of(3));
    for (let size = 0; size < bytes.byteLength; size++) {
      expect(decodeAll([bytes.subarray(0, size)])).toEqual([]);
    }
  });
});

test("one flipped bit anywhere in a frame is detected", () => {
  const bytes = frameOf(Uint8Array.of(1, 2, 3), Uint8Array.of(4, 5));
  for (let bit = 0; bit < bytes.byteLength * 8; bit++) {
    const corrupted = bytes.slice();
    corrupted[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
    const code = codeOf(() => decodeAll([corrupted]));
    expect(code, `bit ${bit}`).toBe(bit < 32 ? "BAD_MAGIC" : "BAD_CHECKSUM");
  }
});

test("decoding does not depend on chunk boundaries", async () => {
  const part = fc.uint8Array({ maxLength: 200 });
  const frames = fc.array(fc.tuple(part, part), { minLength: 1, maxLength: 5 });
  const fractions = fc.array(fc.double({ min: 0, max: 1, noNaN: true }), { maxLength: 12 });
  await fc.assert(
    fc.property(frames, fractions, (parts, cuts) => {
      const stream = Buffer.concat(parts.map(([control, payload]) => frameOf(control, payload)));
      const found = decodeAll(cutAt(stream, cuts));
      expect(found.map(({ control, payload }) => [control, payload])).toEqual(parts);
    }),
  );
});

test("decodes a stream delivered one byte at a time", () => {
  const stream = Buffer.concat([
    frameOf(Uint8Array.of(1), Uint8Array.of(2, 3)),
    frameOf(EMPTY_BYTES),
    frameOf(EMPTY_BYTES, Uint8Array.of(4)),
  ]);
  const single = Array.from(stream, (byte) => Uint8Array.of(byte));
  expect(decodeAll(single)).toEqual(decodeAll([stream]));
  expect(decodeAll(single)).toHaveLength(3);
});

/** Returns payloads both above and below the single-chunk threshold. */
function payloadOf(index: number): Uint8Array {
  return randomBytes(createPrng(index), (index * 199) % 4000);
}
