/** Injects faults into S3 requests. Requests that no fault selects are left untouched. */
import { isRegExp } from "node:util/types";
import { S3Error } from "../../client/s3/protocol/s3-error.ts";
import { configError } from "../../cluster/base/error.ts";
import { createPrng, randomChance } from "../../cluster/base/prng.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { HANDLERS } from "../../gateway/s3/handlers/operations.ts";
import { deletedXml, readDelete } from "../../gateway/s3/protocol/delete-objects.ts";
import {
  type Exchange,
  errorReply,
  holdReply,
  peekBody,
  type Reply,
  sendReply,
  xmlReply,
} from "./exchange.ts";
import type { Fault, FaultOptions, FaultType, LoggedRequest } from "./fault-types.ts";
import { type Deliver, LateWrites } from "./late-writes.ts";
import {
  checkName,
  checkOptions,
  integerBetween,
  isText,
  type OptionRules,
  TEXT,
} from "./options.ts";

export const MAX_FAULTS = 1_000;
const MAX_DELETE_BYTES = 4 << 20;

/** The operations for which Amazon documents errors inside a 200 response. */
const EMBEDDING_OPERATIONS = [
  "DeleteObjects",
  "CompleteMultipartUpload",
  "CopyObject",
  "UploadPartCopy",
];

type Summary = Pick<LoggedRequest, "operation" | "method" | "bucket" | "key" | "isConditional">;

export function isWrite({ method, bucket }: Summary): boolean {
  return bucket !== undefined && ["PUT", "POST", "DELETE"].includes(method);
}

export function changesObjects(request: Summary): boolean {
  return isWrite(request) && (request.key !== undefined || request.operation === "DeleteObjects");
}

/** The requests that each type of fault can affect. */
export const IS_APPLICABLE: Readonly<Record<FaultType, (request: Summary) => boolean>> = {
  "slow-down": () => true,
  "internal-error": () => true,
  "embedded-error": ({ operation }) => EMBEDDING_OPERATIONS.includes(operation),
  conflict: ({ isConditional }) => isConditional,
  delay: () => true,
  "truncate-body": () => true,
  "drop-response": () => true,
  "error-after-write": isWrite,
  "late-write": changesObjects,
};

const RULES: OptionRules<FaultOptions> = {
  type: TEXT,
  operation: [
    "one or more names",
    (value) => [value].flat().length > 0 && [value].flat().every(isText),
  ],
  bucket: TEXT,
  key: ["a string or a RegExp", (value) => typeof value === "string" || isRegExp(value)],
  ordinal: integerBetween(1),
  times: integerBetween(1),
  rate: ["a number from 0 to 1", (value) => typeof value === "number" && value >= 0 && value <= 1],
  seed: integerBetween(0),
  delayMs: integerBetween(0, DAY_MS),
};

const INTERNAL_ERROR = new S3Error("InternalError");
const CONFLICT_MESSAGE = "A conflicting operation occurred. Read the object again and retry.";

export function checkFault(options: FaultOptions): void {
  checkOptions(options, RULES);
  const { type, operation = [], delayMs } = options;
  checkName("fault type", type, Object.keys(IS_APPLICABLE));
  for (const name of [operation].flat()) checkName("operation", name, Object.keys(HANDLERS));
  if ((type === "delay") !== (delayMs !== undefined))
    throw configError(`a ${type} fault ${type === "delay" ? "needs" : "does not take"} delayMs`);
}

interface Trigger {
  readonly options: FaultOptions;
  /** The number of requests that the options have selected, whether or not they were affected. */
  matchCount: number;
  /** Returns whether the fault affects a selected request, and counts it if so. */
  fire(request: Summary): boolean;
}

export class FaultInjector {
  /** Oldest first. */
  readonly #triggers = new Set<Trigger>();
  readonly #delayed = new Set<Exchange>();
  readonly #lateWrites: LateWrites;

  constructor(deliverLate: Deliver) {
    this.#lateWrites = new LateWrites(deliverLate);
  }

  inject(options: FaultOptions): Fault {
    checkFault(options);
    if (this.#triggers.size >= MAX_FAULTS)
      throw configError(`cannot inject more than ${MAX_FAULTS} faults; remove some first`);
    const { type, ordinal = 1, rate, seed = 0 } = options;
    const times = options.times ?? (rate === undefined ? 1 : Infinity);
    const prng = createPrng(seed);
    const fire = (request: Summary): boolean => {
      if (trigger.matchCount < ordinal || !IS_APPLICABLE[type](request)) return false;
      if (!randomChance(prng, rate ?? 1)) return false;
      fault.count += 1;
      if (fault.count === times) this.#triggers.delete(trigger);
      return true;
    };
    const remove = (): Promise<void> => {
      this.#triggers.delete(trigger);
      return this.#lateWrites.releaseAll(trigger);
    };
    const trigger = { options, matchCount: 0, fire };
    const fault = { count: 0, remove };
    this.#triggers.add(trigger);
    return fault;
  }

  /** Applies the oldest fault that fires, if any. `serve` passes the request to the gateway. */
  async handle(exchange: Exchange, serve: () => void): Promise<void> {
    const { record } = exchange;
    const selecting = [...this.#triggers].filter(({ options }) => isSelected(options, record));
    for (const trigger of selecting) trigger.matchCount += 1;
    const trigger = selecting.find(({ fire }) => fire(record));
    const proceed = async (): Promise<void> => {
      if (isWrite(record)) await this.#lateWrites.order(exchange);
      serve();
    };
    if (trigger === undefined) return await proceed();
    const { type, delayMs } = trigger.options;
    record.fault = type;
    switch (type) {
      case "slow-down":
        return sendReply(exchange, toReply(new S3Error("SlowDown")));
      case "internal-error":
        return sendReply(exchange, toReply(INTERNAL_ERROR));
      case "embedded-error":
        return sendReply(exchange, await createEmbeddedError(exchange));
      case "conflict":
        return sendReply(exchange, errorReply(409, "ConditionalRequestConflict", CONFLICT_MESSAGE));
      case "delay":
        if (await this.#delay(exchange, delayMs)) await proceed();
        return;
      case "truncate-body":
      case "drop-response":
        disconnectAtFirstWrite(exchange, type === "truncate-body");
        return await proceed();
      case "error-after-write":
        holdReply(exchange, async () => toReply(INTERNAL_ERROR));
        return await proceed();
      case "late-write":
        return await this.#lateWrites.hold(exchange, trigger);
    }
  }

  /** Discards the late writes, and fails the delayed requests with an error that SDKs do not retry. */
  abortPending(): Promise<void> {
    for (const exchange of this.#delayed)
      sendReply(exchange, toReply(new S3Error("OperationAborted")));
    this.#delayed.clear();
    return this.#lateWrites.discard();
  }

  /** Removes all faults. Their pending requests are not affected. */
  clear(): void {
    this.#triggers.clear();
  }

  /** Resolves with false if the client has disconnected, or the request was aborted meanwhile. */
  #delay(exchange: Exchange, delayMs: number | undefined): Promise<boolean> {
    this.#delayed.add(exchange);
    return new Promise((resolve) => {
      const timer = setTimeout(() => resolve(this.#delayed.delete(exchange)), delayMs).unref();
      exchange.response.once("close", () => {
        clearTimeout(timer);
        this.#delayed.delete(exchange);
        resolve(false);
      });
    });
  }
}

function isSelected({ operation, bucket, key }: FaultOptions, request: Summary): boolean {
  if (operation !== undefined && ![operation].flat().includes(request.operation)) return false;
  if (bucket !== undefined && bucket !== request.bucket) return false;
  // Unlike test(), search() ignores the position that a global RegExp remembers.
  if (isRegExp(key)) return request.key !== undefined && request.key.search(key) >= 0;
  return key === undefined || key === request.key;
}

function toReply({ status, code, message }: S3Error): Reply {
  return errorReply(status, code, message);
}

/** DeleteObjects reports an error for each key. The other operations return an error document. */
async function createEmbeddedError(exchange: Exchange): Promise<Reply> {
  if (exchange.route.operation !== "DeleteObjects")
    return { ...toReply(INTERNAL_ERROR), status: 200 };
  try {
    const { objects } = readDelete((await peekBody(exchange, MAX_DELETE_BYTES)) ?? "");
    const failures = objects.map((object) => ({ ...object, outcome: INTERNAL_ERROR }));
    return xmlReply(200, deletedXml(failures, false));
  } catch (error) {
    if (error instanceof S3Error) return toReply(error);
    throw error;
  }
}

/**
 * Closes the connection at the gateway's first write, which follows the commit of any change. With
 * `sendsPart`, the headers and half of that write are sent first.
 */
function disconnectAtFirstWrite({ message, response }: Exchange, sendsPart: boolean): void {
  const { socket, method } = message;
  const write = response.write.bind(response);
  const disconnect = (chunk: string | Uint8Array = ""): false => {
    // Send nothing if there is no body, because the headers alone would be a complete response.
    if (sendsPart && socket.writable && chunk.length > 0 && method !== "HEAD")
      write(Buffer.from(chunk.slice(0, chunk.length >> 1)));
    socket.destroySoon();
    return false;
  };
  Object.assign(response, { write: disconnect, end: disconnect });
}
