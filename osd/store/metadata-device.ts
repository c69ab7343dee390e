/**
 * Keeps a store's journal and metadata databases on a second device (invariant D14).
 *
 *   STORE/metadata -> MOUNT/osd-UUID/     journal, meta/, witness/, index/ (movable-index.ts)
 *
 * Several OSDs can share a device. The directory is named after the store, so the link dangles if
 * the device is missing or another one is mounted. Both sides also count the store's starts in the
 * file `generation`, which reveals an outdated copy of either.
 */
import { readFile, readlink, rm, symlink } from "node:fs/promises";
import { join, resolve } from "node:path";
import { ClusterError, configError } from "../../cluster/base/error.ts";
import {
  createDirectory,
  exists,
  ignoreMissing,
  syncDirectory,
} from "../../cluster/kv/durable-directory.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { nodeVfs } from "../../cluster/kv/vfs.ts";

const LINK = "metadata";
export const GENERATION_FILE = "generation";

export const metadataPathOf = (mount: string, uuid: string): string =>
  resolve(mount, `osd-${uuid}`);
export const isMetadataName = (name: string): boolean => /^osd-[0-9a-f-]{36}$/.test(name);

/** Links a new store to its metadata directory, or an existing store to one that has moved. */
export async function linkMetadata(store: string, target: string, isNew: boolean): Promise<void> {
  const link = join(store, LINK);
  if ((await ignoreMissing(readlink(link))) === target) return;
  if (await exists(join(store, "meta"))) {
    throw configError(
      `the store in ${store} was created without a metadata device; omit the option, or replace the OSD`,
    );
  }
  if (isNew) for (const directory of [store, target]) await createDirectory(directory);
  await requireMatchingDevice(store, target);
  await rm(link, { force: true });
  await symlink(target, link);
  await syncDirectory(store);
}

/** Returns the directory of the journal and metadata, which is `store` without a second device. */
export async function locateMetadata(store: string, vfs = nodeVfs): Promise<string> {
  const link = join(store, LINK);
  const entry = await ignoreMissing(vfs.lstat(link));
  if (entry === undefined) {
    if (!(await exists(join(store, GENERATION_FILE), vfs))) return store;
    throw configError(`the link ${link} is missing; start the OSD with --metadata-dir`);
  }
  // A scratch copy has a directory in place of the link.
  const target = entry.isSymbolicLink() ? resolve(store, await readlink(link)) : link;
  await requireMatchingDevice(store, target);
  return target;
}

/** Like `locateMetadata`, but prefers `moved` to the link's target, and returns undefined if both are missing. */
export async function searchMetadata(store: string, moved?: string): Promise<string | undefined> {
  const linked = await ignoreMissing(readlink(join(store, LINK)));
  if (linked === undefined && !(await exists(join(store, GENERATION_FILE)))) return store;
  for (const target of [moved, linked && resolve(store, linked)]) {
    if (!target || !(await exists(target))) continue;
    await requireMatchingDevice(store, target);
    return target;
  }
  return undefined;
}

/** Call this with the store locked, before its first write. */
export async function advanceGeneration(store: string, metadata: string): Promise<void> {
  if (metadata === store) return;
  const next = (await readGeneration(store)) + 1;
  // A pending generation matches both the old and the new one, so a crash at any step is safe.
  await writeDurableFile(join(metadata, GENERATION_FILE), `${next} pending\n`);
  await writeDurableFile(join(store, GENERATION_FILE), `${next}\n`);
  await writeDurableFile(join(metadata, GENERATION_FILE), `${next}\n`);
}

async function requireMatchingDevice(store: string, metadata: string): Promise<void> {
  if (!(await exists(metadata))) {
    throw new ClusterError(
      "STORE_FAILED",
      `${metadata} is missing; mount the metadata device of ${store}. If that device is lost, replace the OSD`,
    );
  }
  const generation = await readGeneration(store);
  const accepted = [`${generation}`, `${generation} pending`, `${generation + 1} pending`];
  if (accepted.includes(await readGenerationText(metadata))) return;
  throw new ClusterError(
    "STORE_FAILED",
    `${store} and ${metadata} were not last used together; mount the current copy of each. ` +
      `If both are current, delete the damaged file "${GENERATION_FILE}" and its counterpart`,
  );
}

async function readGeneration(directory: string): Promise<number> {
  return Number(await readGenerationText(directory));
}

async function readGenerationText(directory: string): Promise<string> {
  return (await ignoreMissing(readFile(join(directory, GENERATION_FILE), "latin1")))?.trim() ?? "0";
}
