/** A read-only store on a directory that has a copy of the remote's bucket, one file per object. */
import { constants } from "node:fs";
import { open, readdir } from "node:fs/promises";
import { join } from "node:path";
import { isSystemError } from "../../cluster/base/operation-error.ts";
import { refuseWrite } from "./as-of.ts";
import type { ObjectStore, StoredObject } from "./repository.ts";

/** Several times the largest object of a backup. */
const MAX_OBJECT_BYTES = 32 << 20;
const MISSING = ["ENOENT", "ENOTDIR", "ENAMETOOLONG"];
/** A bad sector makes one object unreadable, and must not stop the others. */
const UNREADABLE = [...MISSING, "EIO", "ELOOP"];

export class DirectoryStore implements ObjectStore {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  readonly put = refuseWrite;
  readonly remove = refuseWrite;

  async get(name: string): Promise<Uint8Array | undefined> {
    // Indexes contain names, and a holder of the key can forge those.
    if (name.includes("\0") || name.split("/").includes("..")) return undefined;
    try {
      // Without O_NONBLOCK, opening a FIFO would wait for a writer.
      await using file = await open(
        join(this.#root, name),
        constants.O_RDONLY | constants.O_NONBLOCK,
      );
      const stats = await file.stat();
      return stats.isFile() && stats.size <= MAX_OBJECT_BYTES ? await file.readFile() : undefined;
    } catch (error) {
      if (isSystemError(error) && UNREADABLE.includes(error.code ?? "")) return undefined;
      throw error;
    }
  }

  async list(directory: string): Promise<StoredObject[]> {
    try {
      const entries = await readdir(join(this.#root, directory), { withFileTypes: true });
      return entries.map((each) => ({
        name: each.name + (each.isDirectory() ? "/" : ""),
        etag: "",
      }));
    } catch (error) {
      if (isSystemError(error) && MISSING.includes(error.code ?? "")) return [];
      throw error;
    }
  }
}
