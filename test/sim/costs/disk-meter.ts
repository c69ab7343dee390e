/**
 * Counts the syncs and written bytes of this process's stores, at `nodeVfs` and at LevelDB's
 * binding. It does not see LevelDB's background compactions, or the framing of its log.
 */
import { constants } from "node:fs";
import { createRequire } from "node:module";
import { basename } from "node:path";
import { onTestFinished } from "vitest";
import { nodeVfs } from "../../../cluster/kv/vfs.ts";

// biome-ignore lint/suspicious/noExplicitAny: the wrapped functions have unrelated signatures.
type Observer = (args: any[], result: any) => void;

export class DiskMeter {
  syncs = 0;
  bytes = 0;
  #pendingCalls = 0;

  /** Counts until the end of the current test. */
  constructor() {
    const binding = createRequire(import.meta.url)("classic-level/binding.js");
    const [originalBinding, { open, writeFile }] = [{ ...binding }, nodeVfs];
    onTestFinished(() => {
      Object.assign(binding, originalBinding);
      Object.assign(nodeVfs, { open, writeFile });
    });
    for (const name of Object.keys(binding)) this.#observe(binding, name, () => {});
    this.#observe(binding, "batch_do", ([, operations, { sync }]) => {
      for (const { key, value } of operations) this.#count(key.length + (value?.length ?? 0));
      this.#count(0, sync);
    });
    this.#observe(nodeVfs, "writeFile", ([, data, options]) =>
      this.#count(data.length, options?.flush),
    );
    this.#observe(nodeVfs, "open", ([path, flags], handle) => {
      const isSynced = typeof flags === "number" && (flags & constants.O_DSYNC) !== 0;
      // The journal writes its commit mark through this handle, from a timer in real time.
      if (flags === "r+" && basename(path) === "journal") return;
      for (const name of ["write", "writev"])
        this.#observe(handle, name, (_, { bytesWritten }) => this.#count(bytesWritten, isSynced));
      this.#observe(handle, "writeFile", ([data]) => this.#count(data.length, isSynced));
      for (const name of ["sync", "datasync"])
        this.#observe(handle, name, () => this.#count(0, true));
    });
  }

  /** Whether any file or database operation is in flight. */
  get isBusy(): boolean {
    const isFileRequest = (type: string) => type.startsWith("FSReq") || type.endsWith("CloseReq");
    return this.#pendingCalls > 0 || process.getActiveResourcesInfo().some(isFileRequest);
  }

  #count(bytes: number, isSynced = false): void {
    this.bytes += bytes;
    if (isSynced) this.syncs += 1;
  }

  /** Calls `observer` after each asynchronous call that succeeds. */
  #observe(owner: object, name: string, observer: Observer): void {
    const original = Reflect.get(owner, name);
    Reflect.set(owner, name, (...args: unknown[]) => {
      const result = Reflect.apply(original, owner, args);
      if (!(result instanceof Promise)) return result;
      this.#pendingCalls += 1;
      return result
        .finally(() => this.#pendingCalls--)
        .then((value) => {
          observer(args, value);
          return value;
        });
    });
  }
}
