/**
 * TLS handshakes for tcp.ts. A TlsPolicy decides which connections use TLS and which peers are
 * accepted.
 *
 * A TLS alert cannot say that a certificate was revoked or that a port requires TLS. A server
 * therefore refuses a connection by sending one line of text before it closes, and the client
 * reports that line as the reason.
 */
import type { X509Certificate } from "node:crypto";
import { isIP, type LookupFunction, type OnReadOpts, type Socket } from "node:net";
import {
  connect,
  createSecureContext,
  createServer,
  DEFAULT_CIPHERS,
  type SecureContext,
  type Server,
  type TLSSocket,
} from "node:tls";
import type { Principal } from "../base/principal.ts";
import { ConnectionTable } from "./connection-table.ts";
import { readPeerCertificate } from "./peer-certificate.ts";
import { limitTlsWrites } from "./tls-writes.ts";

/** The first byte of a ClientHello. No frame and no valid ZooKeeper packet starts with it. */
export const HANDSHAKE_RECORD = 0x16;
const REFUSAL_PREFIX = Buffer.from("Connection refused by Kelp: ");
const MAX_REFUSAL_LENGTH = 512;
/** A client can complete all its ClientHellos at once, and each blocks the event loop to be signed. */
export const MAX_HANDSHAKES = 1_024;
/** Node's suites, but with AES-128 first, which is faster and as strong as the key exchange. */
const CIPHERS = preferCipher("TLS_AES_128_GCM_SHA256");

function preferCipher(name: string): string {
  const all = DEFAULT_CIPHERS.split(":");
  return all.sort((a, b) => Number(b === name) - Number(a === name)).join(":");
}

/** PEM-encoded keys and certificates. Contexts are cached per object, so never modify one. */
export interface TlsIdentity {
  /** Undefined, like `cert`, for a client that presents no certificate. */
  readonly key: string | undefined;
  readonly cert: string | undefined;
  /** The CAs that may sign the peer's certificate. If empty, a server requests no certificate. */
  readonly ca: readonly string[];
  /** The SNI name with which Kelp's processes ask for a certificate from this identity's CA. */
  readonly serverName?: string | undefined;
  /**
   * The identities for connections between Kelp's processes, if they differ from this one. A client
   * uses the first, and a server the one that the client names.
   */
  readonly forCluster?: readonly TlsIdentity[] | undefined;
}

export interface TlsSession {
  /** Undefined if the peer presented no certificate. */
  readonly certificate: X509Certificate | undefined;
  /** Undefined unless the cluster's CA issued the certificate. */
  readonly principal: Principal | undefined;
}

export interface TlsPeer {
  /** The peer's IP address. */
  readonly host?: string | undefined;
  readonly certificate: X509Certificate | undefined;
  /** OpenSSL's error code if the certificate, or a server's host name, failed verification. */
  readonly error: string | undefined;
}

export interface TlsPolicy {
  allowsPlaintext(host: string): boolean;
  /** Whether to dial with TLS even where `allowsPlaintext` is true. */
  prefersTls?(): boolean;
  /** Called for each handshake, by a client with the host that it dials. Rejects with a ClusterError. */
  identity(host?: string): Promise<TlsIdentity>;
  /** Whether a server's certificate must name the host that was dialed. */
  readonly checksHostName?: boolean;
  /** The ALPN protocols, in order of preference. */
  readonly protocols?: string[] | undefined;
  /** Appended to the error when a server does not complete the handshake. */
  readonly hint?: string;
  /** Returns the session, or the reason for refusing the peer. */
  admit(peer: TlsPeer): TlsSession | string;
  /** Calls `close` if the principal is revoked. The returned function stops watching. */
  watch(principal: Principal, close: (reason: string) => void): () => void;
}

export function dialsPlaintext(policy: TlsPolicy, host: string): boolean {
  return policy.allowsPlaintext(host) && !policy.prefersTls?.();
}

const contexts = new WeakMap<TlsIdentity, SecureContext>();

/** The caller must pass the socket to `describePeer` before it sends or trusts any data. */
export function connectTls(
  target: {
    readonly host: string;
    readonly port: number;
    readonly lookup: LookupFunction;
    readonly onread: OnReadOpts;
    readonly ALPNProtocols: string[] | undefined;
  },
  identity: TlsIdentity,
  { checksHostName }: TlsPolicy,
): TLSSocket {
  const { host } = target;
  const own = checksHostName === true ? identity : (identity.forCluster?.[0] ?? identity);
  const socket = connect({
    ...target,
    secureContext: contextOf(own),
    rejectUnauthorized: false,
    ...(isIP(host) === 0 && { servername: host }),
    ...(checksHostName !== true && {
      servername: own.serverName,
      checkServerIdentity: () => undefined,
    }),
  });
  limitTlsWrites(socket);
  return socket.setNoDelay();
}

function contextOf(identity: TlsIdentity): SecureContext {
  const context =
    contexts.get(identity) ?? createSecureContext({ ...identity, ca: [...identity.ca] });
  contexts.set(identity, context);
  return context;
}

export function describePeer(socket: TLSSocket): TlsPeer {
  const error = socket.authorized ? undefined : String(socket.authorizationError);
  return { host: socket.remoteAddress, certificate: readPeerCertificate(socket), error };
}

/** Runs server handshakes on sockets that were accepted elsewhere. */
class TlsAcceptor {
  readonly #server: Server;
  /** Handshakes in progress, by the addresses of their connection. */
  readonly #pending = new Map<string, (socket: TLSSocket) => void>();
  readonly #handshakes = new ConnectionTable<Socket>({
    capacity: MAX_HANDSHAKES,
    close: (socket) => socket.destroy(),
  });

  constructor(identity: TlsIdentity, protocols: string[] | undefined) {
    const options = {
      ...identity,
      ca: [...identity.ca],
      ciphers: CIPHERS,
      ALPNProtocols: protocols,
    };
    const requestCert = identity.ca.length > 0;
    this.#server = createServer({ ...options, requestCert, rejectUnauthorized: false });
    for (const each of identity.forCluster ?? []) {
      if (each.serverName !== undefined) this.#server.addContext(each.serverName, contextOf(each));
    }
    this.#server.on("tlsClientError", (_, socket) => socket.destroy());
    this.#server.on("secureConnection", (socket) => {
      socket.disableRenegotiation();
      limitTlsWrites(socket);
      const onSecure = this.#pending.get(connectionId(socket));
      if (onSecure === undefined) socket.destroy();
      else onSecure(socket);
    });
  }

  accept(socket: Socket, onSecure: (socket: TLSSocket) => void): void {
    // A connection that was reset has no remote address, so its ID would match other connections.
    if (socket.remotePort === undefined) {
      socket.destroy();
      return;
    }
    const id = connectionId(socket);
    const finish = (secure: TLSSocket): void => {
      this.#handshakes.delete(socket);
      onSecure(secure);
    };
    this.#handshakes.add(socket, socket.remoteAddress);
    this.#pending.set(id, finish);
    socket.once("close", () => {
      this.#handshakes.delete(socket);
      if (this.#pending.get(id) === finish) this.#pending.delete(id);
    });
    this.#server.emit("connection", socket);
  }
}

const acceptors = new WeakMap<TlsIdentity, TlsAcceptor>();

/**
 * If the handshake fails, `socket` closes and `onSecure` is not called. All calls with one identity
 * must pass the same ALPN `protocols`.
 */
export function acceptTls(
  socket: Socket,
  identity: TlsIdentity,
  onSecure: (socket: TLSSocket) => void,
  protocols?: string[],
): void {
  const acceptor = acceptors.get(identity) ?? new TlsAcceptor(identity, protocols);
  acceptors.set(identity, acceptor);
  acceptor.accept(socket, onSecure);
}

function connectionId({ localAddress, localPort, remoteAddress, remotePort }: Socket): string {
  return `${localAddress} ${localPort} ${remoteAddress} ${remotePort}`;
}

export function encodeRefusal(reason: string): Uint8Array {
  return Buffer.concat([REFUSAL_PREFIX, Buffer.from(`${reason}\n`)]);
}

/** Returns the reason, as printable ASCII, if a server's first bytes are a refusal. */
export function decodeRefusal(chunk: Uint8Array): string | undefined {
  if (!REFUSAL_PREFIX.equals(chunk.subarray(0, REFUSAL_PREFIX.length))) return undefined;
  const text = Buffer.from(chunk.subarray(REFUSAL_PREFIX.length, MAX_REFUSAL_LENGTH));
  return text.toString("latin1").replaceAll(/[^ -~]/g, "");
}
