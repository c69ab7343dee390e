/** The final checks, for which no other process may use the cluster. */

import { listWhiteouts, ObjectMap } from "../../../block/volume/object-map.ts";
import type { VolumeRecord } from "../../../block/volume/record.ts";
import { CATALOG_OBJECT } from "../../../client/record-catalog.ts";
import type { Actor } from "./actor.ts";

/** Takes each volume's lock, which evicts a dead holder, and finishes the pending work. */
export async function recoverVolumes(actor: Actor): Promise<void> {
  const recover = async (volume: VolumeRecord): Promise<void> => {
    await actor.volumes.changeLocked(volume, (current) => ({ ...current }));
    await actor.finish(volume);
  };
  await Promise.all((await actor.listVolumes()).map(recover));
}

/** Reads every volume and snapshot. Returns the names of the data objects that they use. */
export async function readAllViews(actor: Actor): Promise<Set<string>> {
  const used = new Set<string>();
  const readView = async (name: string, snapshot?: string): Promise<void> => {
    const disk = await actor.attach(name, snapshot);
    await disk.readAll();
    const range = { offset: 0, length: disk.attachment.size };
    await disk.attachment.withReader(range, async (reader) => {
      for await (const { address } of reader.listAllocated(range)) used.add(address.object);
    });
    await disk.close();
  };
  for (const { name, snapshots, isRemoving } of await actor.listVolumes()) {
    if (isRemoving) continue;
    for (const snapshot of snapshots) await readView(name, snapshot.name);
    await readView(name);
  }
  return used;
}

/** Checks all data, checks that nothing has leaked, and removes every volume. */
export async function audit(actor: Actor): Promise<void> {
  const { reportViolation } = actor.world;
  await recoverVolumes(actor);
  for (const volume of await actor.listVolumes())
    await actor.volumes.catalog.update(volume, (current) => ({ ...current, attachments: [] }));
  const used = await readAllViews(actor);
  const volumes = await actor.listVolumes();
  for (const volume of volumes) {
    const map = new ObjectMap(actor.connection.client, volume);
    for await (const { intents, versions } of map.scan(0, volume.objectSpan)) {
      if (intents.length > 0) reportViolation(`${volume.name} has ${intents.length} intents left`);
      for (const object of listWhiteouts(versions)) used.add(map.dataAddress(object).object);
    }
  }
  for (const name of await listObjects(actor)) {
    const isMapPage = volumes.some(({ id }) => name.startsWith(`map.${id}.`));
    if (!used.delete(name) && !isMapPage) reportViolation(`object ${name} has leaked`);
  }
  for (const name of used) reportViolation(`object ${name} is missing`);
  await removeAll(actor);
  for (const name of await listObjects(actor)) reportViolation(`object ${name} has no volume`);
}

async function removeAll(actor: Actor): Promise<void> {
  for (;;) {
    const volumes = await actor.listVolumes();
    const leaf = volumes.find(({ id }) => volumes.every(({ parent }) => parent?.id !== id));
    if (leaf === undefined) return;
    await actor.finish(await actor.remove(leaf.name));
  }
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
