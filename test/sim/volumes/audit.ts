/** The final checks, for which no other process may use the cluster. */

import { listWhiteouts, ObjectMap } from "../../../block/volume/object-map.ts";
import { VolumeReader } from "../../../block/volume/reader.ts";
import {
  isHidden,
  isHistoryPoint,
  listVisibleSnapshots,
  type VolumeRecord,
} from "../../../block/volume/record.ts";
import { PageCache } from "../../../block/volume/resolver.ts";
import { formatFork, readForks } from "../../../client/forks.ts";
import { CATALOG_OBJECT } from "../../../client/record-catalog.ts";
import type { Actor } from "./actor.ts";

/** Takes each volume's lock, which evicts a dead holder, and finishes the pending work. */
export async function recoverVolumes(actor: Actor): Promise<void> {
  const records = await actor.listRecords();
  await Promise.all(
    records.map((volume) => actor.volumes.changeLocked(volume, (current) => ({ ...current }))),
  );
  await Promise.all(records.map((volume) => actor.finish(volume)));
}

/** Reads every volume and snapshot. Returns the names of the data objects that they use. */
export async function readAllViews(actor: Actor): Promise<Set<string>> {
  const used = new Set<string>();
  const readView = async (name: string, snapshot?: string): Promise<void> => {
    const disk = await actor.attach(name, snapshot);
    await disk.readAll();
    const range = { offset: 0, length: disk.attachment.size };
    await disk.attachment.withReader(range, async (reader) => {
      for await (const { address } of reader.listAllocated(range)) used.add(formatFork(address));
    });
    await disk.close();
  };
  for (const volume of await actor.listVolumes()) {
    if (volume.isRemoving) continue;
    for (const snapshot of listVisibleSnapshots(volume)) await readView(volume.name, snapshot.name);
    await readView(volume.name);
  }
  return used;
}

/** Checks all data, checks that nothing has leaked, and removes every volume. */
export async function audit(actor: Actor, expire?: (actor: Actor) => Promise<void>): Promise<void> {
  const { reportViolation } = actor.world;
  await recoverVolumes(actor);
  for (const volume of await actor.listVolumes())
    await actor.volumes.catalog.update(volume, (current) => ({ ...current, attachments: [] }));
  const used = await readAllViews(actor);
  const recorded = new Set<string>();
  const volumes = await actor.listRecords();
  for (const volume of volumes) {
    checkCloneCounts(actor, volume, volumes);
    for await (const name of listRetainedObjects(actor, volume)) used.add(name);
    const map = new ObjectMap(actor.connection.client, volume);
    for await (const { intents, versions } of map.scan(0, volume.objectSpan)) {
      if (intents.length > 0) reportViolation(`${volume.name} has ${intents.length} intents left`);
      for (const object of listWhiteouts(versions)) used.add(map.dataAddress(object).object);
      for (const [index, all] of versions)
        for (const version of all) recorded.add(formatFork(map.dataAddress({ index, ...version })));
    }
  }
  for (const name of await listForks(actor, recorded)) {
    const isMapPage = volumes.some(({ id }) => name.startsWith(`map.${id}.`));
    if (!used.delete(name) && !isMapPage) reportViolation(`object ${name} has leaked`);
  }
  for (const name of used) reportViolation(`object ${name} is missing`);
  for (const { name } of await actor.listVolumes()) await actor.finish(await actor.remove(name));
  await expire?.(actor);
  for (const { name } of await actor.listRecords()) reportViolation(`record ${name} has leaked`);
  for (const name of await listObjects(actor)) reportViolation(`object ${name} has no volume`);
}

function checkCloneCounts({ world }: Actor, volume: VolumeRecord, all: VolumeRecord[]): void {
  for (const snapshot of volume.snapshots) {
    const { name, layer, cloneCount } = snapshot;
    const { length } = all.filter(
      ({ parent }) => parent?.id === volume.id && parent.layer === layer,
    );
    if (length !== cloneCount || (length === 0 && isHidden(snapshot) && !isHistoryPoint(snapshot)))
      world.reportViolation(
        `${volume.name}@${name} has ${length} clones, and counts ${cloneCount}`,
      );
  }
}

/** Yields the names of the data objects that the volume's hidden snapshots see. */
async function* listRetainedObjects({ connection, volumes }: Actor, volume: VolumeRecord) {
  const context = {
    client: connection.client,
    catalog: volumes.catalog,
    cache: new PageCache(),
    mayHaveReverted: () => false,
  };
  for (const { layer, size } of volume.snapshots.filter(isHidden)) {
    const reader = new VolumeReader(context, { ...volume, layer }, volume.objectSize);
    for await (const { address } of reader.listAllocated({ offset: 0, length: size }))
      yield formatFork(address);
  }
}

/** Omits the fork of an interrupted write while an older fork is in use (invariant B27). */
async function listForks(actor: Actor, recorded: ReadonlySet<string>): Promise<string[]> {
  const { client, pool } = actor.connection;
  const names: string[] = [];
  for (const object of await listObjects(actor)) {
    let hasBase = false;
    for (const { id } of (await readForks(client, { pool, object }))?.reverse() ?? [{ id: 0 }]) {
      const name = formatFork({ pool, object, fork: id || undefined });
      const isInterrupted: boolean = hasBase && !recorded.has(name);
      hasBase ||= recorded.has(name);
      if (id > 0) actor.world.model.count(isInterrupted ? "interrupted forks" : "forks");
      if (!isInterrupted) names.push(name);
    }
  }
  return names;
}

async function listObjects({ connection: { client, pool } }: Actor): Promise<string[]> {
  let page = await client.list(pool);
  const objects = [...page.objects];
  while (page.cursor !== undefined) {
    page = await client.list(pool, { cursor: page.cursor });
    objects.push(...page.objects);
  }
  return objects.map(({ name }) => name).filter((name) => name !== CATALOG_OBJECT);
}
