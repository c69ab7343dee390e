/**
 * Shared series store the chunks that a volume's snapshot shares with its clones only once
 * (invariant P33). See series.ts for the terms.
 *
 * A shared series has no backups of its own. Its chunks are uploaded, checked and locked by the
 * backups whose indexes name them. Once no kept backup uses it, it is "retired": a run stores a
 * manifest of the kind "absent" in it, and then deletes its objects. It has no other manifests.
 */
import { readAhead } from "../../block/transfer/changes.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import type { Repository } from "./repository.ts";
import { MAX_SHARED_SERIES, type Manifest, Series, SHARED_DIRECTORY } from "./series.ts";

/**
 * A volume that no longer shares a snapshot keeps referring to that snapshot's series until it uses
 * less than this fraction of its peak. Its next backup then stores those chunks itself.
 */
const MIN_USED_FRACTION = 0.5;

export interface SharedSeries {
  readonly series: Series;
  /**
   * The manifest of the last retirement, if there was one. Do not reuse objects up to its ID: they
   * may be deleted at any time (invariant P12).
   */
  readonly retirement: Manifest | undefined;
}

/** Returns the shared series that the backup itself refers to, the oldest snapshot first. */
export function listShared(manifest: Manifest | undefined) {
  return manifest?.shared?.filter(({ lastId }) => lastId === manifest.backup.id) ?? [];
}

/**
 * Opens the shared series that backup `id` may refer to: those that only its base used, and then
 * the `wanted` ones. Omits a series that has a damaged manifest, or whose retirement could delete
 * the uploads of backup `id`.
 */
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

/**
 * Returns the new manifest's `shared` list: the base's entries that a kept backup still needs, and
 * those of the new backup. `usedBytes` has the new backup's data in each shared series.
 */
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
 * Lists the shared series that can be retired, because no kept backup refers to them. `wanted`
 * names further series to keep: those to which a backup without a manifest yet may upload. The
 * caller must hold the coordinator lock that excludes other backup runs.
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
    // Retire nothing: a manifest that cannot be read may refer to any shared series.
    if (damaged.length > 0) return [];
    for (const { name } of newest?.shared ?? []) keep(name);
    if (unused.size === 0) break;
  }
  return [...unused.values()];
}

/** Returns `Result.space` (see plan.ts), or undefined if the manifest records no sizes. */
export function measureSpace(manifest: Manifest) {
  const { ownBytes } = manifest;
  const shared = new Map(listShared(manifest).map(({ name, bytes }) => [name, bytes]));
  return ownBytes === undefined ? undefined : { ownBytes, shared };
}
