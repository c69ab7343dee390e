/**
 * The port on which an agent with the cluster key admits hosts. Its clients have no certificate
 * yet, so the size, duration, number and rate of their connections are all limited.
 */
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { createSecureContext, type SecureContext, TLSSocket } from "node:tls";
import { isExpected } from "../../admin/core/context.ts";
import { formatPrivateKey } from "../../cluster/auth/credential.ts";
import type { Keyring, OwnCertificate } from "../../cluster/auth/keyring.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { formatAddress } from "../../cluster/net/address.ts";
import { ConnectionTable } from "../../cluster/net/connection-table.ts";
import { addressPrincipal } from "../../cluster/net/ledger.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import {
  type DiskKeyRequest,
  type DiskKeyResult,
  diskKeyRequest,
  frameMessage,
  type JoinRequest,
  type JoinResult,
  joinRequest,
  joinResponse,
  MAX_REQUEST_SIZE,
  readFrame,
} from "./join-protocol.ts";

const MAX_CONNECTIONS = 256;
/** Time for the TLS handshake and the request, and later for reading the response. */
const CLIENT_TIMEOUT_MS = 10_000;
/** Each address may open this many connections per window. A join takes two. */
export const MAX_CONNECTIONS_PER_WINDOW = 20;
/** Bounds the memory for the counts. At this many addresses, a new window starts early. */
const MAX_ADDRESSES_PER_WINDOW = 1_024;
const WINDOW_MS = 10_000;

export interface JoinServerOptions {
  readonly keyring: Keyring;
  /** `source` is the client's IP address. */
  readonly admit: (request: JoinRequest, source: string) => Promise<JoinResult>;
  readonly findDiskKeys: (request: DiskKeyRequest) => Promise<DiskKeyResult>;
  readonly fail: (error: unknown) => void;
}

export class JoinServer {
  readonly #options: JoinServerOptions;
  readonly #server = createServer({ pauseOnConnect: true }, (socket) => this.#accept(socket));
  /** Connections by address in the current window. */
  readonly #counts = new Map<string, number>();
  readonly #contexts = new WeakMap<OwnCertificate, SecureContext>();
  #windowEndMs = 0;
  /** A connection stays here until its request is done, even if the client has disconnected. */
  readonly #connections = new ConnectionTable<Socket>({
    capacity: MAX_CONNECTIONS,
    close: (socket) => socket.destroy(),
  });

  constructor(options: JoinServerOptions) {
    this.#options = options;
    // Errors after binding come from accept(), such as EMFILE. Ignore them; the client retries.
    this.#server.on("error", () => {});
  }

  /** Resolves with the bound port. */
  async listen(host: string, port: number): Promise<number> {
    await once(this.#server.listen(port, host), "listening").catch((cause: Error) => {
      const message = `cannot listen on ${formatAddress(host, port)}: ${cause.message}`;
      throw new ClusterError("CANNOT_LISTEN", message, { cause });
    });
    return (this.#server.address() as AddressInfo).port;
  }

  close(): void {
    this.#server.close();
  }

  #accept(socket: Socket): void {
    socket.on("error", () => {});
    const source = socket.remoteAddress;
    if (source === undefined) {
      socket.destroy();
      return;
    }
    const count = this.#countConnection(addressPrincipal(source));
    if (count > MAX_CONNECTIONS_PER_WINDOW) {
      socket.destroy();
      return;
    }
    this.#connections.add(socket, source);
    this.#serve(socket, source)
      .catch((error: unknown) => {
        if (!isExpected(error)) this.#options.fail(error);
      })
      .finally(() => {
        socket.destroy();
        this.#connections.delete(socket);
      });
  }

  /** Counts a new connection, and returns the address's total in the current window. */
  #countConnection(source: string): number {
    if (performance.now() >= this.#windowEndMs || this.#counts.size >= MAX_ADDRESSES_PER_WINDOW) {
      this.#counts.clear();
      this.#windowEndMs = performance.now() + WINDOW_MS;
    }
    const count = (this.#counts.get(source) ?? 0) + 1;
    this.#counts.set(source, count);
    return count;
  }

  async #serve(plain: Socket, source: string): Promise<void> {
    const secureContext = await this.#context();
    if (plain.destroyed) return;
    const socket = new TLSSocket(plain, { isServer: true, secureContext });
    socket.on("error", () => socket.destroy());
    const closed = new Promise((resolve) => socket.once("close", resolve));
    let timer = setTimeout(() => socket.destroy(), CLIENT_TIMEOUT_MS).unref();
    const body = await readFrame(socket, MAX_REQUEST_SIZE).finally(() => clearTimeout(timer));
    const result = await this.#respond(body, source);
    socket.end(frameMessage(joinResponse, { result }));
    timer = setTimeout(() => socket.destroy(), CLIENT_TIMEOUT_MS).unref();
    await closed;
    clearTimeout(timer);
  }

  async #respond(
    body: Uint8Array | undefined,
    source: string,
  ): Promise<JoinResult | DiskKeyResult> {
    const request = body && tryDecode(joinRequest, body);
    if (request) return await this.#options.admit(request, source);
    const keyRequest = body && tryDecode(diskKeyRequest, body);
    if (keyRequest) return await this.#options.findDiskKeys(keyRequest);
    return { type: "refused", message: "malformed request; use the cluster's version of Kelp" };
  }

  /**
   * Returns the TLS context for the agent's current certificate. The chain includes the CA's
   * certificate, which the client compares with its token.
   */
  async #context(): Promise<SecureContext> {
    const own = await this.#options.keyring.certificate();
    const context =
      this.#contexts.get(own) ??
      createSecureContext({
        key: formatPrivateKey(own.privateKey),
        cert: `${own.certificate}${own.authority}`,
        minVersion: "TLSv1.3",
      });
    this.#contexts.set(own, context);
    return context;
  }
}
