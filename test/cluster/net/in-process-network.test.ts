/** Which connections stay in memory. tcp.test.ts checks that such streams behave like sockets. */
import { expect, onTestFinished, test, vi } from "vitest";
import { withInProcessStreams } from "../../../cluster/net/in-process-network.ts";
import { isConnectionRefused } from "../../../cluster/net/stream.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import type { TlsPolicy } from "../../../cluster/net/tls.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { A, B, MessengerFixture, note } from "./messenger-fixture.ts";

const NEVER_ABORTED = new AbortController().signal;
const PLAINTEXT = { allowsPlaintext: () => true } as Partial<TlsPolicy> as TlsPolicy;
const REQUIRES_TLS = { ...PLAINTEXT, allowsPlaintext: () => false };
const PREFERS_TLS = { ...PLAINTEXT, prefersTls: () => true };

test.each([
  ["neither end has a policy", undefined, undefined, 0],
  ["both ends allow plaintext", PLAINTEXT, PLAINTEXT, 0],
  ["the server requires TLS", PLAINTEXT, REQUIRES_TLS, 1],
  ["the client requires TLS", REQUIRES_TLS, PLAINTEXT, 1],
  ["the client prefers TLS", PREFERS_TLS, PLAINTEXT, 1],
])("only TLS needs a socket: %s", async (_, client, server, socketCount) => {
  const [connect, accept] = [vi.fn(), vi.fn()];
  const network = withInProcessStreams({ ...tcpNetwork, connect }, realClock);
  const listener = await network.listen("127.0.0.1:0", accept, server);
  onTestFinished(() => listener.close());
  await network.connect(listener.address, NEVER_ABORTED, client);
  expect(connect).toHaveBeenCalledTimes(socketCount);
  expect(accept).toHaveBeenCalledTimes(1 - socketCount);
});

test("a closed port refuses connections", async () => {
  const network = withInProcessStreams(tcpNetwork, realClock);
  const listener = await network.listen("127.0.0.1:0", () => {});
  await listener.close();
  await expect(network.connect(listener.address, NEVER_ABORTED)).rejects.toSatisfy(
    isConnectionRefused,
  );
});

test.each([
  ["in this process", true],
  ["in another process", false],
])("a peer %s is served only with the cluster key", async (_, isShared) => {
  const fixture = new MessengerFixture();
  const shared = { network: withInProcessStreams(tcpNetwork, realClock), clock: realClock };
  const server = fixture.member(B, {}, shared);
  onTestFinished(() => server.messenger.close(0));
  const address = await server.messenger.listen("127.0.0.1:0");
  const request = (identity: { clusterKey?: Uint8Array }) => {
    const network = isShared ? shared.network : tcpNetwork;
    const { messenger } = fixture.member(A, identity, { ...shared, network });
    onTestFinished(() => messenger.close(0));
    messenger.route(B, address);
    return messenger.request(B, note("hello"));
  };
  await expect(request({})).resolves.toMatchObject(note("HELLO"));
  await expect(request({ clusterKey: new Uint8Array(32) })).rejects.toMatchObject({
    code: "UNREACHABLE",
  });
});
