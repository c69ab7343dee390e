/**
 * Object classes, as in Ceph's cls: methods that run inside the OSD as one step of an operation, so
 * their reads and writes are atomic. A method runs only on the primary, and replicas receive the
 * resulting change, so it may depend on the client's identity and on the time.
 *
 * A method and its callers share a declaration in client/class, which supplies the codecs
 * of its input and output.
 */

import type { ClassMethod, ObjectClass } from "../../client/class/class-method.ts";
import type { PeerName } from "../../cluster/base/ids.ts";
import type { ObjectVersion } from "../../cluster/message/object-version.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import type { OmapQuery } from "../store/object-store.ts";

/** Unix time in whole milliseconds, according to the clocks of several hosts (invariant G20). */
export interface ClusterTime {
  /** The time for new timestamps. One slow clock cannot set it back by more than the allowed skew. */
  readonly wallMs: number;
  /** The time for deciding that a period has ended. One fast clock cannot advance it. */
  readonly earliestMs: number;
  /** False if there are other hosts but none has responded yet. Both times are then local. */
  readonly isConfirmed: boolean;
}

/**
 * A class method's access to its object. Reads see the effects of earlier steps and of the method
 * itself. Setting an xattr or omap entry creates a missing object. Bytes passed in must not be
 * modified afterwards.
 *
 * A call that exceeds the read or write limits of an operation throws, as does `fail`. The whole
 * operation then has no effect.
 */
export interface MethodContext {
  readonly exists: boolean;
  readonly size: number;
  /** The version before the operation, or VERSION_ZERO if the object did not exist. */
  readonly version: ObjectVersion;
  /** The authenticated name of the client. */
  readonly client: PeerName;
  /** The time can jump, for example when the primary changes. */
  readonly time: ClusterTime;

  readonly attributes: ReadonlyMap<string, Uint8Array>;
  /** Sets an xattr. As in `setOmapValue`, an undefined value removes it. */
  setAttribute(name: string, value: Uint8Array | undefined): void;

  /** Looks up one omap value. Returns a promise only if it has to be read from disk. */
  getOmapValue(key: Uint8Array): Uint8Array | undefined | Promise<Uint8Array | undefined>;
  /** Looks up omap values, one per key. Cheaper than separate lookups. */
  getOmapValues(keys: readonly Uint8Array[]): Promise<readonly (Uint8Array | undefined)[]>;
  /** Reads omap entries in [from, until). Stops at a size limit, but not before the first entry. */
  getRange(
    range: Omit<OmapQuery, "maxBytes">,
  ): Promise<{ readonly entries: readonly OmapEntry[]; readonly isComplete: boolean }>;
  setOmapValue(key: Uint8Array, value: Uint8Array | undefined): void;
  removeRange(range: Pick<OmapQuery, "from" | "until">): void;
  /**
   * States the total size of the omap's keys and values after this method, for statistics. Without
   * it, the OSD reads every entry that the method replaces or removes.
   */
  declareOmapBytes(bytes: number): void;

  create(): void;
  remove(): void;

  /** Fails the operation with an expected error. `code` is for programs and `detail` for people. */
  fail(code: string, detail: string): never;
}

export interface Method {
  /** Whether the method may modify the object. */
  readonly isMutation: boolean;
  readonly allowedWhenFull?: boolean;
  run(context: MethodContext, input: Uint8Array): Promise<Uint8Array> | Uint8Array;
}

/** Methods by class name and method name. */
export type ClassRegistry = ReadonlyMap<string, ReadonlyMap<string, Method>>;

type MethodImplementation<M> =
  M extends ClassMethod<infer Input, infer Output>
    ? (context: MethodContext, input: Input) => Promise<Output> | Output
    : never;

/** The implementations of a declared class's methods. */
export type MethodsOf<C extends ObjectClass> = {
  readonly [K in keyof C]: MethodImplementation<C[K]>;
};

/** Binds the declaration of a class to the implementations of its methods. */
export function implement<C extends ObjectClass>(
  declaration: C,
  implementations: MethodsOf<C>,
): ClassRegistry {
  const classes = new Map<string, Map<string, Method>>();
  for (const [name, method] of Object.entries(declaration)) {
    const run = implementations[name] as MethodImplementation<typeof method>;
    const methods = classes.get(method.class) ?? new Map<string, Method>();
    classes.set(method.class, methods.set(name, withCodecs(method, run)));
  }
  return classes;
}

function withCodecs<Input, Output>(
  { isMutation, allowedWhenFull = false, input, output }: ClassMethod<Input, Output>,
  run: (context: MethodContext, input: Input) => Promise<Output> | Output,
): Method {
  return {
    isMutation,
    allowedWhenFull,
    run(context, bytes) {
      const result = run(context, decode(input, bytes));
      if (!(result instanceof Promise)) return encode(output, result);
      return result.then((value) => encode(output, value));
    },
  };
}
