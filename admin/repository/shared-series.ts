/**
 * Stores the chunks that a snapshot shares with its clones only once (invariant P33).
 *
 * A shared series has no backups of its own. Its chunks are uploaded, checked and locked by the backups
 * whose indexes name them. It is retired as a whole, so its only manifests are of the kind "absent".
 */
import { readAhead } from "../../block/transfer/changes.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import type { Repository } from "./repository.ts";
import { MAX_SHARED_SERIES, type Manifest, Series, SHARED_DIRECTORY } from "./series.ts";

/** A former clone copies its chunks out of a shared series once it uses less than this part of what it did. */
const MIN_USED_FRACTION = 0.5;

export interface SharedSeries {
  readonly series: Series;
  /** Objects up to this manifest's ID may be deleted at any time (invariant P12). */
  readonly retirement: Manifest | undefined;
}

/** Returns the shared series that the backup itself refers to, the oldest snapshot first. */
export function listShared(manifest: Manifest | undefined) {
  return manifest?.shared?.filter(({ lastId }) => lastId === manifest.backup.id) ?? [];
}

/** Opens the series that backup `id` may refer to: those of its predecessor, and then the `wanted` ones. */
export async function openShared(
  repository: Repository,
  { id, base }: { readonly id: number; readonly base: Manifest | undefined },
  wanted: readonly string[],
): Promise<Map<string, SharedSeries>> {
  const former = listShared(base)
    .filter(({ name }) => !wanted.includes(name))
    .filter(({ bytes, peakBytes }) => bytes >= MIN_USED_FRACTION * peakBytes)
    .map(({ name }) => name);
  const opened = [...former, ...wanted].slice(0, MAX_SHARED_SERIES).map(async (name) => {
    const series = Series.shared(repository, name);
    const { newest: retirement, damaged } = await series.readNewest();
    const isUsable = damaged.length === 0 && id > (retirement?.backup.id ?? 0);
    return isUsable ? [[name, { series, retirement }] as const] : [];
  });
  return new Map((await waitForAll(opened)).flat());
}

/** Returns `Manifest.shared`. `usedBytes` has the new backup's data in each shared series. */
export function updateShared(
  base: Manifest | undefined,
  { backup: { id }, earlier }: Manifest,
  usedBytes: ReadonlyMap<string, number>,
): Manifest["shared"] {
  const used = new Map([...usedBytes].filter(([, bytes]) => bytes > 0));
  const inherited = (base?.shared ?? []).filter(({ firstId, lastId }) =>
    earlier.some((kept) => kept.id >= firstId && kept.id <= lastId),
  );
  const current = [...used].map(([name, bytes]) => {
    const { firstId = id, peakBytes = 0 } = inherited.find((each) => each.name === name) ?? {};
    return { name, firstId, lastId: id, bytes, peakBytes: Math.max(peakBytes, bytes) };
  });
  const all = [...inherited.filter(({ name }) => !used.has(name)), ...current];
  return all.length > 0 ? all : undefined;
}

/**
 * Lists the shared series that no kept backup refers to. `wanted` has those of the subjects, whose
 * unfinished backups have no manifest yet. The caller must hold the lock of the backups.
 */
export async function listUnusedShared(repository: Repository, wanted: readonly string[]) {
  const all = await Series.list(repository, SHARED_DIRECTORY);
  const unused = new Map(all.map((series) => [series.directory, series]));
  const keep = (name: string) => unused.delete(Series.shared(repository, name).directory);
  for (const name of wanted) keep(name);
  for (const series of unused.values()) if (await series.isEmpty()) unused.delete(series.directory);
  if (unused.size === 0) return [];
  const users = await Series.list(repository);
  for await (const { newest, damaged } of readAhead(users, (series) => series.readNewest())) {
    // A manifest that cannot be read may refer to any of them.
    if (damaged.length > 0) return [];
    for (const { name } of newest?.shared ?? []) keep(name);
    if (unused.size === 0) break;
  }
  return [...unused.values()];
}

/** Returns `Result.space`. */
export function measureSpace(manifest: Manifest) {
  const { ownBytes } = manifest;
  const shared = new Map(listShared(manifest).map(({ name, bytes }) => [name, bytes]));
  return ownBytes === undefined ? undefined : { ownBytes, shared };
}
