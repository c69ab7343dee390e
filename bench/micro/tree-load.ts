/** Generates log batches that fill and update a znode tree. */
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import { OPERATIONS } from "../../cluster/zookeeper/client/operations.ts";
import { OPEN_ACL } from "../../cluster/zookeeper/protocol/acl.ts";
import { ERRORS } from "../../cluster/zookeeper/protocol/errors.ts";
import { type Batch, batch as batchCodec, type Entry } from "../../monitor/tree/batch.ts";
import type { Tree } from "../../monitor/tree/state.ts";
import { applyBatch, createTree } from "../../monitor/tree/tree.ts";

const DATA = new Uint8Array(100).fill(0x61);
export const IDENTITIES = [{ scheme: "ip", id: "10.1.2.3" }];
const BATCH_SIZE = 64;

/** A single session that writes to a tree through encoded batches. */
export class TreeWriter {
  readonly tree: Tree = createTree();
  readonly session: number;
  #index = 0;
  #sequence = 0;

  constructor() {
    const password = new Uint8Array(16);
    const entry = { serverId: 1, connection: 1, timeoutMs: 30_000, password };
    const outcome = this.apply(this.batch([{ type: "createSession", ...entry }]));
    this.session = assertDefined(outcome[0]?.session, "the session");
  }

  batch(entries: readonly Entry[]): Uint8Array {
    const batch = { epoch: 1, index: this.#index, wallMs: 1_700_000_000_000, entries };
    this.#index += 1;
    return encode(batchCodec, batch);
  }

  apply(bytes: Uint8Array) {
    const batch: Batch = decode(batchCodec, bytes);
    const outcome = applyBatch(this.tree, batch);
    assert(!outcome.isRejected, "batch must be in order");
    for (const { error } of outcome.outcomes) assert(error === ERRORS.OK, `error ${error}`);
    return outcome.outcomes;
  }

  request(op: number, body: Uint8Array): Entry {
    const { session } = this;
    this.#sequence += 1;
    const origin = { session, serverId: 1, connection: 1, sequence: this.#sequence };
    return { type: "request", ...origin, identities: IDENTITIES, op, body };
  }

  create(path: string): Entry {
    const fields = { path, data: DATA, acl: OPEN_ACL, flags: 0 };
    return this.request(OPERATIONS.create.code, encode(OPERATIONS.create.request, fields));
  }

  set(path: string): Entry {
    const fields = { path, data: DATA, version: -1 };
    return this.request(OPERATIONS.setData.code, encode(OPERATIONS.setData.request, fields));
  }
}

/** 1,000 children per parent, like a service registry. */
export function leafPath(index: number): string {
  return `/services/group-${Math.floor(index / 1000)}/node-${index}`;
}

/** Yields batches that create `count` znodes and their parents. */
export function* batchesOf(writer: TreeWriter, count: number): IterableIterator<Uint8Array> {
  const groupCount = Math.ceil(count / 1000);
  yield writer.batch([writer.create("/services")]);
  yield* inBatches(writer, groupCount, (at) => writer.create(`/services/group-${at}`));
  yield* inBatches(writer, count, (at) => writer.create(leafPath(at)));
}

export function* inBatches(
  writer: TreeWriter,
  count: number,
  entryOf: (at: number) => Entry,
): IterableIterator<Uint8Array> {
  for (let from = 0; from < count; from += BATCH_SIZE) {
    const length = Math.min(BATCH_SIZE, count - from);
    yield writer.batch(Array.from({ length }, (_, at) => entryOf(from + at)));
  }
}
