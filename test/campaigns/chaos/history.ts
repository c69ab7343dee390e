/**
 * The history of client operations in a chaos run. Objects, blocks, files and znodes are modeled as
 * compare-and-set registers. A value is the ID of the write that produced it, or undefined if the
 * key is absent.
 */
import type { Prng } from "../../../cluster/base/prng.ts";
import type { RegisterOperation, RegisterOutcome } from "../../sim/checker/linearizability.ts";

export const PROTOCOLS = ["S3", "Swift", "NBD", "iSCSI", "NFS", "NFSv4", "znodes"] as const;
export type Protocol = (typeof PROTOCOLS)[number];

/** The request failed before it reached a server. */
export class NotSentError extends Error {
  constructor(cause: unknown) {
    super(`not sent: ${cause instanceof Error ? cause.message : cause}`, { cause });
  }
}

export interface OperationTarget {
  readonly protocol: Protocol;
  readonly client: string;
  readonly key: string;
}

/** The API call that was used. "audit" is a final read, after all faults and writes have ended. */
export type Method = "put" | "delete" | "get" | "list" | "audit";

export interface OperationRecord extends OperationTarget {
  readonly method: Method;
  readonly operation: RegisterOperation;
  /** Undefined if unknown. Such a write may take effect at any later time, or never. */
  readonly outcome: RegisterOutcome | undefined;
  /** False if the request never reached a server, so it definitely had no effect. */
  readonly wasSent: boolean;
  /** Logical times. The clock is too coarse to order invocations and completions. */
  readonly calledAt: number;
  readonly returnedAt: number;
  /** Times since the start of the run. */
  readonly calledMs: number;
  readonly returnedMs: number;
}

export interface Attempt<T> {
  readonly response: T | undefined;
  readonly wasSent: boolean;
}

export interface Call {
  readonly calledAt: number;
  readonly calledMs: number;
}

export class OperationLog {
  readonly records: OperationRecord[] = [];
  /** Counts of failed requests, by error. */
  readonly failures = new Map<string, number>();
  /** Violations that are not visible in the history. Each fails the run. */
  readonly problems = new Set<string>();
  readonly #nowMs: () => number;
  #eventCount = 0;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  invoke(): Call {
    return { calledAt: this.#eventCount++, calledMs: this.#nowMs() };
  }

  complete(
    call: Call,
    record: Omit<OperationRecord, "calledAt" | "returnedAt" | "calledMs" | "returnedMs">,
  ): void {
    this.records.push({
      ...record,
      ...call,
      returnedAt: this.#eventCount++,
      returnedMs: this.#nowMs(),
    });
  }

  countFailure(reason: string): void {
    this.failures.set(reason, (this.failures.get(reason) ?? 0) + 1);
  }
}

export function isWrite({ operation }: Pick<OperationRecord, "operation">): boolean {
  return operation.type !== "read";
}

/**
 * True if the operation definitely wrote. A failed compare-and-set does not show that writes work.
 */
export function hasWritten({ outcome }: Pick<OperationRecord, "outcome">): boolean {
  return outcome?.type === "written" || (outcome?.type === "compared" && outcome.swapped);
}

export interface WorkerOptions<Client> {
  readonly name: string;
  readonly client: Client;
  readonly log: OperationLog;
  readonly prng: Prng;
  readonly nowMs: () => number;
}
