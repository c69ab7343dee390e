/**
 * Moves a connection within one host from TLS to a Unix socket (invariant S24). The peers first
 * authenticate each other over TLS as usual, and derive a socket name and a token from that session:
 *
 *   both    TLS    agree on LOCAL_PROTOCOL by ALPN, so they share a network namespace
 *   server  TLS    LISTENING, once it has bound the name in the abstract namespace
 *   client  Unix   the token
 *   server  TLS    MOVED, if the token arrived while the name was still bound
 *
 * Any local user can see the name and connect to it, but that only makes the peers fall back to TLS.
 */
import { createHash, timingSafeEqual } from "node:crypto";
import { readFileSync, readlinkSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { addAbortSignal } from "node:stream";
import type { TLSSocket } from "node:tls";
import { attachReader, type SocketReader } from "./socket-reader.ts";

const LISTENING = Buffer.from("listening");
const MOVED = Buffer.from("moved");
const TOKEN_SIZE = 32;
/** Some versions of Node pad a shorter abstract name with zeros, and others do not. */
const SOCKET_PATH_LENGTH = 108;

/** Undefined if /proc does not identify the kernel and the network namespace. */
const LOCAL_PROTOCOL = nameLocalProtocol();
/** The ALPN list of a peer that can move. Two hosts need a common entry to complete the handshake. */
export const LOCAL_SOCKET_PROTOCOLS = LOCAL_PROTOCOL ? [LOCAL_PROTOCOL, "kelp"] : undefined;

function nameLocalProtocol(): string | undefined {
  try {
    const hash = createHash("sha256").update(readFileSync("/proc/sys/kernel/random/boot_id"));
    return `kelp-local/${hash.update(readlinkSync("/proc/self/ns/net")).digest("base64url")}`;
  } catch {
    return undefined;
  }
}

export function isLocalSession({ alpnProtocol }: TLSSocket): boolean {
  return LOCAL_PROTOCOL !== undefined && alpnProtocol === LOCAL_PROTOCOL;
}

/** Behind a proxy, the peers see different ports and so derive different names. TLS then stays. */
export function deriveRendezvous(secure: TLSSocket) {
  const ports = Buffer.from([secure.localPort, secure.remotePort].sort().join());
  const derive = (label: string) =>
    secure.exportKeyingMaterial(TOKEN_SIZE, `EXPORTER-kelp-local-${label}`, ports);
  const path = `\0kelp-${derive("name").toString("hex")}`.padEnd(SOCKET_PATH_LENGTH, "-");
  return { path, token: derive("token") };
}

/**
 * Closes `secure`, and resolves with a paused Unix socket that delivers to the same `reader`, or
 * with undefined if the server did not confirm the move.
 */
export function dialLocalSocket(secure: TLSSocket, reader: SocketReader, signal: AbortSignal) {
  const { path, token } = deriveRendezvous(secure);
  const close = (): void => void secure.destroy();
  let local: Socket | undefined;
  let isMoved = false;
  reader.handler = {
    data: (chunk) => {
      if (local === undefined && LISTENING.equals(chunk)) {
        // It must stay paused, or this handler could take its data for the confirmation.
        local = connect({ path, onread: reader }).on("error", close).pause();
        local.write(token);
      } else {
        isMoved = MOVED.equals(chunk);
        close();
      }
    },
  };
  return new Promise<Socket | undefined>((resolve) => {
    addAbortSignal(signal, secure.resume()).once("close", () => {
      if (!isMoved) local?.destroy();
      resolve(isMoved ? local : undefined);
    });
  });
}

/** Closes `secure` after calling `onMoved`, or instead if the move fails. The caller times it out. */
export function acceptLocalSocket(
  secure: TLSSocket,
  reader: SocketReader,
  onMoved: (local: Socket) => void,
): void {
  const { path, token } = deriveRendezvous(secure);
  const fail = (error: Error): void => void secure.destroy(error);
  let local: Socket | undefined;
  let isMoved = false;
  const verify = (socket: Socket, chunk: Uint8Array): void => {
    const isProven = chunk.byteLength === TOKEN_SIZE && timingSafeEqual(chunk, token);
    if (!isProven || !secure.writable) {
      fail(new Error("wrong token on the Unix socket"));
      return;
    }
    isMoved = true;
    onMoved(socket);
    secure.end(MOVED).destroySoon();
  };
  const server = createServer({ pauseOnConnect: true }, (accepted) => {
    if (local !== undefined) {
      accepted.destroy();
      return fail(new Error("another process connected to the Unix socket"));
    }
    const socket = attachReader(accepted, reader).on("error", fail).resume();
    reader.handler = { data: (chunk) => verify(socket, chunk) };
    local = socket;
  });
  server.on("error", fail).listen({ path, exclusive: true }, () => secure.write(LISTENING));
  // Releasing the name any earlier would let another process bind it and relay the token.
  secure.resume().once("close", () => {
    if (!isMoved) local?.destroy();
    server.close();
  });
}
