/** Records the results that clients observe, and checks them against the applied log. */
import { isClusterError } from "../../../cluster/base/error.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import { History, type Model } from "../checker/linearizability.ts";
import type { AppliedLog } from "./applied-log.ts";
import type { LockChecker } from "./lock-checker.ts";

export type RegisterOperation =
  | { readonly type: "write"; readonly value: string; readonly version: number | undefined }
  | { readonly type: "read" };
export type RegisterOutcome =
  | { readonly type: "ok"; readonly value: string; readonly version: number }
  | { readonly type: "badVersion" };

interface Register {
  readonly value: string;
  readonly version: number;
}

const EMPTY_REGISTER: Register = { value: "", version: 0 };

/** Models a znode's data and version under setData, conditional setData, and sync plus read. */
export const registerModel: Model<Register, RegisterOperation, RegisterOutcome> = {
  initial: EMPTY_REGISTER,
  step(state, operation, outcome) {
    if (operation.type === "read") {
      const matches =
        outcome === undefined ||
        (outcome.type === "ok" &&
          registerModel.stateKey(outcome) === registerModel.stateKey(state));
      return matches ? [state] : [];
    }
    const isStale = operation.version !== undefined && operation.version !== state.version;
    if (isStale) return outcome?.type === "ok" ? [] : [state];
    const next = { value: operation.value, version: state.version + 1 };
    if (outcome === undefined) return [next];
    return outcome.type === "ok" && outcome.version === next.version ? [next] : [];
  },
  isReadOnly: (operation, outcome) => operation.type === "read" || outcome?.type === "badVersion",
  stateKey: ({ value, version }) => `${version}:${value}`,
  describeOperation: (operation) =>
    operation.type === "read"
      ? "read"
      : `write ${operation.value} if ${operation.version ?? "any version"}`,
  describeOutcome: (outcome) =>
    outcome.type === "badVersion" ? "badVersion" : `${outcome.version}:${outcome.value}`,
};

export class ClientHistory {
  readonly appliedLog: AppliedLog;
  readonly lock: LockChecker;
  readonly reportViolation: (reason: string) => void;
  readonly registers = new History<RegisterOperation, RegisterOutcome>();
  readonly #ephemerals = new Map<string, Set<string>>();
  /** Pipelined writes on one connection. The second must never be applied without the first. */
  readonly #pipelinedPairs: { readonly first: string; readonly second: string }[] = [];
  readonly #acknowledged: string[] = [];
  eventCount = 0;

  constructor(
    appliedLog: AppliedLog,
    lock: LockChecker,
    reportViolation: (reason: string) => void,
  ) {
    this.appliedLog = appliedLog;
    this.lock = lock;
    this.reportViolation = reportViolation;
  }

  get acknowledgedCount(): number {
    return this.#acknowledged.length;
  }

  /** Checks that an acknowledged write was applied, at `zxid` if the response included one. */
  checkAcknowledged(token: string, zxid: number | undefined): void {
    this.#acknowledged.push(token);
    const appliedZxid = this.appliedLog.zxidOf(token);
    if (appliedZxid === undefined)
      this.reportViolation(`${token} was acknowledged but never applied`);
    else if (zxid !== undefined && appliedZxid !== zxid) {
      this.reportViolation(
        `${token} was applied at zxid ${appliedZxid} but acknowledged with ${zxid}`,
      );
    }
  }

  /** Checks that a write rejected by a server was not applied. */
  checkRejected(token: string, error: unknown): void {
    if (!isZooKeeperError(error) || error.code === "SESSIONEXPIRED") return;
    if (this.appliedLog.zxidOf(token) === undefined) return;
    this.reportViolation(`${token} was applied but rejected with ${error.code}`);
  }

  recordPipelined(first: string, second: string): void {
    this.#pipelinedPairs.push({ first, second });
  }

  recordEphemeral(name: string, path: string): void {
    const paths = this.#ephemerals.get(name);
    if (paths === undefined) this.#ephemerals.set(name, new Set([path]));
    else paths.add(path);
  }

  /** Called before the delete is sent, because its outcome may be unknown. */
  forgetEphemeral(name: string, path: string): void {
    this.#ephemerals.get(name)?.delete(path);
  }

  ephemeralsOf(name: string): ReadonlySet<string> {
    return this.#ephemerals.get(name) ?? new Set();
  }

  /** Checks the order of pipelined writes at the end of the run. */
  check(): void {
    for (const { first, second } of this.#pipelinedPairs) {
      const [before, after] = [this.appliedLog.zxidOf(first), this.appliedLog.zxidOf(second)];
      if (after === undefined || (before !== undefined && before < after)) continue;
      this.reportViolation(
        `${second} was applied at zxid ${after}, but its predecessor ${first} at ${before}`,
      );
    }
  }
}

/** True if the request was never sent or never accepted. */
export function isWithoutEffect(error: unknown): boolean {
  return isClusterError(error, "UNREACHABLE") || isClusterError(error, "OVERLOADED");
}
