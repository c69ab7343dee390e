/**
 * Injects faults into S3 requests by wrapping the request listener of the gateway's HTTP server.
 * Unlike a proxy, this adds no hop and leaves all other requests untouched.
 */
import type { IncomingMessage, RequestListener, Server, ServerResponse } from "node:http";
import { isRegExp } from "node:util/types";
import { S3Error } from "../../client/s3/protocol/s3-error.ts";
import { writeXml } from "../../client/s3/protocol/xml-writer.ts";
import { configError } from "../../cluster/base/error.ts";
import { createPrng, randomChance } from "../../cluster/base/prng.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { toHttpRequest } from "../../gateway/http/listen.ts";
import { isProbe } from "../../gateway/http/minio.ts";
import { errorXml } from "../../gateway/http/respond.ts";
import { HANDLERS } from "../../gateway/s3/handlers/operations.ts";
import { type Route, routeRequest } from "../../gateway/s3/protocol/route.ts";
import { classifyRequest } from "../../gateway/swift/route.ts";
import type { Fault, FaultOptions } from "./fault-types.ts";
import { checkName, checkOptions, integerBetween, type OptionRules, TEXT } from "./options.ts";

const TYPES = ["slow-down", "internal-error", "delay", "truncate-body", "drop-response"];

const RULES: OptionRules<FaultOptions> = {
  type: TEXT,
  operation: ["at least one operation", (value) => [value].flat().length > 0],
  bucket: TEXT,
  key: ["a string or a RegExp", (value) => typeof value === "string" || isRegExp(value)],
  times: integerBetween(1),
  rate: ["a number from 0 to 1", (value) => typeof value === "number" && value >= 0 && value <= 1],
  seed: integerBetween(0),
  delayMs: integerBetween(0, DAY_MS),
};

export class FaultInjector {
  /**
   * One function for each fault, oldest first. If the fault fires for the request, the function
   * counts that and returns the fault's options.
   */
  readonly #triggers = new Set<(route: Route) => FaultOptions | undefined>();
  readonly #delayed = new Set<ServerResponse>();

  /** Replaces the server's request listener, which must be its only one. */
  constructor(server: Server) {
    const [listener] = server.listeners("request") as [RequestListener];
    server.off("request", listener).on("request", (request, response) => {
      const serve = () => listener(request, response);
      const fault = this.#fireFault(request);
      if (fault === undefined) serve();
      else if (fault.type === "slow-down") sendError(response, "SlowDown");
      else if (fault.type === "internal-error") sendError(response, "InternalError");
      else if (fault.type === "delay") this.#delay(response, serve, fault);
      else serveAndDisconnect(response, serve, fault.type === "truncate-body");
    });
  }

  inject(options: FaultOptions): Fault {
    checkOptions(options, RULES);
    const { type, operation = [], rate, seed = 0, delayMs } = options;
    checkName("fault type", type, TYPES);
    for (const name of [operation].flat()) checkName("operation", name, Object.keys(HANDLERS));
    if ((type === "delay") !== (delayMs !== undefined))
      throw configError(`a ${type} fault ${type === "delay" ? "needs" : "does not take"} delayMs`);
    const times = options.times ?? (rate === undefined ? 1 : Infinity);
    const prng = createPrng(seed);
    const fault = { count: 0, remove: () => void this.#triggers.delete(trigger) };
    const trigger = (route: Route) => {
      if (!matchesRoute(options, route) || !randomChance(prng, rate ?? 1)) return undefined;
      fault.count += 1;
      if (fault.count === times) fault.remove();
      return options;
    };
    this.#triggers.add(trigger);
    return fault;
  }

  /** Removes all faults, and fails the delayed requests with an error that SDKs do not retry. */
  clear(): void {
    this.#triggers.clear();
    for (const response of this.#delayed) sendError(response, "OperationAborted");
    this.#delayed.clear();
  }

  #delay(response: ServerResponse, serve: () => void, { delayMs }: FaultOptions): void {
    this.#delayed.add(response);
    // Serve the request only if neither `clear` nor a disconnect has removed it meanwhile.
    setTimeout(() => this.#delayed.delete(response) && serve(), delayMs).unref();
    response.once("close", () => this.#delayed.delete(response));
  }

  /**
   * Returns the oldest fault that fires for the request, and counts it. Later faults are not tried.
   */
  #fireFault(request: IncomingMessage): FaultOptions | undefined {
    const route = this.#triggers.size > 0 && findS3Route(request);
    if (!route) return undefined;
    for (const trigger of this.#triggers) {
      const fault = trigger(route);
      if (fault !== undefined) return fault;
    }
    return undefined;
  }
}

/** Returns undefined for Swift requests, health probes and requests that the gateway cannot route. */
function findS3Route(message: IncomingMessage): Route | undefined {
  const request = toHttpRequest(message, message.url ?? "/");
  const swiftRoute = classifyRequest(request, { domains: [], websiteDomain: () => "" });
  if (swiftRoute) return undefined;
  try {
    const route = routeRequest(request, []);
    return isProbe(request, route) ? undefined : route;
  } catch {
    return undefined;
  }
}

function matchesRoute({ operation, bucket, key }: FaultOptions, route: Route): boolean {
  if (operation !== undefined && ![operation].flat().includes(route.operation)) return false;
  if (bucket !== undefined && bucket !== route.bucket) return false;
  // Unlike test(), search() ignores the position that a global RegExp remembers.
  if (isRegExp(key)) return route.key !== undefined && route.key.search(key) >= 0;
  return key === undefined || key === route.key;
}

/**
 * Sends the error once the whole request has been read, because some clients miss a response while
 * they are sending.
 */
function sendError(response: ServerResponse, code: S3Error["code"]): void {
  const error = new S3Error(code);
  const body = writeXml(
    errorXml(error, { requestId: "injected-fault", hostId: "kelp-storage/testing" }),
  );
  response.req.resume().once("end", () => {
    response.writeHead(error.status, { "content-type": "application/xml" }).end(body);
  });
}

/**
 * Serves the request, but closes the connection at the gateway's first write, which follows the
 * commit of any change. With `sendsPart`, the headers and half of that write are sent first.
 */
function serveAndDisconnect(response: ServerResponse, serve: () => void, sendsPart: boolean): void {
  const { socket, method } = response.req;
  const write = response.write.bind(response);
  const disconnect = (chunk: string | Uint8Array = ""): false => {
    // Send nothing if there is no body, because the headers alone would be a complete response.
    if (sendsPart && socket.writable && chunk.length > 0 && method !== "HEAD")
      write(Buffer.from(chunk.slice(0, chunk.length >> 1)));
    socket.destroySoon();
    return false;
  };
  Object.assign(response, { write: disconnect, end: disconnect });
  serve();
}
