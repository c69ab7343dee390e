/**
 * Reads and repairs the map's incrementals in the coordinator, using the copies that OSDs keep.
 *
 * An incremental (`EpochRecord`) has the changes of one epoch, and the digest of the resulting map.
 * A checkpoint is a full copy of the map at one epoch.
 */
import { isClusterError } from "../../cluster/base/error.ts";
import { type Epoch, epoch, peerName } from "../../cluster/base/ids.ts";
import { readCheckpoint } from "../../cluster/coordination/checkpoint.ts";
import {
  type ControllerAccess,
  createClientMessenger,
} from "../../cluster/coordination/client-messenger.ts";
import { prepareBody } from "../../cluster/coordination/map-nodes.ts";
import {
  isCorruption,
  listChildEpochs,
  readEpochNode,
  readIncrementals,
} from "../../cluster/coordination/map-reader.ts";
import { chunkPath, incPath, PATHS } from "../../cluster/coordination/paths.ts";
import { applyRecord, type EpochRecord, epochRecord } from "../../cluster/map/epoch-record.ts";
import { EMPTY_MAP, sectionOf, withEntries } from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { type ControllerMessage, controllerRegistry } from "../../cluster/message/controller.ts";
import { type RandomSource, randomHex } from "../../cluster/runtime/machine.ts";
import { encode, tryDecode } from "../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";

const PROBE_TIMEOUT_MS = 2_000;

export type Incrementals = Map<number, EpochRecord>;

/** Returns the stored incrementals by epoch, without those that cannot be decoded. */
export async function readStoredIncrementals(client: ZooKeeperClient): Promise<Incrementals> {
  const records: Incrementals = new Map();
  for (const stored of await listChildEpochs(client, PATHS.mapInc)) {
    if (stored === 0) continue;
    // A stand-in for the epoch znode, which limits the read to this epoch. Only `epoch` is used.
    const node = { epoch: stored, digest: 0n, checkpoint: stored };
    const read = readIncrementals(client, { after: epoch(stored - 1), node });
    const [incremental] = (await unlessCorrupt(read)) ?? [];
    if (incremental !== undefined) records.set(stored, incremental.record);
  }
  return records;
}

/** Creates or replaces the incremental of a published epoch. */
export async function writeIncremental(
  client: ZooKeeperClient,
  record: EpochRecord,
  random: RandomSource,
): Promise<void> {
  const options = { mapEpoch: record.epoch, token: randomHex(random, 8) };
  const { node, chunks } = prepareBody(encode(epochRecord, record), options);
  for (const { name, data } of chunks) await client.create(chunkPath(name), data);
  const path = incPath(record.epoch);
  const created = await ignoreError("NODEEXISTS", client.create(path, node));
  if (created === undefined) await client.setData(path, node);
}

/** Returns the next map, or undefined if `record` is undefined or does not follow from `map`. */
export function tryApply(map: OsdMap, record: EpochRecord | undefined): OsdMap | undefined {
  try {
    return record && applyRecord(map, record);
  } catch (error) {
    if (!isCorruption(error)) throw error;
    return undefined;
  }
}

export interface RepairReport {
  readonly repaired: readonly Epoch[];
  /**
   * For each stretch between checkpoints that could not be repaired, the epoch that no source had,
   * or the last epoch if its digest is wrong. Nothing in such a stretch was written.
   */
  readonly unavailable: readonly Epoch[];
}

/**
 * Replaces missing and corrupt incrementals in a running cluster. A replacement comes from
 * `offered` or from a running OSD. It is written only if the epochs after it lead to the digest of
 * the next checkpoint or of the newest map.
 */
export async function repairIncrementals(
  access: ControllerAccess,
  offered: readonly EpochRecord[],
): Promise<RepairReport> {
  const { client } = access;
  await client.sync(PATHS.mapEpoch);
  const node = await readEpochNode(client);
  const stored = await readStoredIncrementals(client);
  const bases: OsdMap[] = [];
  for (const checkpoint of await listChildEpochs(client, PATHS.mapFull)) {
    const map = await unlessCorrupt(readCheckpoint(client, checkpoint));
    if (map !== undefined && map.epoch <= node.epoch) bases.push(map);
  }
  if (bases.length === 0) bases.push(EMPTY_MAP);
  const osds = latestOsds(bases.at(-1) ?? EMPTY_MAP, stored);
  const findReplacement = async (map: OsdMap): Promise<EpochRecord | undefined> => {
    const match = offered.find((record) => tryApply(map, record) !== undefined);
    if (match !== undefined) return match;
    return await fetchFromOsds(map, osds, access);
  };
  const repaired: Epoch[] = [];
  const unavailable: Epoch[] = [];
  for (const [index, base] of bases.entries()) {
    const end = bases[index + 1] ?? node;
    const replacements: EpochRecord[] = [];
    let map = base;
    while (map.epoch < end.epoch) {
      let next = tryApply(map, stored.get(map.epoch + 1));
      if (next === undefined) {
        const replacement = await findReplacement(map);
        if (replacement === undefined) break;
        replacements.push(replacement);
        next = applyRecord(map, replacement);
      }
      map = next;
    }
    if (map.epoch < end.epoch || map.digest !== end.digest) {
      unavailable.push(epoch(Math.min(map.epoch + 1, end.epoch)));
      continue;
    }
    for (const record of replacements) await writeIncremental(client, record, access.machine);
    repaired.push(...replacements.map((record) => record.epoch));
  }
  return { repaired, unavailable };
}

/**
 * Returns the newest known state of each OSD, for its address. An incremental holds whole OSD
 * entries, so they can be applied despite a gap in the epochs.
 */
function latestOsds(base: OsdMap, stored: Incrementals): OsdMap["osds"] {
  const entries = [...stored.values()].flatMap((record) =>
    record.epoch > base.epoch ? record.entries : [],
  );
  const osdEntries = entries.filter(({ section }) => sectionOf(section).name === "osd");
  return osdEntries.reduce((map, entry) => withEntries(map, [entry]), base).osds;
}

/**
 * Asks each OSD in turn for the incremental that follows `map`, with the probe that a lagging
 * peer's heartbeat uses. Skips unreachable OSDs, and returns undefined if none has it.
 */
async function fetchFromOsds(
  map: OsdMap,
  osds: OsdMap["osds"],
  { machine, keyring }: ControllerAccess,
): Promise<EpochRecord | undefined> {
  const messenger = createClientMessenger<ControllerMessage>(
    keyring,
    {
      registry: controllerRegistry,
      handler: {
        receive: () => {},
        handleRequest: async () => ({ message: { type: "notController" } }),
      },
    },
    machine,
  );
  try {
    for (const [osd, { heartbeatAddress }] of osds) {
      if (heartbeatAddress === "") continue;
      const peer = peerName(`osd.${osd}`);
      messenger.route(peer, heartbeatAddress);
      const probe = { message: { type: "probe", epoch: map.epoch } } as const;
      const response = await messenger
        .request(peer, probe, { timeoutMs: PROBE_TIMEOUT_MS })
        .catch((error: unknown) => {
          if (!isClusterError(error)) throw error;
        });
      const [first] = response?.message.type === "probed" ? response.message.records : [];
      const record = first && tryDecode(epochRecord, Uint8Array.from(first));
      if (tryApply(map, record) !== undefined) return record;
    }
    return undefined;
  } finally {
    await messenger.close(0);
  }
}

async function unlessCorrupt<T>(read: Promise<T>): Promise<T | undefined> {
  try {
    return await read;
  } catch (error) {
    if (!isCorruption(error)) throw error;
    return undefined;
  }
}
