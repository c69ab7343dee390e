/** Flow control of a ByteStream over TLS. Certificates are tested in cluster/auth. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { ClusterTlsPolicy } from "../../../cluster/auth/tls-policy.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import type { ByteStream } from "../../../cluster/net/stream.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { acceptTls, HANDSHAKE_RECORD, MAX_HANDSHAKES } from "../../../cluster/net/tls.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { newClusterKeyring } from "../auth/credential-fixture.ts";

/** More than the kernel buffers. */
const DATA = Buffer.concat(new Array(24).fill(randomBytes(1_000_003)));

function observe(stream: ByteStream) {
  const seen = { stream, chunks: [] as Uint8Array[], drainCount: 0, closeCount: 0 };
  onTestFinished(() => stream.destroy());
  stream.start({
    data: (chunk) => seen.chunks.push(chunk),
    drain: () => seen.drainCount++,
    close: () => seen.closeCount++,
  });
  stream.pause();
  return seen;
}

test.each(["dialer", "acceptor"])(
  "a paused %s holds the sender back, and loses nothing",
  async (side) => {
    const policy = new ClusterTlsPolicy(newClusterKeyring({ mode: "always" }));
    let accepted: ReturnType<typeof observe> | undefined;
    const listener = await tcpNetwork.listen(
      "127.0.0.1:0",
      (stream) => (accepted = observe(stream)),
      policy,
    );
    onTestFinished(() => listener.close());
    const { signal } = new AbortController();
    const dialer = observe(await tcpNetwork.connect(listener.address, signal, policy));
    const acceptor = await waitFor(
      "the handshake has ended",
      () => accepted?.stream.tls && accepted,
    );
    const [receiver, sender] = side === "dialer" ? [dialer, acceptor] : [acceptor, dialer];
    sender.stream.resume();
    sender.stream.write([DATA]);
    await delay(100);
    expect([receiver.chunks.length, sender.stream.queuedBytes]).toEqual([0, DATA.length]);
    receiver.stream.resume();
    await waitFor("the sender has drained", () => sender.drainCount > 0);
    sender.stream.end();
    await waitFor("both ends have closed", () => receiver.closeCount + sender.closeCount === 2);
    expect(Buffer.concat(receiver.chunks).equals(DATA)).toBe(true);
  },
);

test("closes a socket without a remote address, which a reset leaves behind", async () => {
  const identity = await new ClusterTlsPolicy(newClusterKeyring({ mode: "always" })).identity();
  const socket = new Socket();
  acceptTls(socket, identity, () => {});
  expect(socket.destroyed).toBe(true);
});

test("at the handshake limit, the address with the most loses its oldest handshake", async () => {
  const policy = new ClusterTlsPolicy(newClusterKeyring({ mode: "always" }));
  const accepted: ReturnType<typeof observe>[] = [];
  const accept = (stream: ByteStream) => accepted.push(observe(stream));
  const listener = await tcpNetwork.listen("127.0.0.1:0", accept, policy);
  onTestFinished(() => listener.close());
  observe(await tcpNetwork.connect(listener.address, new AbortController().signal, policy));
  await waitFor("the handshake has ended", () => accepted[0]?.stream.tls);
  for (let count = 0; count <= MAX_HANDSHAKES; count++) {
    const localAddress = count === 0 ? "127.0.0.2" : "127.0.0.1";
    const socket = connect({ ...parseAddress(listener.address), localAddress });
    socket.on("error", () => {}).write(Uint8Array.of(HANDSHAKE_RECORD));
    await once(socket, "connect");
  }
  const listClosed = () => accepted.flatMap(({ closeCount }, index) => (closeCount ? [index] : []));
  await expect.poll(listClosed, { timeout: 3_000 }).toEqual([2]);
});
