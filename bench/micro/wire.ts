/**
 * Transport overhead: frame encoding in one process, and an echo between two processes compared
 * with raw node:net.
 */

import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { peerName } from "../../cluster/base/ids.ts";
import { parseAddress } from "../../cluster/net/tcp.ts";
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
import { compiledPath } from "../../test/harness/kelp-script.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  type Scale,
  summarize,
} from "../support/bench.ts";
import { ECHO_SERVER, echoMessenger } from "./wire-echo.ts";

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

/** Cost of encoding, checksumming and decoding frames, without a socket. */
function measureFrames(scale: Scale, progress: Progress): Measurement[] {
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
  return { what, ...summarize(rates), unit, atLeast };
}

function time(what: string, seconds: readonly number[]): Measurement {
  const times = seconds.map((duration) => duration * 1e9);
  return { what, ...summarize(times), unit: "ns" };
}

const BLOCK = 4096;
const IN_FLIGHT = 64;

export const wireBench: Bench = {
  name: "wire",
  about: "frames, checksums, and request/response over TCP",
  async run(scale, progress) {
    const frames = measureFrames(scale, progress);
    return [...frames, ...(await measureEcho(scale, progress))];
  },
};

async function measureEcho(scale: Scale, progress: Progress): Promise<Measurement[]> {
  const seconds = scale === "full" ? 2 : 0.02;
  const rounds = scale === "full" ? 5 : 1;
  const kelp: number[] = [];
  const raw: number[] = [];
  const ratios: number[] = [];
  for (let round = 1; round <= rounds; round++) {
    progress(`echo ${round} of ${rounds}`);
    const rawRate = await withServer("raw", (address) => echoRaw(address, seconds));
    const kelpRate = await withServer("kelp", (address) => echoKelp(address, seconds));
    raw.push(rawRate);
    kelp.push(kelpRate);
    ratios.push(kelpRate / rawRate);
  }
  const what = "echo 4 KiB, 64 in flight, 2 processes";
  return [
    { what, ...summarize(kelp), unit: "requests/s", atLeast: 25_000 },
    { what: `${what}, raw node:net`, ...summarize(raw), unit: "blocks/s" },
    { what: "echo, Kelp / raw node:net", ...summarize(ratios), unit: "x" },
  ];
}

async function withServer<T>(
  kind: "raw" | "kelp",
  use: (address: string) => Promise<T>,
): Promise<T> {
  const script = compiledPath("bench/micro/wire-echo.js");
  const server: ChildProcess = fork(script, ["serve", kind], { execArgv: [] });
  try {
    const [address] = await once(server, "message");
    return await use(String(address));
  } finally {
    server.disconnect();
    await once(server, "exit");
  }
}

async function echoKelp(address: string, seconds: number): Promise<number> {
  const messenger = echoMessenger(peerName("client.echo"));
  messenger.route(ECHO_SERVER, address);
  const payload = new Uint8Array(BLOCK).fill(7);
  const sendEcho = (sequence: number): Promise<unknown> =>
    messenger.request(ECHO_SERVER, { message: { type: "echo", sequence }, payload });
  await sendEcho(0);
  const startMs = performance.now();
  const endMs = startMs + seconds * 1000;
  let count = 0;
  const worker = async (): Promise<void> => {
    while (performance.now() < endMs) {
      await sendEcho(count);
      count += 1;
    }
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, worker));
  const rate = (count / (performance.now() - startMs)) * 1000;
  await messenger.close();
  return rate;
}

async function echoRaw(address: string, seconds: number): Promise<number> {
  const socket = connect({ ...parseAddress(address), noDelay: true });
  await once(socket, "connect");
  const block = Buffer.alloc(BLOCK, 7);
  const startMs = performance.now();
  const endMs = startMs + seconds * 1000;
  let received = 0;
  let echoed = 0;
  socket.on("data", (chunk) => {
    received += chunk.byteLength;
    for (; (echoed + 1) * BLOCK <= received; echoed++) socket.write(block);
    if (performance.now() >= endMs) socket.destroy();
  });
  for (let count = 0; count < IN_FLIGHT; count++) socket.write(block);
  await once(socket, "close");
  return (echoed / (performance.now() - startMs)) * 1000;
}
