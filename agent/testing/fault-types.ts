/** The published types of fault injection. */

export interface FaultOptions {
  /**
   * "slow-down" and "internal-error" return an error without executing the request. "truncate-body"
   * and "drop-response" execute it, and then close the connection.
   */
  readonly type: "slow-down" | "internal-error" | "delay" | "truncate-body" | "drop-response";
  /** S3 operation names, such as "PutObject". Like `bucket` and `key`, it defaults to all. */
  readonly operation?: string | readonly string[];
  readonly bucket?: string;
  readonly key?: string | RegExp;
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
  remove(): void;
}
