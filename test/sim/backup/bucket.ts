/** The state of an S3 bucket, optionally with versioning and object lock in COMPLIANCE mode. */
import { directoryOf, type StoredVersion } from "../../../admin/repository/s3-store.ts";

interface Version {
  /** Also serves as the ETag, which in production depends on a random nonce. */
  readonly id: string;
  readonly data: Uint8Array;
  readonly modifiedMs: number;
  lockedUntilMs: number;
}

const SUBDIRECTORY = { etag: "", versionId: undefined, modifiedMs: Number.NaN, isCurrent: true };

const parentOf = (path: string) => directoryOf(path.slice(0, -1));

export class ModelBucket {
  readonly counts = { deletions: 0, refusedDeletions: 0, extendedLocks: 0 };
  readonly hasLocks: boolean;
  readonly wallMs: () => number;
  /** Each object's versions, newest first. */
  readonly #objects = new Map<string, Version[]>();
  /** The paths in each directory. They are not sorted, because hashes depend on the random timeline. */
  readonly #directories = new Map<string, Set<string>>();

  constructor(hasLocks: boolean, wallMs: () => number) {
    this.hasLocks = hasLocks;
    this.wallMs = wallMs;
  }

  versionsOf(path: string): readonly Version[] {
    return this.#objects.get(path) ?? [];
  }

  /** Returns the current version by default. */
  find(path: string, id?: string): Version | undefined {
    return this.versionsOf(path).find((each) => each.id === (id ?? each.id));
  }

  list(directory: string): StoredVersion[] {
    const entries: StoredVersion[] = [];
    for (const path of this.#directories.get(directory) ?? []) {
      const name = path.slice(directory.length);
      if (name.endsWith("/")) entries.push({ name, isDeleteMarker: false, ...SUBDIRECTORY });
      for (const [index, { id, modifiedMs }] of this.versionsOf(path).entries()) {
        const isCurrent = index === 0;
        entries.push({
          name,
          etag: id,
          versionId: id,
          modifiedMs,
          isDeleteMarker: false,
          isCurrent,
        });
      }
    }
    return entries;
  }

  put(path: string, version: Omit<Version, "modifiedMs">): void {
    const older = this.hasLocks ? this.versionsOf(path) : [];
    this.#objects.set(path, [{ modifiedMs: this.wallMs(), ...version }, ...older]);
    for (let child = path; child !== ""; child = parentOf(child)) {
      const siblings = this.#directories.get(parentOf(child)) ?? new Set();
      this.#directories.set(parentOf(child), siblings.add(child));
    }
  }

  /** Returns the HTTP status. */
  lock(path: string, untilMs: number, id?: string): number {
    const version = this.find(path, id);
    if (version === undefined) return 404;
    if (untilMs < version.lockedUntilMs) return 403;
    this.counts.extendedLocks += Number(version.lockedUntilMs > 0);
    version.lockedUntilMs = untilMs;
    return 200;
  }

  /** Deletes one version, unless it is locked. */
  remove(path: string, id?: string): void {
    const version = this.find(path, id);
    if (version === undefined) return;
    if (version.lockedUntilMs > this.wallMs()) {
      this.counts.refusedDeletions += 1;
      return;
    }
    this.counts.deletions += 1;
    const rest = this.versionsOf(path).filter((each) => each !== version);
    this.#objects.set(path, rest);
    if (rest.length === 0) this.#unlink(path);
  }

  #unlink(path: string): void {
    const siblings = this.#directories.get(parentOf(path));
    if (siblings?.delete(path) && siblings.size === 0) this.#unlink(parentOf(path));
  }
}
