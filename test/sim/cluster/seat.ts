/**
 * An OSD of a simulated cluster: production's store, member and PGs in a simulated process. Its id and its place outlive its
 * disk; the store's uuid does not. Whoever replaces a disk destroys the id first, as an operator has to.
 */
import { utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { OsdId, PeerName } from "../../../cluster/base/ids.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import type { Messenger } from "../../../cluster/net/messenger.ts";
import type { Connectivity, Transport, TransportHandler } from "../../../cluster/net/transport.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { Osd } from "../../../osd/daemon/osd.ts";
import type { OsdSettings } from "../../../osd/daemon/osd-config.ts";
import { type OsdMessage, osdRegistry } from "../../../osd/message/peer-messages.ts";
import { openObjectStore } from "../../../osd/store/kv-object-store.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { storedJournalFile } from "../../osd/store/stored-journal-file.ts";
import {
  addressOf,
  commanded,
  messengerOf,
  pause,
  randomNonce,
  retried,
  speakerOf,
  treeOf,
} from "../controller/daemon.ts";
import { keyRangeStore } from "../key-range-store.ts";
import type { SimEnv } from "../process.ts";

export const DATA_PORT = 6801;
const DISK_BYTES = 2 ** 40;
const AGAIN_MS = 300;
/** Of the parts of an OSD's disk. */
export const META = utf8("m");
export const EXTENTS = utf8("x");
export const JOURNAL = utf8("j");

export interface Seat {
  readonly osd: OsdId;
  readonly host: string;
  /** So many disks it has had before this one. */
  diskCount: number;
  /** How full its disk says that it is. */
  usedRatio: number;
  /** While it runs. */
  running: { readonly osd: Osd; readonly store: ObjectStore } | undefined;
}

export interface SeatOptions {
  readonly seat: Seat;
  readonly coordinator: string;
  readonly settings: OsdSettings;
  /** Hears what it answers. */
  readonly heard: (
    seat: Seat,
    handler: TransportHandler<OsdMessage>,
  ) => TransportHandler<OsdMessage>;
  /** Called before the OSD sends a request or one-way message to a peer. */
  readonly onSend?: (seat: Seat, message: OsdMessage) => void;
  /** It found its disk damaged, and does not start. */
  readonly refused: (seat: Seat, error: Error) => void;
}

export async function runOsd(env: SimEnv<never>, options: SeatOptions): Promise<void> {
  const { seat, settings } = options;
  seat.running = undefined;
  const client = treeOf(env, options.coordinator);
  await enrol(env, client, seat);
  const store = await openStore(env, options);
  if (store === undefined) return;
  const [heartbeatAddress, address] = [addressOf(env.name), `${env.name}:${DATA_PORT}`];
  const listening: Promise<string>[] = [];
  const serving = <Message>(messenger: Messenger<Message>, at: string): Messenger<Message> => {
    listening.push(messenger.listen(at));
    return messenger;
  };
  const running = await Osd.start({
    osd: seat.osd,
    uuid: uuidOf(seat),
    nonce: randomNonce(env),
    host: seat.host,
    deviceClass: "",
    version: "0",
    address,
    heartbeatAddress,
    store,
    client,
    clock: env.clock,
    log: {
      ...env.log,
      // An OSD survives an exception in a class method, but the simulation must report the bug.
      error(message, { error, ...fields } = {}) {
        env.log.error(message, { error, ...fields });
        if (message.startsWith("class method")) env.exit(error);
      },
    },
    network: env.streams,
    attachHeartbeats: (handler: TransportHandler<ControllerMessage>) =>
      serving(messengerOf(env, handler), heartbeatAddress),
    attach: (handler) => {
      const heard = options.heard(seat, handler);
      const messenger = speakerOf(env, { registry: osdRegistry, handler: heard });
      return observeSends(serving(messenger, address), (sent) => options.onSend?.(seat, sent));
    },
    settings,
    fail: env.exit,
  });
  await Promise.all(listening);
  seat.running = { osd: running, store };
}

export function osdName(osd: OsdId): PeerName {
  return `osd.${osd}` as PeerName;
}

/** The offset in the journal file that a disk key stands for; undefined for other keys. */
export function journalOffsetOf(key: Uint8Array): number | undefined {
  return key[0] === JOURNAL[0] ? Buffer.from(key).readUInt32BE(JOURNAL.byteLength) : undefined;
}

function observeSends(
  transport: Messenger<OsdMessage>,
  onSend: (message: OsdMessage) => void,
): Transport<OsdMessage> & Connectivity {
  return {
    self: transport.self,
    route: (peer, address) => transport.route(peer, address),
    send(peer, outgoing) {
      onSend(outgoing.message);
      return transport.send(peer, outgoing);
    },
    request(peer, outgoing, options) {
      onSend(outgoing.message);
      return transport.request(peer, outgoing, options);
    },
    keepConnected: (peer) => transport.keepConnected(peer),
    canConnect: (...parameters) => transport.canConnect(...parameters),
    close: (graceMs) => transport.close(graceMs),
  };
}

async function openStore(
  env: SimEnv<never>,
  { seat, refused }: SeatOptions,
): Promise<ObjectStore | undefined> {
  try {
    return await openObjectStore({
      // Some find heads without waiting, as on LevelDB; with others, everything else happens meanwhile.
      meta: keyRangeStore(env.store, META, { readsNow: seat.osd % 2 === 1 }),
      extents: keyRangeStore(env.store, EXTENTS),
      journal: storedJournalFile(keyRangeStore(env.store, JOURNAL)),
      name: `${env.name}'s store`,
      space: async () => ({
        totalBytes: DISK_BYTES,
        usedBytes: Math.floor(DISK_BYTES * seat.usedRatio),
      }),
    });
  } catch (error) {
    if (!isClusterError(error, "STORE_CORRUPT")) throw error;
    refused(seat, error);
    return undefined;
  }
}

/** The id belongs to the store that was there before, until that is destroyed. */
async function enrol(env: SimEnv<never>, client: ZooKeeperClient, seat: Seat): Promise<void> {
  const { osd } = seat;
  for (;;) {
    const made = await retried(env, () =>
      commanded(env, client, { type: "osdNew", uuid: uuidOf(seat), osd }),
    );
    if (made.type === "commandDone") return;
    await retried(env, () => commanded(env, client, { type: "osdDestroy", osd, confirm: true }));
    await pause(env, AGAIN_MS);
  }
}

function uuidOf({ osd, diskCount }: Seat): string {
  const [disk, id] = [diskCount, osd].map((number) => number.toString(16).padStart(12, "0"));
  return `${disk?.slice(-8)}-0000-4000-8000-${id}`;
}
