/** A read-only store on a directory that has a copy of the remote's bucket, one file per object. */
import { constants } from "node:fs";
import { open, readdir } from "node:fs/promises";
import { join } from "node:path";
import { errorWithHint, isSystemError } from "../../cluster/base/operation-error.ts";
import { refuseWrite } from "./as-of.ts";
import type { ObjectStore, StoredObject } from "./repository.ts";

/** Several times the largest object of a backup. */
const MAX_OBJECT_BYTES = 32 << 20;
const MISSING = ["ENOENT", "ENOTDIR", "ENAMETOOLONG"];
/** A bad sector or a wrong mode makes one object unreadable, and must not stop the others. */
const UNREADABLE = ["EACCES", "EIO", "ELOOP", "ENXIO", "EPERM"];

export class DirectoryStore implements ObjectStore {
  readonly #root: string;
  readonly #onUnreadable: (problem: string) => void;

  /** An unreadable object counts as missing, after `onUnreadable` has received the cause. */
  constructor(root: string, onUnreadable: (problem: string) => void) {
    this.#root = root;
    this.#onUnreadable = onUnreadable;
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
      if (!isSystemError(error)) throw error;
      if (UNREADABLE.includes(error.code ?? ""))
        this.#onUnreadable(`cannot read ${name}: ${error.code}`);
      else if (!MISSING.includes(error.code ?? "")) throw error;
      return undefined;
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
      if (!isSystemError(error)) throw error;
      if (MISSING.includes(error.code ?? "")) return [];
      const hint = "Make the directory readable, or name one bucket, volume or file system.";
      throw errorWithHint("IO", `cannot list the copy: ${error.message}`, hint, error);
    }
  }
}
