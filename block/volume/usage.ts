/** Space usage according to the object map. It counts whole objects, so it is an upper bound. */
import type { ObjectClient } from "./environment.ts";
import { findVisible, listViews, type Version } from "./layers.ts";
import { ObjectMap, PAGE_OBJECTS } from "./object-map.ts";
import { isHidden, isHistoryPoint, type VolumeRecord } from "./record.ts";

/** Sizes are before replication, and exclude the data that a clone reads from its parent. */
export interface Usage {
  /** Everything that the volume and its snapshots store, including uncollected garbage. */
  readonly totalBytes: number;
  /** The part that only hidden snapshots refer to, which is kept for their clones. */
  readonly retainedBytes: number;
  /** The part that purging the history would free. */
  readonly historyBytes: number;
  /** One entry per visible snapshot, followed by one for the volume itself unless it is removed. */
  readonly views: readonly ViewUsage[];
}

export interface ViewUsage {
  readonly snapshot: string | undefined;
  readonly referencedBytes: number;
  /** The part that no other view refers to, which removing a snapshot would free. */
  readonly exclusiveBytes: number;
}

export async function measureUsage(
  client: ObjectClient,
  volume: VolumeRecord,
  onProgress?: (fraction: number) => void,
): Promise<Usage> {
  const { objectSize, objectSpan, snapshots } = volume;
  const isPurgeable = snapshots.map((each) => isHistoryPoint(each) && each.cloneCount === 0);
  const tallies = listViews(volume).map((view, position) => ({
    view,
    isVisible: !isHidden(snapshots[position] ?? volume),
    isHistory: isPurgeable[position],
    usage: { snapshot: snapshots[position]?.name, referencedBytes: 0, exclusiveBytes: 0 },
  }));
  let totalBytes = 0;
  let retainedBytes = 0;
  let historyBytes = 0;
  for await (const page of new ObjectMap(client, volume).scan(0, objectSpan)) {
    onProgress?.((page.number * PAGE_OBJECTS) / objectSpan);
    for (const [index, versions] of page.versions) {
      totalBytes += versions.filter(({ hasData }) => hasData).length * objectSize;
      const soleUsers = new Map<Version, (typeof tallies)[number]["usage"] | undefined>();
      const visibleVersions = new Set<Version>();
      const neededVersions = new Set<Version>();
      for (const { view, usage, isVisible, isHistory } of tallies) {
        const visible = index < view.objectCount ? findVisible(view, versions) : undefined;
        if (!visible?.hasData) continue;
        if (isVisible) visibleVersions.add(visible);
        if (!isHistory) neededVersions.add(visible);
        usage.referencedBytes += objectSize;
        soleUsers.set(visible, soleUsers.has(visible) ? undefined : usage);
      }
      historyBytes += (soleUsers.size - neededVersions.size) * objectSize;
      retainedBytes += (neededVersions.size - visibleVersions.size) * objectSize;
      for (const usage of soleUsers.values())
        if (usage !== undefined) usage.exclusiveBytes += objectSize;
    }
  }
  const views = tallies.filter(({ isVisible }) => isVisible).map(({ usage }) => usage);
  return { totalBytes, retainedBytes, historyBytes, views };
}
