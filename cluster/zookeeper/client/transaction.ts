/** Builder for an atomic multi request. */

import { EMPTY_BYTES } from "../../base/bytes.ts";
import { type Acl, OPEN_ACL } from "../protocol/acl.ts";
import type { MultiOp, MultiResult } from "../protocol/multi-records.ts";
import { ANY_VERSION, CREATE_FLAGS } from "../protocol/records.ts";

/** The TTL modes require extended types to be enabled on the server. */
export type CreateMode = keyof typeof CREATE_FLAGS;

export interface CreateOptions {
  readonly mode?: CreateMode;
  readonly acl?: readonly Acl[];
  /** For TTL modes: the znode is deleted after this long without changes or children. */
  readonly ttlMs?: number;
}

export class MultiTransaction {
  readonly #commit: (ops: readonly MultiOp[]) => Promise<readonly MultiResult[]>;
  readonly #aclFor: (path: string) => readonly Acl[];
  readonly #ops: MultiOp[] = [];

  constructor(
    commit: (ops: readonly MultiOp[]) => Promise<readonly MultiResult[]>,
    aclFor: (path: string) => readonly Acl[] = () => OPEN_ACL,
  ) {
    this.#commit = commit;
    this.#aclFor = aclFor;
  }

  create(path: string, data: Uint8Array = EMPTY_BYTES, options: CreateOptions = {}): this {
    return this.#add(createOp(path, data, { acl: this.#aclFor(path), ...options }));
  }

  delete(path: string, version: number = ANY_VERSION): this {
    return this.#add({ type: "delete", path, version });
  }

  setData(path: string, data: Uint8Array, version: number = ANY_VERSION): this {
    return this.#add({ type: "setData", path, data, version });
  }

  /** Fails the transaction unless the znode exists with this version. */
  check(path: string, version: number = ANY_VERSION): this {
    return this.#add({ type: "check", path, version });
  }

  /** Returns one result per operation, or throws the error of the first that failed. */
  commit(): Promise<readonly MultiResult[]> {
    return this.#commit(this.#ops);
  }

  #add(op: MultiOp): this {
    this.#ops.push(op);
    return this;
  }
}

export type CreateOp = Extract<MultiOp, { type: "create2" | "createContainer" | "createTTL" }>;

export function createOp(
  path: string,
  data: Uint8Array | undefined,
  options: CreateOptions,
): CreateOp {
  const { mode = "PERSISTENT", acl = OPEN_ACL, ttlMs = 0 } = options;
  const flags = CREATE_FLAGS[mode];
  switch (mode) {
    case "CONTAINER":
      return { type: "createContainer", path, data, acl, flags };
    case "PERSISTENT_WITH_TTL":
    case "PERSISTENT_SEQUENTIAL_WITH_TTL":
      return { type: "createTTL", path, data, acl, flags, ttl: ttlMs };
    default:
      return { type: "create2", path, data, acl, flags };
  }
}

export function isSequential(flags: number): boolean {
  return (
    flags === CREATE_FLAGS.PERSISTENT_SEQUENTIAL ||
    flags === CREATE_FLAGS.EPHEMERAL_SEQUENTIAL ||
    flags === CREATE_FLAGS.PERSISTENT_SEQUENTIAL_WITH_TTL
  );
}
