/**
 * Records S3 operations and checks that the history of each key is linearizable, including listings
 * and conditional writes.
 *
 * Each write has a unique ID, which is stored in the object's metadata. If a copy's response is
 * lost, its ETag is unknown until a later read returns it.
 */
import { checkLinearizable, History, type Model } from "../checker/linearizability.ts";

/** Search limit. Valid histories need only a few configurations per operation. */
const MAX_CONFIGURATIONS = 100_000;

export interface KeyCondition {
  /** "absent" is `If-None-Match: *`, and "match" is `If-Match`. */
  readonly type: "absent" | "match";
  readonly etag: string;
}

export type KeyOperation =
  | {
      readonly type: "write";
      readonly writeId: string;
      readonly condition: KeyCondition | undefined;
    }
  | { readonly type: "delete" }
  | { readonly type: "read" };

type ConditionError = "404 NoSuchKey" | "412 PreconditionFailed";

export type KeyOutcome =
  | { readonly type: "done" }
  | { readonly type: "conditionFailed"; readonly outcome: ConditionError }
  /** Listings return only the ETag. With `isCopied`, it is the ETag that CopyObject returned. */
  | {
      readonly type: "found";
      readonly etag: string;
      readonly writeId?: string;
      readonly isCopied?: true;
    }
  | { readonly type: "notFound" };

const ABSENT = "";

export class KeyHistory {
  readonly #history = new History<KeyOperation, KeyOutcome>();
  /** ETags by write ID. */
  readonly #etags = new Map<string, string>();
  /**
   * The ETag of a copy, where it differs from the source's: a copy of a multipart object has a
   * single part.
   */
  readonly #copiedEtags = new Map<string, string>();
  readonly #versions = new Map<string, string[]>();
  readonly #reportViolation: (reason: string) => void;
  readonly counts = new Map<string, number>();

  constructor(reportViolation: (reason: string) => void) {
    this.#reportViolation = reportViolation;
  }

  invoke(client: string, key: string, operation: KeyOperation): number {
    this.count(operation.type);
    return this.#history.invoke({ client, key, operation });
  }

  complete(call: number, outcome: KeyOutcome): void {
    if (outcome.type === "conditionFailed") this.count(outcome.outcome);
    if (outcome.type === "found" && outcome.writeId !== undefined) {
      this.recordEtag(outcome.writeId, outcome.etag);
    }
    this.#history.complete(call, outcome);
  }

  /** Ends an operation that may take effect at any later time, or never. */
  unknown(call: number): void {
    this.count("unknown");
    this.#history.unknown(call);
  }

  /** Removes an operation that had no effect and returned no information. */
  discard(call: number): void {
    this.#history.discard(call);
  }

  /** Records the ETag of a write, and the ETag that a copy of it would have. */
  recordEtag(writeId: string, etag: string, copyEtag = etag): void {
    if (copyEtag !== etag) this.#copiedEtags.set(writeId, copyEtag);
    const knownEtag = this.#etags.get(writeId);
    if (knownEtag !== undefined && knownEtag !== etag) {
      this.#reportViolation(`the ETag of write ${writeId} changed from ${knownEtag} to ${etag}`);
    }
    this.#etags.set(writeId, etag);
  }

  /** Records an acknowledged version, which must still exist at the end. */
  recordVersion(bucket: string, version: string): void {
    const versions = this.#versions.get(bucket) ?? [];
    this.#versions.set(bucket, versions);
    versions.push(version);
  }

  lostVersions(bucket: string, found: readonly string[]): readonly string[] {
    return (this.#versions.get(bucket) ?? []).filter((version) => !found.includes(version));
  }

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }

  findViolation(): string | undefined {
    const verdict = checkLinearizable(this.#history, this.#model, MAX_CONFIGURATIONS);
    return verdict.ok ? undefined : `${verdict.code}: ${verdict.explanation}`;
  }

  readonly #model: Model<string, KeyOperation, KeyOutcome> = {
    initial: ABSENT,
    step: (state, operation, outcome) => {
      if (operation.type === "delete") return [ABSENT];
      if (operation.type === "read") return this.#matchesRead(state, outcome) ? [state] : [];
      const errors = this.#conditionErrors(state, operation.condition);
      if (outcome?.type === "conditionFailed")
        return errors.includes(outcome.outcome) ? [state] : [];
      return errors.includes(undefined) ? [operation.writeId] : [];
    },
    isReadOnly: ({ type }, outcome) => type === "read" || outcome?.type === "conditionFailed",
    stateKey: (state) => state,
    describeOperation: (operation) => {
      if (operation.type !== "write") return operation.type;
      const { writeId, condition } = operation;
      return `write ${writeId}${condition === undefined ? "" : ` if ${condition.type} ${condition.etag}`}`;
    },
    describeOutcome: (outcome) => Object.values(outcome).join(" "),
  };

  #matchesRead(state: string, outcome: KeyOutcome | undefined): boolean {
    if (outcome?.type !== "found") return state === ABSENT;
    const { etag, writeId = state, isCopied } = outcome;
    if (isCopied && this.#copiedEtags.has(state)) return this.#copiedEtags.get(state) === etag;
    return state !== ABSENT && writeId === state && this.#mayHaveEtag(state, etag);
  }

  /** Returns the possible errors of a conditional write. Undefined stands for success. */
  #conditionErrors(
    state: string,
    condition: KeyCondition | undefined,
  ): readonly (ConditionError | undefined)[] {
    if (condition === undefined) return [undefined];
    if (condition.type === "absent")
      return [state === ABSENT ? undefined : "412 PreconditionFailed"];
    if (state === ABSENT) return ["404 NoSuchKey"];
    if (!this.#etags.has(state)) return [undefined, "412 PreconditionFailed"];
    return [this.#mayHaveEtag(state, condition.etag) ? undefined : "412 PreconditionFailed"];
  }

  #mayHaveEtag(writeId: string, etag: string): boolean {
    return (this.#etags.get(writeId) ?? etag) === etag;
  }
}
