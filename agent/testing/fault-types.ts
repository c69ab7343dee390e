/** The published types of fault injection and of the request log. */

/** See "Faults" in docs/reference/test-server.md for the effect of each type. */
export type FaultType =
  | "slow-down"
  | "internal-error"
  | "embedded-error"
  | "conflict"
  | "delay"
  | "truncate-body"
  | "drop-response"
  | "error-after-write"
  | "late-write";

export interface FaultOptions {
  readonly type: FaultType;
  /** S3 operation names, such as "PutObject". Like `bucket` and `key`, it defaults to all. */
  readonly operation?: string | readonly string[];
  readonly bucket?: string;
  readonly key?: string | RegExp;
  /** The first matching request that may be affected, counted from 1. Defaults to 1. */
  readonly ordinal?: number;
  /** Maximum number of requests to affect. Defaults to 1, or to no limit if `rate` is set. */
  readonly times?: number;
  /** Probability, from 0 to 1, that a matching request is affected. */
  readonly rate?: number;
  /** Seeds the choices of `rate`. Defaults to 0. */
  readonly seed?: number;
  /** How long a "delay" fault holds a request before executing it. */
  readonly delayMs?: number;
}

export interface Fault {
  /** Number of requests affected so far. */
  readonly count: number;
  /** Stops the fault at once, and resolves when the late writes that it held have been executed. */
  remove(): Promise<void>;
}

export interface LoggedRequest {
  readonly operation: string;
  /** The position among the requests of this operation, counted from 1. */
  readonly ordinal: number;
  readonly method: string;
  readonly bucket?: string | undefined;
  readonly key?: string | undefined;
  /** True for a write with If-Match or If-None-Match. */
  readonly isConditional: boolean;
  /**
   * The HTTP status with which the server executed the request, even if a fault hid it from the
   * client. Undefined if the request has not been executed.
   */
  readonly status?: number | undefined;
  readonly fault?: FaultType | undefined;
}
