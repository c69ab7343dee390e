/**
 * HTTPS for the S3 port and the admin API.
 *
 * The handshake runs in front of an ordinary HTTP server, so that both schemes share its limits and
 * timeouts. Unlike node:https, this selects the certificate for each connection and tells a
 * plain HTTP client to use HTTPS.
 */
import type { Server } from "node:http";
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import type { ServerCertificate } from "../../cluster/auth/certificate-files.ts";
import type { CertificateSource } from "../../cluster/auth/https-certificate.ts";
import type { Log } from "../../cluster/base/log.ts";
import { peekFirstRecord, readServerName } from "../../cluster/net/client-hello.ts";
import { isInRanges } from "../../cluster/net/ip-range.ts";
import { acceptTls, HANDSHAKE_RECORD, type TlsIdentity } from "../../cluster/net/tls.ts";
import type { ServedEndpoint } from "./served-endpoint.ts";

const HTTPS_REQUIRED_BODY = "This port requires HTTPS. Change http:// to https:// in the URL.\n";
/** S3 clients show the reason phrase of a response that has no XML body. */
const HTTPS_REQUIRED = [
  "HTTP/1.1 400 This port requires HTTPS",
  "content-type: text/plain",
  `content-length: ${HTTPS_REQUIRED_BODY.length}`,
  "connection: close",
  "",
  HTTPS_REQUIRED_BODY,
].join("\r\n");

export interface HttpsOptions {
  /** The port's own certificate. Without one, any client may use plain HTTP. */
  readonly certificate?: CertificateSource | undefined;
  /** Accepts plain HTTP even with a certificate. */
  readonly allowsPlain?: boolean;
  readonly endpoint: ServedEndpoint | undefined;
  /** Time limit from accepting a connection to the end of its handshake. */
  readonly handshakeMs: number;
  readonly log: Log;
}

const tcpSockets = new WeakMap<Socket, Socket>();

/** Returns the socket that the server accepted. Destroying it also ends a TLS connection. */
export function tcpSocketOf(socket: Socket): Socket {
  return tcpSockets.get(socket) ?? socket;
}

export function isEncrypted(socket: Socket): boolean {
  return tcpSockets.has(socket);
}

export function tlsVersionOf(socket: Socket): string | undefined {
  return socket instanceof TLSSocket ? socket.getProtocol()?.replace("TLSv", "") : undefined;
}

/** Node cannot reset a TLS socket, but `destroy` omits close_notify, which marks an orderly end. */
export function abortConnection(socket: Socket): void {
  if (isEncrypted(socket)) socket.destroy();
  else if (!socket.destroyed) socket.resetAndDestroy();
}

/**
 * Makes the server accept TLS while it has a certificate or an endpoint. "connection" listeners that
 * are added later get the TCP socket, before its handshake. Returns a function that aborts all
 * handshakes in progress.
 */
export function acceptHttps(server: Server, options: HttpsOptions): () => void {
  const { certificate, endpoint, handshakeMs, log, allowsPlain = !certificate } = options;
  const httpListeners = server.listeners("connection");
  const deadlines = new Map<Socket, NodeJS.Timeout>();
  const identities = new WeakMap<ServerCertificate, TlsIdentity>();
  const clearDeadline = (socket: Socket): void => {
    clearTimeout(deadlines.get(socket));
    deadlines.delete(socket);
  };
  const serve = (socket: Socket): void => {
    for (const listener of httpListeners) listener.call(server, socket);
  };
  const handshake = async (socket: Socket, hello: Buffer): Promise<void> => {
    const own = await certificate?.current();
    const host = readServerName(hello) ?? socket.localAddress?.replace(/^::ffff:/, "") ?? "";
    const current = endpoint?.current ? endpoint.selectCertificate(host, own) : own;
    if (socket.destroyed || current === undefined) return void socket.destroy();
    const identity = identities.get(current) ?? { ...current, ca: [] };
    identities.set(current, identity);
    acceptTls(socket, identity, (secure) => {
      clearDeadline(socket);
      tcpSockets.set(secure, socket);
      serve(secure);
    });
  };
  const servePlain = (socket: Socket): void => {
    if (allowsPlain || isInRanges(socket.remoteAddress ?? "", endpoint?.listProxies())) {
      clearDeadline(socket);
      socket.allowHalfOpen = true;
      serve(socket);
    } else socket.end(HTTPS_REQUIRED);
    // A refused socket keeps reading too, because closing with unread input would reset it.
    socket.resume();
  };
  server.removeAllListeners("connection").on("connection", (socket: Socket) => {
    if (!certificate && !endpoint?.current) return serve(socket);
    const close = (): void => void socket.destroy();
    // Otherwise a client that disconnects during the handshake holds its socket until the deadline.
    socket.allowHalfOpen = false;
    deadlines.set(socket, setTimeout(close, handshakeMs));
    socket.on("error", close).once("close", () => clearDeadline(socket));
    peekFirstRecord(socket, (data) => {
      if (data[0] !== HANDSHAKE_RECORD) return servePlain(socket);
      handshake(socket, data).catch((error: unknown) => {
        log.error("cannot start a TLS handshake", { error });
        close();
      });
    });
  });
  return () => {
    for (const socket of deadlines.keys()) socket.destroy();
  };
}
