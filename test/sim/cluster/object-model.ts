/**
 * Reference model of a single object, for the linearizability checker. For simplicity it uses
 * strings instead of bytes, and immutable values. A step is a sub-operation (Ceph's OSDOp), and a
 * entry is an omap entry.
 *
 * Responses carry versions, which must increase. They tell the checker between which writes an
 * operation ran, which keeps the search tractable with dozens of unknown outcomes. A linearization
 * must agree with the versions, or conditional writes on versions would be meaningless.
 */
import { decodeUtf8Lossy, utf8 } from "../../../cluster/base/bytes.ts";
import {
  compareVersions,
  formatVersion,
  isSameVersion,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../cluster/message/object-version.ts";
import type {
  ObjectStep,
  OmapEntry,
  OperationFailure,
  StepResult,
} from "../../../cluster/message/osd-op.ts";
import { xxh64 } from "../../../cluster/wire/checksum.ts";
import type { Model } from "../checker/linearizability.ts";

export interface Content {
  readonly data: string;
  readonly attributes: ReadonlyMap<string, string>;
  readonly entries: ReadonlyMap<string, string>;
}

export interface ObjectState {
  /** Undefined if the object does not exist. */
  readonly content: Content | undefined;
  /** The last version observed in a response. */
  readonly version: ObjectVersion;
  /** True if the real version is known only to be greater than `version`. */
  readonly isVersionLowerBound: boolean;
}

export interface ModelOperation {
  readonly steps: readonly ObjectStep[];
  /** The ASCII data consumed by the write steps. */
  readonly payload: string;
  readonly isMutation: boolean;
}

export type ModelOutcome =
  | {
      readonly type: "done";
      /** The version after the operation. Undefined if the object does not exist. */
      readonly version: ObjectVersion | undefined;
      /** The version before the operation, if a `stat` step returned it. */
      readonly priorVersion: ObjectVersion | undefined;
      /** The result of each step, as formatted by `formatResults`. */
      readonly results: readonly string[];
    }
  | { readonly type: "failed"; readonly code: OperationFailure; readonly step: number };

const EMPTY_CONTENT: Content = { data: "", attributes: new Map(), entries: new Map() };
/** Longer data is shown as its length and hash. */
const MAX_SHOWN_LENGTH = 120;

export const objectModel: Model<ObjectState, ModelOperation, ModelOutcome> = {
  initial: { content: undefined, version: VERSION_ZERO, isVersionLowerBound: false },
  step(state, operation, outcome) {
    if (outcome === undefined) {
      const execution = execute(state.content, operation, () => true);
      if (execution.type === "failed") return [];
      return [{ content: execution.content, version: state.version, isVersionLowerBound: true }];
    }
    if (outcome.type === "failed") {
      const mayFail = [true, false].some((matches) => {
        const execution = execute(state.content, operation, (version) =>
          state.isVersionLowerBound ? matches : matchesVersion(state, version),
        );
        return (
          execution.type === "failed" &&
          execution.code === outcome.code &&
          execution.step === outcome.step
        );
      });
      return mayFail ? [state] : [];
    }
    const execution = execute(state.content, operation, (version) =>
      matchesVersion(state, version),
    );
    if (execution.type === "failed" || !isSameList(execution.results, outcome.results)) return [];
    const { version, priorVersion } = outcome;
    if ((version === undefined) !== (execution.content === undefined)) return [];
    if (priorVersion !== undefined && !matchesVersion(state, priorVersion)) return [];
    if (!operation.isMutation) {
      if (version === undefined) return [state];
      return matchesVersion(state, version)
        ? [{ ...state, version, isVersionLowerBound: false }]
        : [];
    }
    if (version !== undefined && compareVersions(version, state.version) <= 0) return [];
    return [
      {
        content: execution.content,
        // A removal also has a version, but the response does not include it.
        version: version ?? maxVersion(priorVersion ?? VERSION_ZERO, state.version),
        isVersionLowerBound: version === undefined,
      },
    ];
  },
  isReadOnly: ({ isMutation }, outcome) => !isMutation || outcome?.type === "failed",
  rank(operation, outcome) {
    if (outcome.type === "failed") return undefined;
    const { version, priorVersion } = outcome;
    if (!operation.isMutation) return version && rankOf(version) + 0.25;
    if (version !== undefined) return rankOf(version);
    return priorVersion === undefined || isSameVersion(priorVersion, VERSION_ZERO)
      ? undefined
      : rankOf(priorVersion) + 0.5;
  },
  stateKey({ content, version, isVersionLowerBound }) {
    return `${content === undefined ? "absent" : describeContent(content)} ${isVersionLowerBound ? ">" : "@"}${formatVersion(version)}`;
  },
  describeOperation: ({ steps, payload }) => {
    let consumed = 0;
    return steps
      .map((step) => {
        const [text, length] = formatStep(step);
        consumed += length;
        return length === 0
          ? text
          : `${text} ${abbreviate(payload.slice(consumed - length, consumed))}`;
      })
      .join("; ");
  },
  describeOutcome(outcome) {
    if (outcome.type === "failed") return `${outcome.code} at step ${outcome.step}`;
    const { version, priorVersion, results } = outcome;
    const nonEmpty = results.filter((result) => result !== "").map(abbreviate);
    const versions = [priorVersion, version].map((each) => (each ? formatVersion(each) : "-"));
    return [...nonEmpty, versions.join(" -> ")].join("; ");
  },
};

type Execution =
  | {
      readonly type: "done";
      readonly content: Content | undefined;
      readonly results: readonly string[];
    }
  | { readonly type: "failed"; readonly code: OperationFailure; readonly step: number };

function execute(
  before: Content | undefined,
  { steps, payload }: Pick<ModelOperation, "steps" | "payload">,
  isVersion: (version: ObjectVersion) => boolean,
): Execution {
  let content = before;
  let consumed = 0;
  const take = (length: number): string => {
    consumed += length;
    return payload.slice(consumed - length, consumed);
  };
  const results: string[] = [];
  for (const [index, step] of steps.entries()) {
    const failure = checkPrecondition(content, step, isVersion);
    if (failure !== undefined) return { type: "failed", code: failure, step: index };
    results.push(content === undefined ? "" : readStep(content, step));
    content = applyStep(content, step, take);
  }
  return { type: "done", content, results };
}

/** Converts step results to the model's string form. Versions are compared separately. */
export function formatResults(results: readonly StepResult[], data: Uint8Array): readonly string[] {
  const text = asciiOf(data);
  let consumed = 0;
  return results.map((result) => {
    if (result.type !== "data") return formatResult(result);
    consumed += result.length;
    return text.slice(consumed - result.length, consumed);
  });
}

function formatResult(result: Exclude<StepResult, { readonly type: "data" }>): string {
  switch (result.type) {
    case "done":
      return "";
    case "stat":
      return `${result.size} bytes`;
    case "attributes":
      return formatPairs(
        new Map([...result.attributes].map(([name, value]) => [name, asciiOf(value)])),
      );
    case "entries":
      return formatPairs(toOmap(result.entries)) + (result.isComplete ? "" : " and more");
    case "output":
      return asciiOf(result.output);
    case "refused":
      return result.detail;
  }
}

export function toOmap(entries: readonly OmapEntry[]): ReadonlyMap<string, string> {
  return new Map(entries.map(({ key, value }) => [asciiOf(key), asciiOf(value)]));
}

/** Invalid bytes become replacement characters, which match no written value. */
export function asciiOf(bytes: Uint8Array): string {
  return decodeUtf8Lossy(bytes);
}

export function describeContent({ data, attributes, entries }: Content): string {
  return `${abbreviate(data)} {${formatPairs(attributes)}} [${formatPairs(entries)}]`;
}

function matchesVersion(
  { content, version, isVersionLowerBound }: ObjectState,
  other: ObjectVersion,
): boolean {
  if (content === undefined) return isSameVersion(other, VERSION_ZERO);
  const order = compareVersions(other, version);
  return isVersionLowerBound ? order > 0 : order === 0;
}

function maxVersion(left: ObjectVersion, right: ObjectVersion): ObjectVersion {
  return compareVersions(left, right) > 0 ? left : right;
}

function checkPrecondition(
  content: Content | undefined,
  step: ObjectStep,
  isVersion: (version: ObjectVersion) => boolean,
): OperationFailure | undefined {
  switch (step.type) {
    case "assertAbsent":
      return content === undefined ? undefined : "EXISTS";
    case "create":
      return step.isExclusive && content !== undefined ? "EXISTS" : undefined;
    case "assertVersion":
      return isVersion(step.version) ? undefined : "MISMATCH";
    case "compareAttribute":
      return matchesValue(content?.attributes.get(step.name), step.value) ? undefined : "MISMATCH";
    case "compareOmapValue":
      return matchesValue(content?.entries.get(asciiOf(step.key)), step.value)
        ? undefined
        : "MISMATCH";
    case "write":
    case "writeFull":
    case "append":
    case "setAttributes":
    case "setOmapValues":
      return undefined;
    default:
      return content === undefined ? "NOT_FOUND" : undefined;
  }
}

function matchesValue(found: string | undefined, expected: Uint8Array | undefined): boolean {
  return found === (expected && asciiOf(expected));
}

function readStep({ data, attributes, entries }: Content, step: ObjectStep): string {
  switch (step.type) {
    case "read":
      return data.slice(step.offset, step.offset + step.length);
    case "stat":
      return `${data.length} bytes`;
    case "getAttributes":
      return formatPairs(attributes);
    case "getOmapValues": {
      const keys = new Set(step.keys.map(asciiOf));
      return formatPairs(new Map([...entries].filter(([key]) => keys.has(key))));
    }
    case "getRange": {
      const found = [...entries].filter(([key]) => isWithin(key, step)).sort(byKey);
      const more = found.length > step.limit ? " and more" : "";
      return formatPairs(new Map(found.slice(0, step.limit))) + more;
    }
    default:
      return "";
  }
}

function applyStep(
  content: Content | undefined,
  step: ObjectStep,
  take: (length: number) => string,
): Content | undefined {
  const { data, attributes, entries } = content ?? EMPTY_CONTENT;
  switch (step.type) {
    case "create":
      return { data, attributes, entries };
    case "write":
      return { data: splice(data, step.offset, take(step.length)), attributes, entries };
    case "writeFull":
      return { data: take(step.length), attributes, entries };
    case "append":
      return { data: data + take(step.length), attributes, entries };
    case "zero": {
      const length = Math.max(0, Math.min(step.length, data.length - step.offset));
      return { data: splice(data, step.offset, "\0".repeat(length)), attributes, entries };
    }
    case "truncate":
      return { data: data.slice(0, step.size).padEnd(step.size, "\0"), attributes, entries };
    case "remove":
      return undefined;
    case "setAttributes": {
      const set = [...step.attributes].map(([name, value]) => [name, asciiOf(value)] as const);
      return { data, attributes: new Map([...attributes, ...set]), entries };
    }
    case "removeAttributes": {
      const remaining = [...attributes].filter(([name]) => !step.names.includes(name));
      return { data, attributes: new Map(remaining), entries };
    }
    case "setOmapValues":
      return { data, attributes, entries: new Map([...entries, ...toOmap(step.entries)]) };
    case "removeOmapKeys": {
      const keys = new Set(step.keys.map(asciiOf));
      return { data, attributes, entries: new Map([...entries].filter(([key]) => !keys.has(key))) };
    }
    case "removeRange": {
      const remaining = [...entries].filter(([key]) => !isWithin(key, step));
      return { data, attributes, entries: new Map(remaining) };
    }
    default:
      return content;
  }
}

function splice(data: string, offset: number, text: string): string {
  if (text === "") return data;
  return data.slice(0, offset).padEnd(offset, "\0") + text + data.slice(offset + text.length);
}

function isWithin(
  key: string,
  { from, until }: { readonly from: Uint8Array; readonly until?: Uint8Array | undefined },
): boolean {
  return key >= asciiOf(from) && (until === undefined || key < asciiOf(until));
}

function formatPairs(values: ReadonlyMap<string, string>): string {
  return [...values]
    .sort(byKey)
    .map(([name, value]) => `${name}=${value}`)
    .join(" ");
}

function byKey([left]: readonly [string, string], [right]: readonly [string, string]): number {
  return left < right ? -1 : Number(left > right);
}

function isSameList(left: readonly string[], right: readonly string[]): boolean {
  return left.length === right.length && left.every((text, index) => text === right[index]);
}

/** An upper bound on the sequence numbers of a PG's writes. */
const NUMBERS_PER_EPOCH = 2 ** 30;

function rankOf({ epoch, number }: ObjectVersion): number {
  return epoch * NUMBERS_PER_EPOCH + number;
}

function abbreviate(text: string): string {
  if (text.length <= MAX_SHOWN_LENGTH) return JSON.stringify(text);
  return `${text.length} characters #${xxh64(utf8(text)).toString(16)}`;
}

/** Returns a step's description and the number of payload bytes it consumes. */
function formatStep(step: ObjectStep): readonly [text: string, length: number] {
  switch (step.type) {
    case "write":
      return [`write at ${step.offset}`, step.length];
    case "writeFull":
    case "append":
      return [step.type, step.length];
    case "assertVersion":
      return [`assertVersion ${formatVersion(step.version)}`, 0];
    default: {
      const { type, ...rest } = step;
      const fields = Object.values(rest).map(formatField);
      return [[type, ...fields].join(" "), 0];
    }
  }
}

function formatField(value: unknown): string {
  if (value instanceof Uint8Array) return JSON.stringify(asciiOf(value));
  if (value instanceof Map)
    return [...value].map(([name, each]) => `${name}=${formatField(each)}`).join(" ");
  if (Array.isArray(value)) return value.map(formatField).join(" ");
  if (typeof value === "object" && value !== null)
    return Object.values(value).map(formatField).join("=");
  return String(value);
}
