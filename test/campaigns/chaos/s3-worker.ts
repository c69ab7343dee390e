/** An S3 client that runs random operations on a few keys and records them in the history. */
import { createHash } from "node:crypto";
import { Agent, request as httpRequest, type IncomingMessage } from "node:http";
import { buffer } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { type Prng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import type { HttpRequest } from "../../../gateway/s3/protocol/request.ts";
import type { Credentials } from "../../gateway/s3/auth/signer.ts";
import {
  type ClientResponse,
  type RawResponse,
  S3Caller,
} from "../../gateway/s3/handlers/s3-caller.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { RegisterOperation, RegisterOutcome } from "../../sim/checker/linearizability.ts";
import { Failover, REQUEST_TIMEOUT_MS } from "./failover.ts";
import type { Attempt, Method, WorkerOptions } from "./history.ts";
import { type ChosenKey, chooseKey, keysUntil, prefixOf } from "./key-names.ts";
import { createBody, describeBody } from "./object-body.ts";

export const BUCKET = "chaos";
/**
 * Covers inline and striped objects. Large ones are rare, because garbage collection is delayed.
 */
const SIZES = [300, 300, 300, 300, 3_000, 3_000, 20_000, 20_000, 60_000, 100_000, 100_000, 600_000];
const THINK_MS_MEAN = 40;
const RETRY_MS = 100;

interface S3WorkerOptions extends WorkerOptions<GatewayClient> {
  /** Write IDs by ETag, for interpreting listings. Shared by all clients. */
  readonly writeIdsByEtag: Map<string, string>;
}

interface Condition {
  /** The write ID that the condition requires, or undefined if the key must be absent. */
  readonly expected: string | undefined;
  readonly headers: Readonly<Record<string, string>>;
}

export class S3Worker {
  readonly #options: S3WorkerOptions;
  /** The last write ID and ETag seen for each key. */
  readonly #lastSeen = new Map<string, { readonly writeId: string; readonly etag: string }>();
  #count = 0;

  constructor(options: S3WorkerOptions) {
    this.#options = options;
  }

  async run(isOver: () => boolean): Promise<void> {
    const { prng, nowMs } = this.#options;
    while (!isOver()) {
      await this.#runRandomOperation(chooseKey(prng, nowMs()), isOver);
      await delay(randomExponential(prng, THINK_MS_MEAN));
    }
  }

  /** Reads and lists every key, retrying until each request succeeds. */
  async audit(): Promise<void> {
    const keys = keysUntil(this.#options.nowMs());
    for (const key of keys) while (!(await this.#read(key, "audit"))) await delay(RETRY_MS);
    for (const prefix of new Set(keys.map(prefixOf))) {
      while (!(await this.#list(prefix))) await delay(RETRY_MS);
    }
  }

  async #runRandomOperation(
    { name, isOld, mayDelete }: ChosenKey,
    isOver: () => boolean,
  ): Promise<void> {
    const { prng } = this.#options;
    if (isOld || randomChance(prng, 0.35)) await this.#read(name, "get");
    else if (randomChance(prng, 0.1)) await this.#list(prefixOf(name));
    // Writes and deletes are retried until they succeed.
    else if (mayDelete && randomChance(prng, 0.25)) {
      while (!(await this.#delete(name)) && !isOver()) await delay(RETRY_MS);
    } else {
      while (!(await this.#put(name)) && !isOver()) await delay(RETRY_MS);
    }
  }

  async #put(key: string): Promise<boolean> {
    const { name, prng, writeIdsByEtag } = this.#options;
    const writeId = `${name}.${++this.#count}`;
    const { body, etag } = createObject(writeId, prng);
    writeIdsByEtag.set(etag, writeId);
    const condition = this.#randomCondition(key);
    const operation: RegisterOperation =
      condition === undefined
        ? { type: "write", value: writeId }
        : { type: "compareAndSet", expected: condition.expected, value: writeId };
    return await this.#perform(key, "put", operation, async () => {
      const path = `/${BUCKET}/${key}`;
      const { status, outcome } = await this.#send("PUT", path, body, condition?.headers);
      if (status === 200) {
        this.#lastSeen.set(key, { writeId, etag });
        return condition === undefined ? { type: "written" } : { type: "compared", swapped: true };
      }
      const isRejected = outcome === "412 PreconditionFailed" || outcome === "404 NoSuchKey";
      return condition !== undefined && isRejected
        ? { type: "compared", swapped: false }
        : undefined;
    });
  }

  #randomCondition(key: string): Condition | undefined {
    const { prng } = this.#options;
    if (randomChance(prng, 0.7)) return undefined;
    const lastSeen = this.#lastSeen.get(key);
    if (lastSeen === undefined || randomChance(prng, 0.4)) {
      return { expected: undefined, headers: { "if-none-match": "*" } };
    }
    return { expected: lastSeen.writeId, headers: { "if-match": lastSeen.etag } };
  }

  #delete(key: string): Promise<boolean> {
    return this.#perform(key, "delete", { type: "write", value: undefined }, async () => {
      const { status } = await this.#send("DELETE", `/${BUCKET}/${key}`);
      return status === 204 ? { type: "written" } : undefined;
    });
  }

  #read(key: string, method: Method): Promise<boolean> {
    return this.#perform(key, method, { type: "read" }, async () => {
      const { status, outcome, bytes, etag } = await this.#send("GET", `/${BUCKET}/${key}`);
      if (outcome === "404 NoSuchKey") return { type: "read", value: undefined };
      if (status !== 200) return undefined;
      const writeId = describeBody(bytes);
      this.#lastSeen.set(key, { writeId, etag });
      return { type: "read", value: writeId };
    });
  }

  /** Records a listing as a read of every key of the generation, including the absent ones. */
  async #list(prefix: string): Promise<boolean> {
    const { log, name, writeIdsByEtag, nowMs } = this.#options;
    const call = log.invoke();
    const { response, wasSent } = await this.#attempt(() =>
      this.#send("GET", `/${BUCKET}?list-type=2&prefix=${prefix}`),
    );
    const hasResponse = response?.status === 200;
    const etags = response?.all("ETag") ?? [];
    const found = new Map(response?.all("Key").map((key, index) => [key, etags[index] ?? ""]));
    const keys = keysUntil(nowMs()).filter((key) => key.startsWith(prefix));
    for (const key of new Set([...keys, ...found.keys()])) {
      const etag = found.get(key);
      const value =
        etag === undefined ? undefined : (writeIdsByEtag.get(etag) ?? `unknown ETag ${etag}`);
      const outcome = hasResponse ? ({ type: "read", value } as const) : undefined;
      const target = { protocol: "S3", client: name, key, method: "list" } as const;
      log.complete(call, { ...target, operation: { type: "read" }, outcome, wasSent });
    }
    return hasResponse;
  }

  /** Runs and records an operation. Returns false if its outcome is unknown. */
  async #perform(
    key: string,
    method: Method,
    operation: RegisterOperation,
    send: () => Promise<RegisterOutcome | undefined>,
  ): Promise<boolean> {
    const { log, name } = this.#options;
    const call = log.invoke();
    const { response: outcome, wasSent } = await this.#attempt(send);
    const target = { protocol: "S3", client: name, key, method } as const;
    log.complete(call, { ...target, operation, outcome, wasSent });
    return outcome !== undefined;
  }

  async #send(...request: Parameters<GatewayClient["send"]>): Promise<ClientResponse> {
    const response = await this.#options.client.send(...request);
    if (response.status >= 400 && !EXPECTED_ERRORS.has(response.outcome)) {
      this.#options.log.countFailure(`${request[0]}: ${response.outcome}`);
    }
    return response;
  }

  async #attempt<T>(send: () => Promise<T>): Promise<Attempt<T>> {
    try {
      return { response: await send(), wasSent: true };
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      const { code } = error as NodeJS.ErrnoException;
      this.#options.log.countFailure(typeof code === "string" ? code : error.name);
      return { response: undefined, wasSent: !isConnectError(error) };
    }
  }
}

const EXPECTED_ERRORS = new Set(["404 NoSuchKey", "412 PreconditionFailed"]);

export function createObject(writeId: string, prng: Prng): { body: Buffer; etag: string } {
  const body = createBody(writeId, randomPick(prng, SIZES));
  return { body, etag: `"${createHash("md5").update(body).digest("hex")}"` };
}

/** A shorter timeout for connecting, so that clients leave a partitioned host quickly. */
const CONNECT_TIMEOUT_MS = 1_000;
const CONNECT_TIMEOUT_ERROR = "ConnectTimeoutError";

/** Whether a GatewayClient failed before it could send its request. */
export function isConnectError(error: unknown): boolean {
  const { code, name } = error as NodeJS.ErrnoException;
  return code === "ECONNREFUSED" || name === CONNECT_TIMEOUT_ERROR;
}

/** An HTTP client that fails over between gateways. Given credentials, it signs for S3. */
export class GatewayClient {
  readonly #agent = new Agent({ keepAlive: true });
  readonly #failover: Failover<S3Caller>;

  constructor(gateways: readonly string[], credentials: Credentials | undefined, home: number) {
    const callers = gateways.map(
      (host) =>
        new S3Caller({
          host,
          credentials,
          wallMs: Date.now,
          send: (request, body) => this.#sendHttp(host, request, body),
        }),
    );
    this.#failover = new Failover(callers, home, () => this.close());
  }

  /**
   * Throws unless a complete response arrives. After an error, the next request uses another
   * gateway.
   */
  async send(
    method: string,
    path: string,
    body?: Uint8Array,
    headers?: Readonly<Record<string, string>>,
  ): Promise<ClientResponse> {
    const caller = this.#failover.select();
    try {
      const response = await caller.send(method, path, body, headers);
      if (response.status >= 500) this.#failover.failOver();
      return response;
    } catch (error) {
      this.#failover.failOver();
      throw error;
    }
  }

  close(): void {
    this.#agent.destroy();
  }

  async #sendHttp(address: string, request: HttpRequest, body: Uint8Array): Promise<RawResponse> {
    const [host = "", port = ""] = address.split(":");
    const { method, rawPath, rawQuery, headers } = request;
    const path = rawQuery === "" ? rawPath : `${rawPath}?${rawQuery}`;
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
    const outgoing = httpRequest({ host, port, method, path, headers, agent: this.#agent, signal });
    const connectTimer = setTimeout(() => {
      if (outgoing.socket?.connecting)
        outgoing.destroy(new DOMException("", CONNECT_TIMEOUT_ERROR));
    }, CONNECT_TIMEOUT_MS);
    outgoing.once("close", () => clearTimeout(connectTimer));
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      outgoing.once("response", resolve);
      // Keep the listener after the response, to absorb late errors.
      outgoing.on("error", reject);
      outgoing.end(body);
    });
    const bytes = await buffer(response);
    return {
      status: response.statusCode ?? 0,
      headers: response.headers as RawResponse["headers"],
      bytes,
    };
  }
}
