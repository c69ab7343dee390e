import { describe, expect, test } from "vitest";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import {
  type ByteStream,
  CONNECTION_REFUSED,
  isConnectionRefused,
  type Listener,
} from "../../../cluster/net/stream.ts";
import { formatAddress, parseAddress, tcpNetwork } from "../../../cluster/net/tcp.ts";
import { MessengerFixture } from "./messenger-fixture.ts";

const NEVER = new AbortController().signal;

/** One end of a connection. Records its events and lets a test wait for them. */
class Endpoint {
  readonly stream: ByteStream;
  received = "";
  buffer: Uint8Array | undefined;
  closeReason: string | undefined;
  drainCount = 0;
  #changed: () => void = () => {};

  constructor(stream: ByteStream) {
    this.stream = stream;
    stream.start({
      data: (chunk) => {
        this.received += decodeUtf8(chunk);
        this.#changed();
      },
      receiveBuffer: () => this.buffer,
      drain: () => {
        this.drainCount += 1;
        this.#changed();
      },
      close: (reason) => {
        this.closeReason = reason;
        this.#changed();
      },
    });
  }

  async until(predicate: (end: this) => boolean): Promise<void> {
    while (!predicate(this)) {
      await new Promise<void>((resolve) => {
        this.#changed = resolve;
      });
    }
  }
}

async function connectPair(): Promise<{
  dialled: Endpoint;
  accepted: Endpoint;
  listener: Listener;
}> {
  let accept: (stream: ByteStream) => void = () => {};
  const acceptedStream = new Promise<ByteStream>((resolve) => {
    accept = resolve;
  });
  const listener = await tcpNetwork.listen("127.0.0.1:0", (stream) => accept(stream));
  const dialled = new Endpoint(await tcpNetwork.connect(listener.address, NEVER));
  return { dialled, accepted: new Endpoint(await acceptedStream), listener };
}

test("delivers bytes in order", async () => {
  const { dialled, accepted, listener } = await connectPair();
  dialled.stream.write([utf8("one "), utf8("two "), utf8("three")]);
  await accepted.until((end) => end.received.length >= 13);
  accepted.stream.write([utf8("four")]);
  await dialled.until((end) => end.received.length >= 4);
  expect([accepted.received, dialled.received]).toEqual(["one two three", "four"]);
  dialled.stream.destroy();
  await accepted.until((end) => end.closeReason !== undefined);
  await listener.close();
});

test("an outbound connection reads directly into receiveBuffer", async () => {
  const { dialled, accepted, listener } = await connectPair();
  const buffer = new Uint8Array(8);
  dialled.buffer = buffer;
  accepted.stream.write([utf8("a ")]); // The stream first calls receiveBuffer after this chunk.
  await dialled.until((end) => end.received === "a ");
  accepted.stream.write([utf8("one two ")]);
  await dialled.until((end) => end.received === "a one two ");
  expect(decodeUtf8(buffer)).toBe("one two ");
  dialled.buffer = undefined;
  accepted.stream.write([utf8("3 ")]);
  await dialled.until((end) => end.received.endsWith("3 "));
  accepted.stream.write([utf8("four")]);
  await dialled.until((end) => end.received === "a one two 3 four");
  expect(decodeUtf8(buffer)).toBe("3 e two ");
  dialled.stream.destroy();
  await listener.close();
});

test("end flushes pending data, then closes both sides", async () => {
  const { dialled, accepted, listener } = await connectPair();
  dialled.stream.write([utf8("last words")]);
  dialled.stream.end();
  await accepted.until((end) => end.closeReason !== undefined);
  await dialled.until((end) => end.closeReason !== undefined);
  expect(accepted.received).toBe("last words");
  await listener.close();
});

test("a paused reader makes the writer's queue grow; resuming drains it", async () => {
  const { dialled, accepted, listener } = await connectPair();
  accepted.stream.pause();
  const block = new Uint8Array(1 << 20).fill(97);
  while (dialled.stream.queuedBytes === 0) dialled.stream.write([block]);
  expect(accepted.received.length).toBeLessThan(1 << 20);
  accepted.stream.resume();
  await dialled.until((end) => end.drainCount > 0);
  expect(dialled.stream.queuedBytes).toBe(0);
  dialled.stream.destroy();
  await accepted.until((end) => end.closeReason !== undefined);
  await listener.close();
});

test("closing a listener keeps existing connections open", async () => {
  const { dialled, accepted, listener } = await connectPair();
  await listener.close();
  await expect(tcpNetwork.connect(listener.address, NEVER)).rejects.toMatchObject({
    code: "UNREACHABLE",
  });
  dialled.stream.write([utf8("still here")]);
  await accepted.until((end) => end.received === "still here");
  dialled.stream.destroy();
  await accepted.until((end) => end.closeReason !== undefined);
});

test("listening on a port in use fails with the address in the message", async () => {
  const listener = await tcpNetwork.listen("127.0.0.1:0", () => {});
  await expect(tcpNetwork.listen(listener.address, () => {})).rejects.toMatchObject({
    code: "CANNOT_LISTEN",
    message: expect.stringContaining(`${listener.address}: address already in use`),
  });
  await listener.close();
});

test("connect fails if the signal aborts before or during the attempt", async () => {
  await expect(tcpNetwork.connect("127.0.0.1:9", AbortSignal.abort())).rejects.toMatchObject({
    code: "UNREACHABLE",
  });
  const controller = new AbortController();
  const attempt = tcpNetwork.connect("127.0.0.1:9", controller.signal);
  controller.abort();
  await expect(attempt).rejects.toMatchObject({
    message: expect.stringContaining("timed out or cancelled"),
  });
});

test.each([
  ["127.0.0.1:6789", { host: "127.0.0.1", port: 6789 }],
  ["localhost:0", { host: "localhost", port: 0 }],
  ["[::1]:6789", { host: "::1", port: 6789 }],
])("parses the address %s", (text, expected) => {
  expect(parseAddress(text)).toEqual(expected);
  expect(formatAddress(expected.host, expected.port)).toBe(text);
});

test.each(["", "localhost", ":80", "host:", "host:65536", "host:1x", "::1:80", "a b:80"])(
  "rejects the address %j",
  async (text) => {
    expect(() => parseAddress(text)).toThrow(expect.objectContaining({ code: "CONFIG_INVALID" }));
    await expect(tcpNetwork.connect(text, NEVER)).rejects.toMatchObject({ code: "CONFIG_INVALID" });
  },
);

const unreachable = (cause?: unknown) =>
  new ClusterError("UNREACHABLE", "x", cause === undefined ? undefined : { cause });

describe("isConnectionRefused", () => {
  test.each([
    ["CONNECTION_REFUSED", unreachable(CONNECTION_REFUSED), true],
    [
      "ECONNREFUSED from node:net",
      unreachable(Object.assign(new Error("x"), { code: "ECONNREFUSED" })),
      true,
    ],
    ["a timeout", unreachable(Object.assign(new Error("x"), { code: "ETIMEDOUT" })), false],
    ["without a cause", unreachable(), false],
    ["with a string as the cause", unreachable("ECONNREFUSED"), false],
    ["the cause alone", CONNECTION_REFUSED, false],
    ["undefined", undefined, false],
  ])("classifies: %s", (_, error, is) => {
    expect(isConnectionRefused(error)).toBe(is);
  });

  test("is true for a closed TCP port", async () => {
    const listener = await tcpNetwork.listen("127.0.0.1:0", (stream) => stream.destroy());
    await listener.close();
    const error = await tcpNetwork
      .connect(listener.address, new AbortController().signal)
      .catch((caught: unknown) => caught);
    expect(isConnectionRefused(error)).toBe(true);
  });

  test("is true for a closed port in the simulator", async () => {
    const fixture = new MessengerFixture();
    const host = fixture.network.host(peerName("client.1"));
    const connecting = host
      .connect("nobody:1", new AbortController().signal)
      .catch((caught: unknown) => caught);
    await fixture.runUntilSettled(connecting);
    expect(isConnectionRefused(await connecting)).toBe(true);
  });
});
