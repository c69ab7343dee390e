import { describe, expect, onTestFinished, test } from "vitest";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { Waiters } from "../../../cluster/base/waiters.ts";
import { formatAddress, parseAddress } from "../../../cluster/net/address.ts";
import { withInProcessStreams } from "../../../cluster/net/in-process-network.ts";
import {
  type ByteStream,
  CONNECTION_REFUSED,
  isConnectionRefused,
  type StreamNetwork,
} from "../../../cluster/net/stream.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";

const NEVER_ABORTED = new AbortController().signal;

/** One end of a connection. Records its events and lets a test wait for them. */
class Endpoint {
  readonly stream: ByteStream;
  received = "";
  buffer: Uint8Array | undefined;
  closeReason: string | undefined;
  drainCount = 0;
  readonly #waiters = new Waiters();

  constructor(stream: ByteStream) {
    this.stream = stream;
    stream.start({
      data: (chunk) => {
        this.received += decodeUtf8(chunk);
        this.#waiters.wakeAll();
      },
      receiveBuffer: () => this.buffer,
      drain: () => {
        this.drainCount += 1;
        this.#waiters.wakeAll();
      },
      close: (reason) => {
        this.closeReason = reason;
        this.#waiters.wakeAll();
      },
    });
  }

  async until(predicate: (end: this) => boolean): Promise<void> {
    while (!predicate(this)) await this.#waiters.wait();
  }
}

/** The connection and the listener are closed after the test. */
async function connectPair(network: StreamNetwork) {
  let accept: (stream: ByteStream) => void = () => {};
  const acceptedStream = new Promise<ByteStream>((resolve) => {
    accept = resolve;
  });
  const listener = await network.listen("127.0.0.1:0", (stream) => accept(stream));
  const client = new Endpoint(await network.connect(listener.address, NEVER_ABORTED));
  const server = new Endpoint(await acceptedStream);
  onTestFinished(async () => {
    client.stream.destroy();
    await server.until((end) => end.closeReason !== undefined);
    await listener.close();
  });
  return { client, server, listener };
}

describe.each([
  ["TCP", tcpNetwork],
  ["in-process streams", withInProcessStreams(tcpNetwork, realClock)],
])("%s", (_, network) => {
  test("delivers bytes in order", async () => {
    const { client, server } = await connectPair(network);
    client.stream.write([utf8("one "), utf8("two "), utf8("three")]);
    await server.until((end) => end.received.length >= 13);
    server.stream.write([utf8("four")]);
    await client.until((end) => end.received.length >= 4);
    expect([server.received, client.received]).toEqual(["one two three", "four"]);
  });

  test("end flushes pending data, then closes both sides", async () => {
    const { client, server } = await connectPair(network);
    client.stream.write([utf8("last words")]);
    client.stream.end();
    await server.until((end) => end.closeReason !== undefined);
    await client.until((end) => end.closeReason !== undefined);
    expect(server.received).toBe("last words");
  });

  test("a reader receives what was written before destroy", async () => {
    const { client, server } = await connectPair(network);
    server.stream.write([utf8("refused")]);
    server.stream.destroy();
    await client.until((end) => end.closeReason !== undefined);
    expect(client.received).toBe("refused");
  });

  test("a paused reader makes the writer's queue grow; resuming drains it", async () => {
    const { client, server } = await connectPair(network);
    server.stream.pause();
    const block = new Uint8Array(1 << 20).fill(97);
    while (client.stream.queuedBytes === 0) client.stream.write([block]);
    expect(server.received.length).toBeLessThan(1 << 20);
    server.stream.resume();
    await client.until((end) => end.drainCount > 0);
    expect(client.stream.queuedBytes).toBe(0);
  });

  test("closing a listener keeps existing connections open", async () => {
    const { client, server, listener } = await connectPair(network);
    await listener.close();
    await expectRejection(network.connect(listener.address, NEVER_ABORTED), "UNREACHABLE");
    client.stream.write([utf8("still here")]);
    await server.until((end) => end.received === "still here");
  });
});

test.each([
  ["client", "server"],
  ["server", "client"],
] as const)("the %s reads directly into receiveBuffer", async (to, from) => {
  const { [to]: receiver, [from]: sender } = await connectPair(tcpNetwork);
  const buffer = new Uint8Array(8);
  receiver.buffer = buffer;
  sender.stream.write([utf8("a ")]); // The stream first calls receiveBuffer after this chunk.
  await receiver.until((end) => end.received === "a ");
  sender.stream.write([utf8("one two ")]);
  await receiver.until((end) => end.received === "a one two ");
  expect(decodeUtf8(buffer)).toBe("one two ");
  receiver.buffer = undefined;
  sender.stream.write([utf8("3 ")]);
  await receiver.until((end) => end.received.endsWith("3 "));
  sender.stream.write([utf8("four")]);
  await receiver.until((end) => end.received === "a one two 3 four");
  expect(decodeUtf8(buffer)).toBe("3 e two ");
});

test("listening on a port in use fails with the address in the message", async () => {
  const listener = await tcpNetwork.listen("127.0.0.1:0", () => {});
  const result = tcpNetwork.listen(listener.address, () => {});
  await expect(result).rejects.toMatchObject({
    code: "CANNOT_LISTEN",
    cause: { code: "EADDRINUSE" },
    message: expect.stringContaining(listener.address),
  });
  await listener.close();
});

test("connect fails if the signal aborts before or during the attempt", async () => {
  await expectRejection(tcpNetwork.connect("127.0.0.1:9", AbortSignal.abort()), "UNREACHABLE");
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
    await expectRejection(tcpNetwork.connect(text, NEVER_ABORTED), "CONFIG_INVALID");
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
  ])("classifies: %s", (_, error, expected) => {
    expect(isConnectionRefused(error)).toBe(expected);
  });
});
