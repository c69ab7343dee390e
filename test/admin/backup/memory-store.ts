/** The objects of a backup repository, in memory. */
import { hash } from "node:crypto";
import type { ObjectStore } from "../../../admin/repository/repository.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";

export class MemoryStore implements ObjectStore {
  readonly objects = new Map<string, { data: Uint8Array; etag: string }>();
  /** May delay or fail a request that changes the store. */
  deliver = (_kind: "put" | "remove", apply: () => void): void => apply();
  failsToRead = (_name: string): boolean => false;

  async put(name: string, data: Uint8Array): Promise<string> {
    const etag = hash("md5", data);
    this.deliver("put", () => this.objects.set(name, { data, etag }));
    return etag;
  }

  async get(name: string) {
    if (this.failsToRead(name)) throw new OperationError("TIMEOUT", "HTTP 503");
    return this.objects.get(name)?.data;
  }

  async list(directory: string) {
    const paths = [...this.objects.keys()].filter((path) => path.startsWith(directory));
    const names = paths.map((path) =>
      path.slice(directory.length, path.indexOf("/", directory.length) + 1 || undefined),
    );
    return [...new Set(names)].map((name) => ({
      name,
      etag: this.objects.get(directory + name)?.etag ?? "",
    }));
  }

  async remove(names: readonly string[]): Promise<void> {
    for (const name of names) this.deliver("remove", () => this.objects.delete(name));
  }

  find(part: string): string[] {
    return [...this.objects.keys()].filter((name) => name.includes(part));
  }
}
