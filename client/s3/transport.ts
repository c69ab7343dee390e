/** Carries the S3 client's signed requests. The simulator replaces it. */
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import type { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";

/** A request fails if its connection is silent for this long. */
const IDLE_TIMEOUT_MS = 60_000;

export interface HttpServer {
  readonly host: string;
  readonly port: number;
  readonly isTls?: boolean;
  /** The CAs to trust instead of Node's default ones. */
  readonly ca?: { readonly file: string; readonly pem: string } | undefined;
}

export interface SignedRequest {
  readonly method: string;
  /** Includes the query string. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: readonly Uint8Array[] | AsyncIterable<Uint8Array>;
  readonly signal: AbortSignal;
}

export type HttpResponse = Readable &
  Pick<IncomingMessage, "statusCode" | "statusMessage" | "headers">;

export interface S3Transport {
  /** Resolves when the response headers have arrived. */
  send(request: SignedRequest): Promise<HttpResponse>;
  close(): void;
}

/** `pem` replaces Node's default CAs. */
export function toHttpServer({ protocol, hostname, port }: URL, pem: string | undefined) {
  const isTls = protocol === "https:";
  const ca = pem === undefined ? undefined : { file: "", pem };
  return {
    host: hostname.replace(/^\[|\]$/g, ""),
    port: Number(port || (isTls ? 443 : 80)),
    isTls,
    ca,
  };
}

export function createHttpTransport({ host, port, isTls, ca }: HttpServer): S3Transport {
  const agent = isTls
    ? new https.Agent({ keepAlive: true, ca: ca?.pem })
    : new http.Agent({ keepAlive: true });
  const send = ({ method, path, headers, body, signal }: SignedRequest) =>
    new Promise<HttpResponse>((resolve, reject) => {
      const options = { host, port, method, path, headers, signal, agent };
      const outgoing = (isTls ? https : http).request({ timeout: IDLE_TIMEOUT_MS, ...options });
      outgoing.on("error", reject);
      // Node emits neither an error nor a response for "101 Switching Protocols".
      outgoing.on("upgrade", (_, socket) => {
        socket.destroy();
        reject(new Error("the server tried to switch protocols"));
      });
      outgoing.on("response", (response) => {
        // A server that rejects a request early may never read the rest of its body.
        response.on("close", () => outgoing.writableEnded || outgoing.destroy());
        // The reader of the response reports its errors.
        resolve(response.on("error", () => {}));
      });
      outgoing.on("timeout", () => {
        outgoing.destroy(new Error(`no response within ${IDLE_TIMEOUT_MS / 1_000} s`));
      });
      if (Symbol.asyncIterator in body) {
        pipeline(body, outgoing).catch(reject);
        return;
      }
      for (const chunk of body) outgoing.write(chunk);
      outgoing.end();
    });
  return { send, close: () => agent.destroy() };
}
