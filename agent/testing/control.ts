/**
 * The HTTP interface of `kelp test`, through which tests in any language inject faults, reset the
 * cluster and read the request log. Its paths cannot collide with S3, because a bucket name never
 * starts with an underscore.
 *
 * It keeps its own faults and log, so that a reset by the command under test does not remove a
 * fault of `--explore` or `--fault` that has yet to fire.
 */
import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import { isSameSecret } from "../../cluster/auth/secrets.ts";
import { configError, isClusterError, messageOf } from "../../cluster/base/error.ts";
import { peekBody } from "./exchange.ts";
import type { Fault, FaultOptions } from "./fault-types.ts";
import { MAX_FAULTS } from "./faults.ts";
import { RequestLog } from "./request-log.ts";
import type { TestCluster } from "./test-cluster.ts";

const PREFIX = "/_kelp/";
const MAX_BODY_BYTES = 16 << 10;

interface Result {
  readonly status: number;
  readonly json?: unknown;
}

const DONE: Result = { status: 204 };

export class ControlInterface {
  readonly #log = new RequestLog();
  readonly #faults: Fault[] = [];
  readonly #target = Promise.withResolvers<TestCluster>();

  /** Requests wait for this call, because the port opens just before the cluster is returned. */
  attach(target: TestCluster): void {
    target.front.logs.add(this.#log);
    this.#target.resolve(target);
  }

  /** Removes this interface's faults and log entries, and restores the cluster's initial data. */
  async reset(): Promise<void> {
    const { front, resetData } = await this.#target.promise;
    await front.faults.abortPending();
    await this.removeFaults();
    await resetData();
    this.#log.clear();
  }

  /** Returns a listener that passes all other paths to `next`. */
  wrap(next: RequestListener): RequestListener {
    return async (message, response) => {
      if (!message.url?.startsWith(PREFIX)) return next(message, response);
      const { status, json } = await this.#handle(message, response).catch(toErrorResult);
      const headers = json === undefined ? {} : { "content-type": "application/json" };
      message.resume();
      response
        .writeHead(status, headers)
        .end(json === undefined ? "" : `${JSON.stringify(json)}\n`);
    };
  }

  async #handle(message: IncomingMessage, response: ServerResponse): Promise<Result> {
    const { cluster } = await this.#target.promise;
    if (!isSameSecret(message.headers.authorization ?? "", `Bearer ${cluster.secretKey}`)) {
      response.setHeader("www-authenticate", "Bearer");
      return failure(401, "send the header Authorization: Bearer $AWS_SECRET_ACCESS_KEY");
    }
    switch (`${message.method} ${message.url?.slice(PREFIX.length).split("?")[0]}`) {
      case "POST faults": {
        const options = parseFault(await peekBody({ message, response }, MAX_BODY_BYTES));
        if (this.#faults.length >= MAX_FAULTS)
          throw configError(`${MAX_FAULTS} faults were injected; DELETE ${PREFIX}faults first`);
        this.#faults.push(cluster.injectFault(options));
        return DONE;
      }
      case "DELETE faults":
        await this.removeFaults();
        return DONE;
      case "POST reset":
        await this.reset();
        return DONE;
      case "GET requests":
        return { status: 200, json: this.#log.list() };
      default:
        return failure(404, "use POST faults, DELETE faults, POST reset or GET requests");
    }
  }

  /** Also executes their late writes. */
  async removeFaults(): Promise<void> {
    await Promise.all(this.#faults.splice(0).map((fault) => fault.remove()));
  }
}

/** `injectFault` validates the properties. */
function parseFault(body: Buffer | undefined): FaultOptions {
  if (body === undefined) throw configError(`the body is larger than ${MAX_BODY_BYTES} bytes`);
  let value: unknown;
  try {
    value = JSON.parse(body.toString());
  } catch (error) {
    throw configError(`the body is not JSON: ${messageOf(error)}`);
  }
  if (typeof value === "object" && value !== null) return value as FaultOptions;
  throw configError('the body must be an object, such as {"type": "drop-response"}');
}

function failure(status: number, error: string): Result {
  return { status, json: { error } };
}

function toErrorResult(error: unknown): Result {
  return failure(isClusterError(error, "CONFIG_INVALID") ? 400 : 500, messageOf(error));
}
