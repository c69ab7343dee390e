/** Roles, expiry and revocation on these connections are tested with the messengers in cluster/auth. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { pipeline } from "node:stream";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { describe, expect, onTestFinished, test } from "vitest";
import { ClusterTlsPolicy, MessengerTlsPolicy } from "../../../cluster/auth/tls-policy.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import {
  deriveRendezvous,
  isLocalSession,
  LOCAL_SOCKET_PROTOCOLS,
} from "../../../cluster/net/local-socket.ts";
import type { ByteStream } from "../../../cluster/net/stream.ts";
import { listenOn, tcpNetwork } from "../../../cluster/net/tcp.ts";
import { acceptTls, type TlsPolicy } from "../../../cluster/net/tls.ts";
import { issueKeyring, newClusterKeyring, rotationStages } from "../auth/credential-fixture.ts";

const keyring = newClusterKeyring({ mode: "always" });
const policy = new MessengerTlsPolicy(keyring, LOCAL_SOCKET_PROTOCOLS);
const ignore = (): void => {};
const closed = (socket: Socket) =>
  new Promise((resolve) => socket.on("error", ignore).once("close", resolve).resume());

async function startEchoServer(serverPolicy: TlsPolicy = policy) {
  const accepted: ByteStream[] = [];
  const accept = (stream: ByteStream): void => {
    accepted.push(stream);
    stream.start({ data: (chunk) => stream.write([chunk]), drain: ignore, close: ignore });
  };
  const { address, close } = await tcpNetwork.listen("127.0.0.1:0", accept, serverPolicy);
  onTestFinished(close);
  return { address, accepted };
}

async function listen(accept: (socket: Socket) => void): Promise<string> {
  const { address, close } = await listenOn(createServer(accept), "127.0.0.1:0");
  onTestFinished(close);
  return address;
}

/** Exchanges data with an echo server, and asks the kernel whether TCP has carried it. */
async function echo(address: string, clientPolicy: TlsPolicy = policy) {
  const stream = await tcpNetwork.connect(address, new AbortController().signal, clientPolicy);
  onTestFinished(() => stream.destroy());
  const [data, chunks] = [randomBytes(600_000), [] as Uint8Array[]];
  stream.start({ data: (chunk) => chunks.push(chunk), drain: ignore, close: ignore });
  stream.write([data]);
  await expect.poll(() => Buffer.concat(chunks).equals(data), { interval: 5 }).toBe(true);
  const port = parseAddress(address).port.toString(16).toUpperCase().padStart(4, "0");
  return readFileSync("/proc/net/tcp", "utf8").includes(`0100007F:${port} 01 `) ? "tcp" : "unix";
}

/** Performs a client's part until the server listens on its Unix socket. */
async function beginMove(address: string, clientPolicy = policy) {
  const { key, cert } = await clientPolicy.identity();
  const options = { key, cert, ALPNProtocols: policy.protocols, rejectUnauthorized: false };
  const secure = connectTls({ ...parseAddress(address), ...options }).on("error", ignore);
  onTestFinished(() => void secure.destroy());
  await once(secure, "secureConnect");
  const rendezvous = deriveRendezvous(secure);
  await once(secure, "data");
  return { secure, ...rendezvous };
}

const isBound = (path: string) => readFileSync("/proc/net/unix", "utf8").includes(path.slice(1));

describe.runIf(process.platform === "linux")("a connection within a host", () => {
  test("moves to a Unix socket, and keeps the peer's role", async () => {
    const { address, accepted } = await startEchoServer();
    const gateway = new MessengerTlsPolicy(
      await issueKeyring(keyring, "gateway", "gw"),
      LOCAL_SOCKET_PROTOCOLS,
    );
    expect(await echo(address, gateway)).toBe("unix");
    expect(accepted.map(({ tls }) => tls?.principal?.role)).toEqual(["gateway"]);
  });

  test("moves during a key rotation", async () => {
    const { accept, switched } = rotationStages(keyring);
    const { address } = await startEchoServer(
      new MessengerTlsPolicy(accept, LOCAL_SOCKET_PROTOCOLS),
    );
    expect(await echo(address, new MessengerTlsPolicy(switched, LOCAL_SOCKET_PROTOCOLS))).toBe(
      "unix",
    );
  });

  test.each([
    ["is an older build", undefined],
    ["is in another network namespace", ["kelp-local/other", "kelp"]],
  ])("keeps TLS if a peer %s", async (_, protocols) => {
    const other = Object.assign(new ClusterTlsPolicy(keyring), { protocols });
    expect(await echo((await startEchoServer(other)).address)).toBe("tcp");
    expect(await echo((await startEchoServer()).address, other)).toBe("tcp");
  });

  test("keeps TLS through a relay", async () => {
    const target = parseAddress((await startEchoServer()).address);
    const relay = await listen((socket) => pipeline(socket, connect(target), socket, ignore));
    expect(await echo(relay)).toBe("tcp");
  });

  test("gets no Unix socket without a valid certificate", async () => {
    const { address } = await startEchoServer();
    const { path } = await beginMove(
      address,
      new MessengerTlsPolicy(newClusterKeyring(), LOCAL_SOCKET_PROTOCOLS),
    );
    expect(isBound(path)).toBe(false);
  });

  test("cannot be taken over with the token of another session", async () => {
    const { address, accepted } = await startEchoServer();
    const [victim, attacker] = [await beginMove(address), await beginMove(address)];
    await Promise.all([closed(connect(victim.path).end(attacker.token)), closed(victim.secure)]);
    expect(accepted.map(({ tls }) => tls)).toEqual([undefined, undefined]);
  });

  test("keeps its name bound while another process is connected", async () => {
    const { address } = await startEchoServer();
    const { secure, path } = await beginMove(address);
    const isIntruderClosed = closed(connect(path));
    await echo(address); // By now, the server has accepted the intruder.
    const impostor = createServer().listen(path).unref();
    await expect(once(impostor, "listening")).rejects.toMatchObject({ code: "EADDRINUSE" });
    secure.destroy();
    await isIntruderClosed;
    await expect.poll(() => isBound(path)).toBe(false);
  });

  test("falls back to TLS if another process has taken the name of a server that gave up", async () => {
    const identity = await new MessengerTlsPolicy(keyring, LOCAL_SOCKET_PROTOCOLS).identity();
    const serve = (secure: TLSSocket): void => {
      if (!isLocalSession(secure)) return void pipeline(secure, secure, ignore);
      const impostor = createServer((socket) => {
        socket.write("moved", () => secure.end());
        pipeline(socket, socket, () => impostor.close());
      }).listen(deriveRendezvous(secure).path, () => secure.resume().write("listening"));
    };
    const address = await listen((socket) => acceptTls(socket, identity, serve, policy.protocols));
    expect(await echo(address)).toBe("tcp");
  });

  test("can be cancelled while the server does not answer", async () => {
    const identity = await new MessengerTlsPolicy(keyring, LOCAL_SOCKET_PROTOCOLS).identity();
    const dial = new AbortController();
    const abort = () => dial.abort();
    const address = await listen((socket) => acceptTls(socket, identity, abort, policy.protocols));
    const connecting = tcpNetwork.connect(address, dial.signal, policy);
    await expect(connecting).rejects.toMatchObject({ code: "UNREACHABLE" });
  });
});
