/**
 * Declarations of object classes (Ceph's cls), shared by the OSD (osd/class) and its clients. A
 * method call is one step of an operation (a sub-operation, Ceph's OSDOp), so it can be combined
 * atomically with other steps:
 *
 *   steps: [call(indexClass.header, {}), { type: "stat" }]
 *   decodeOutput(indexClass.header, response.results[0])
 */

import { utf8Size } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { Failure, ObjectStep, StepResult } from "../../cluster/message/osd-op.ts";
import {
  type Codec,
  checked,
  decode,
  encode,
  type Fields,
  type RecordOf,
  record,
  str,
  type TypeOf,
} from "../../cluster/wire/codec.ts";
import { type Versioned, versioned } from "../../cluster/wire/versioned.ts";

interface Signature {
  /** Whether the method may modify the object. */
  readonly isMutation: boolean;
  /** Whether a full OSD accepts the method, because it ultimately frees space. */
  readonly allowedWhenFull?: boolean;
  readonly input: Codec<unknown>;
  readonly output: Codec<unknown>;
}

export interface ClassMethod<Input, Output> extends Signature {
  readonly class: string;
  readonly method: string;
  readonly input: Codec<Input>;
  readonly output: Codec<Output>;
}

type Signatures = Readonly<Record<string, Signature>>;
export type ObjectClass<S extends Signatures = Signatures> = {
  readonly [K in keyof S]: ClassMethod<TypeOf<S[K]["input"]>, TypeOf<S[K]["output"]>>;
};

export function declareClass<const S extends Signatures>(name: string, methods: S): ObjectClass<S> {
  const declared = Object.entries(methods).map(([method, signature]) => [
    method,
    { class: name, method, ...signature },
  ]);
  return Object.fromEntries(declared);
}

/** The input or output of a method: a codec, or the fields of a record at version 1. */
type Body = Fields | Versioned<unknown>;
type CodecOf<B extends Body> = B extends Fields ? Versioned<RecordOf<B>> : B;

function toCodec<const B extends Body>(body: B): CodecOf<B> {
  return ("decodeVersion" in body ? body : versioned(1, record(body))) as CodecOf<B>;
}

/** The signature of a read-only method. */
export function query<const I extends Body, const O extends Body>(input: I, output: O) {
  return { isMutation: false, input: toCodec(input), output: toCodec(output) };
}

/** Like `query`, for a method that may modify the object. */
export function mutation<const I extends Body, const O extends Body>(input: I, output: O) {
  return { ...query(input, output), isMutation: true };
}

/** Like `mutation`, for a method that a full OSD accepts because it ultimately frees space. */
export function cleanup<const I extends Body, const O extends Body>(input: I, output: O) {
  return { ...mutation(input, output), allowedWhenFull: true };
}

/** A string of at most `maxSize` bytes of UTF-8. */
export function boundedString(maxSize: number): Codec<string> {
  return checked(str, (text) => (utf8Size(text) <= maxSize ? text : undefined));
}

export function call<Input>(
  { class: name, method, input }: ClassMethod<Input, unknown>,
  value: Input,
): Extract<ObjectStep, { readonly type: "call" }> {
  return { type: "call", class: name, method, input: encode(input, value) };
}

/** Decodes a method's output from the result of its step. */
export function decodeOutput<Output>(
  { class: name, method, output }: ClassMethod<unknown, Output>,
  result: StepResult | undefined,
): Output {
  if (result?.type === "output") return decode(output, result.output);
  const found = result === undefined ? "nothing" : `a result of type ${result.type}`;
  throw new ClusterError(
    "REMOTE_FAILED",
    `expected the output of ${name}.${method} but the OSD returned ${found}`,
  );
}

const SEPARATOR = ": ";

/** Encodes a method's error code and message as the detail of a CLASS_REFUSED failure. */
export function formatClassError(code: string, text: string): string {
  return `${code}${SEPARATOR}${text}`;
}

/** Returns a method's error code, or undefined if the operation failed for another reason. */
export function classErrorCode({ code, detail }: Failure): string | undefined {
  return code === "CLASS_REFUSED" ? detail.split(SEPARATOR, 1)[0] : undefined;
}
