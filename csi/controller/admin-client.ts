/** The controller's client of the admin API. Every request that it sends is safe to repeat. */

import {
  formatRequest,
  type Input,
  type ResultOf,
  type RouteName,
} from "../../admin/api/requests.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { fetchBounded } from "../../cluster/net/bounded-fetch.ts";
import { CsiError, type StatusName } from "../protocol/server.ts";

/** Long enough for a request that has to fence an unresponsive server. */
const TIMEOUT_MS = 40_000;
/** The API refuses more than 16 concurrent changes. */
const MAX_REQUESTS = 12;
/** Below the API's limits for headers and bodies, whose errors would look like an outage. */
const MAX_REQUEST_LENGTH = 12 << 10;

/** Any other response leaves the outcome unknown, including a 404 from a proxy. */
const STATUSES = new Map<string, StatusName>([
  ["400 INVALID", "INVALID_ARGUMENT"],
  ["400 BadRequest", "INVALID_ARGUMENT"],
  ["403 AccessDenied", "PERMISSION_DENIED"],
  ["403 InvalidCredentials", "UNAUTHENTICATED"],
  ["404 NOT_FOUND", "NOT_FOUND"],
  ["409 EXISTS", "ALREADY_EXISTS"],
  ["409 BUSY", "FAILED_PRECONDITION"],
  ["409 Rejected", "FAILED_PRECONDITION"],
  ["409 FULL", "RESOURCE_EXHAUSTED"],
]);

export interface Credentials {
  /** ACCESS_KEY:SECRET_KEY of a provisioner. */
  readonly apiKey: string;
  /** PEM certificates that replace the default CAs. */
  readonly ca?: string | undefined;
}

export class AdminClient {
  readonly #readCredentials: () => Promise<Credentials>;
  readonly #slots = new Semaphore(MAX_REQUESTS);
  /** A URL moves to the end when it fails. */
  #urls: readonly URL[];

  /** The credentials are read for each request, so that they can be rotated without a restart. */
  constructor(urls: readonly URL[], readCredentials: () => Promise<Credentials>) {
    this.#urls = urls;
    this.#readCredentials = readCredentials;
  }

  /** Tries each URL once. The sidecars retry after UNAVAILABLE. */
  request<R extends RouteName, const I>(route: R, input: Input<R, I>) {
    return this.#slots.run(async () => {
      const { method, url: path, body } = formatRequest(route, input);
      if (path.length + (body?.length ?? 0) > MAX_REQUEST_LENGTH)
        throw new CsiError("INVALID_ARGUMENT", "a name or parameter is too long");
      const failures: string[] = [];
      for (const url of this.#urls) {
        try {
          return (await this.#send(method, new URL(path, url), body)) as ResultOf<R>;
        } catch (error) {
          if (error instanceof CsiError) throw error;
          failures.push(`${url.origin}: ${messageOf(error)}`);
          this.#urls = [...this.#urls.filter((each) => each !== url), url];
        }
      }
      throw new CsiError("UNAVAILABLE", `request to Kelp failed (${failures.join("; ")})`);
    });
  }

  /** Succeeds if the resource is already gone. */
  async remove<R extends Extract<RouteName, `DELETE ${string}`>, const I>(
    route: R,
    input: Input<R, I>,
  ): Promise<void> {
    await ignoreStatus("NOT_FOUND", this.request(route, input));
  }

  async #send(method: string, url: URL, body: string | undefined): Promise<unknown> {
    const { apiKey, ca } = await this.#readCredentials();
    const headers = {
      authorization: `Basic ${Buffer.from(apiKey).toString("base64")}`,
      ...(body && { "content-type": "application/json" }),
    };
    const options = { method, headers, body, ca };
    const response = await fetchBounded(url, options, TIMEOUT_MS);
    if (response.status === 204) return undefined;
    if (!response.headers.get("content-type")?.startsWith("application/json"))
      throw new Error(`HTTP ${response.status}, which is not a response of the admin API`);
    const result: unknown = await response.json();
    if (response.ok) return result;
    const { code, message } = Object(result);
    const status = STATUSES.get(`${response.status} ${code}`);
    throw status ? new CsiError(status, message) : new Error(`HTTP ${response.status}: ${message}`);
  }
}

/** Returns undefined for a volume or file system that is missing or is being removed. */
export async function ignoreRemoved<T extends { readonly state: string }>(request: Promise<T>) {
  const entry = await ignoreStatus("NOT_FOUND", request);
  return entry?.state === "removing" ? undefined : entry;
}

export async function ignoreStatus<T>(
  status: StatusName,
  request: Promise<T>,
): Promise<T | undefined> {
  try {
    return await request;
  } catch (error) {
    if (error instanceof CsiError && error.status === status) return undefined;
    throw error;
  }
}
