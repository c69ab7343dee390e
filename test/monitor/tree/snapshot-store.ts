/** An in-memory store of a tree's snapshot records. */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { compareBytes, fromHex, toHex } from "../../../cluster/base/bytes.ts";
import type { KeyValue, Write } from "../../../cluster/kv/store.ts";
import { type LoadedTree, TreeLoader } from "../../../monitor/tree/snapshot.ts";

export class SnapshotStore {
  readonly #records = new Map<string, Uint8Array>();

  write(writes: readonly Write[]): void {
    for (const write of writes) {
      if (write.type === "delete") this.#records.delete(toHex(write.key));
      else this.#records.set(toHex(write.key), Uint8Array.from(write.value));
    }
  }

  entries(): KeyValue[] {
    return [...this.#records]
      .map(([key, value]): KeyValue => [assertDefined(fromHex(key), "a key"), value])
      .sort(([left], [right]) => compareBytes(left, right));
  }

  load(): LoadedTree {
    const loader = new TreeLoader();
    for (const record of this.entries()) loader.add(record);
    return assertDefined(loader.finish(), "the loaded tree");
  }
}
