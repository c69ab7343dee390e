/**
 * Online backups. An administrator or the controller pulls a snapshot file from a monitor, one
 * chunk per request.
 *
 * The requests use Kelp's own protocol, but arrive on the client port. That is the only port that
 * a standalone monitor has, and the only one that a connect string names.
 */
import type { Keyring } from "../../cluster/auth/keyring.ts";
import type { WrappedKey } from "../../cluster/auth/secrets.ts";
import type { Timer } from "../../cluster/base/clock.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { type PeerName, peerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { createClientMessenger } from "../../cluster/coordination/client-messenger.ts";
import type { KvStore } from "../../cluster/kv/store.ts";
import type { Messenger } from "../../cluster/net/messenger.ts";
import type { ByteStream, StreamNetwork } from "../../cluster/net/stream.ts";
import type { InboundMessage, OutboundMessage } from "../../cluster/net/transport.ts";
import { createDeferredMessenger } from "../../cluster/runtime/deferred-messenger.ts";
import type { Machine } from "../../cluster/runtime/machine.ts";
import { optional, u32, u53 } from "../../cluster/wire/codec.ts";
import { createRegistry, type MessageOf, messageBody } from "../../cluster/wire/registry.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { listEnsembleServers } from "../../cluster/zookeeper/client/ensemble-config.ts";
import { withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { ByteReader } from "./byte-source.ts";
import { CheckpointReader } from "./checkpoint-reader.ts";
import { encodeSnapshot } from "./snapshot-file.ts";

const SERVICE_NAME = peerName("backup.monitor");
const CHUNK_BYTES = 256 << 10;
/** Maximum backups in progress. Each holds a store iterator, which delays compaction. */
export const MAX_BACKUPS = 4;
/** A backup is abandoned if its client requests nothing for this long. */
const IDLE_TIMEOUT_MS = 120_000;
const REQUEST_TIMEOUT_MS = 15_000;

export const backupRegistry = createRegistry(
  {
    /** Index 0 starts a backup that includes every write up to `minZxid`. */
    readBackup: { id: 0x0280, body: messageBody({ index: u32, minZxid: u53 }) },
    /** The payload is the next part of the file. The last chunk has the snapshot's zxid. */
    backupChunk: { id: 0x0281, body: messageBody({ zxid: optional(u53) }) },
  },
  ({ role }) => role === "admin",
);
type BackupMessage = MessageOf<typeof backupRegistry>;

export interface BackupServiceOptions {
  readonly store: KvStore;
  readonly keyring: Keyring;
  readonly wrappedKeys: () => readonly WrappedKey[];
  readonly machine: Machine;
  readonly log: Log;
  /** Ends the process. */
  readonly fail: (error: unknown) => void;
}

interface Backup {
  readonly checkpoint: CheckpointReader;
  readonly file: ByteReader;
  nextIndex: number;
  idleTimer: Timer | undefined;
}

export class BackupService {
  readonly #options: BackupServiceOptions;
  readonly #messenger: Messenger<BackupMessage>;
  readonly #backups = new Map<PeerName, Backup>();
  #accept: (stream: ByteStream) => void = (stream) => stream.destroy();

  private constructor(options: BackupServiceOptions) {
    const { keyring, log, fail } = options;
    this.#options = options;
    // The client port owns the socket, so listening only records the callback for `accept`.
    const network: StreamNetwork = {
      connect: options.machine.network.connect,
      listen: async (address, accept) => {
        this.#accept = accept;
        return { address, close: async () => {} };
      },
    };
    const machine = { ...options.machine, network };
    const identity = { name: SERVICE_NAME, keyring, registry: backupRegistry };
    this.#messenger = createDeferredMessenger({ ...identity, machine, log, fail }).attach({
      receive: () => {},
      handleRequest: (request) => this.#readChunk(request),
      connectionChanged: (client, isConnected) => {
        if (!isConnected) this.#end(client);
      },
    });
  }

  static async start(options: BackupServiceOptions): Promise<BackupService> {
    const service = new BackupService(options);
    await service.#messenger.listen("");
    return service;
  }

  /** Takes over a connection from the client port. */
  accept(stream: ByteStream): void {
    this.#accept(stream);
  }

  close(): Promise<void> {
    return this.#messenger.close(0);
  }

  async #readChunk({
    from,
    message,
  }: InboundMessage<BackupMessage>): Promise<OutboundMessage<BackupMessage>> {
    if (message.type === "readBackup" && message.index === 0) this.#begin(from, message.minZxid);
    const backup = this.#backups.get(from);
    if (message.type !== "readBackup" || backup?.nextIndex !== message.index) {
      throw new ClusterError("REMOTE_FAILED", "the backup has timed out or was never started");
    }
    backup.idleTimer?.cancel();
    backup.idleTimer = this.#options.machine.clock.after(IDLE_TIMEOUT_MS, () => this.#end(from));
    backup.nextIndex += 1;
    const payload = await backup.file.read(CHUNK_BYTES).catch((error: unknown) => {
      this.#end(from);
      throw error;
    });
    // Ending a backup closes its file, which must not be mistaken for the end of the snapshot.
    if (this.#backups.get(from) !== backup) {
      throw new ClusterError("INTERRUPTED", "the backup was cancelled");
    }
    const isLast = payload.byteLength < CHUNK_BYTES;
    if (isLast) this.#end(from);
    const zxid = isLast ? backup.checkpoint.zxid : undefined;
    return { message: { type: "backupChunk", zxid }, payload };
  }

  #begin(client: PeerName, minZxid: number): void {
    const { store, keyring, wrappedKeys, machine } = this.#options;
    const { clock } = machine;
    this.#end(client);
    if (this.#backups.size >= MAX_BACKUPS) {
      throw new ClusterError("OVERLOADED", `${MAX_BACKUPS} backups are already in progress`);
    }
    const checkpoint = new CheckpointReader(store, clock, minZxid);
    const info = { createdMs: Math.floor(clock.wallMs()), isRecovered: false };
    const keys = { keyring, adminKeys: wrappedKeys(), random: machine };
    const file = new ByteReader(encodeSnapshot(checkpoint, info, keys));
    this.#backups.set(client, { checkpoint, file, nextIndex: 0, idleTimer: undefined });
  }

  #end(client: PeerName): void {
    const backup = this.#backups.get(client);
    this.#backups.delete(client);
    backup?.idleTimer?.cancel();
    // Closing fails only if the store has already closed, which frees the iterator too.
    backup?.file.close().catch(() => {});
  }
}

export interface BackupSource {
  /** A session with the ensemble, and its connect string. */
  readonly client: ZooKeeperClient;
  readonly coordinator: string;
  readonly keyring: Keyring;
  readonly machine: Machine;
}

/** Yields a snapshot file that includes every write acknowledged before the iteration starts. */
export class BackupDownload implements AsyncIterable<Uint8Array> {
  /** The snapshot's last zxid. Set with the last chunk. */
  zxid: number | undefined;
  readonly #source: BackupSource;

  constructor(source: BackupSource) {
    this.#source = source;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    const { client, keyring, machine } = this.#source;
    await withRetries(client, () => client.sync());
    const minZxid = client.lastZxid;
    const messenger = createClientMessenger<BackupMessage>(
      keyring,
      {
        registry: backupRegistry,
        handler: {
          receive: () => {},
          handleRequest: () => Promise.reject(new ClusterError("REMOTE_FAILED", "not a server")),
        },
      },
      machine,
    );
    const readChunk = async (index: number): Promise<Uint8Array> => {
      const request = { message: { type: "readBackup", index, minZxid } } as const;
      const options = { timeoutMs: REQUEST_TIMEOUT_MS };
      const { message, payload } = await messenger.request(SERVICE_NAME, request, options);
      if (message.type === "backupChunk") this.zxid = message.zxid;
      return payload;
    };
    try {
      yield await this.#tryEachServer((server) => {
        messenger.route(SERVICE_NAME, server);
        return readChunk(0);
      });
      for (let index = 1; this.zxid === undefined; index++) yield await readChunk(index);
    } finally {
      await messenger.close(0);
    }
  }

  async #tryEachServer<T>(attempt: (server: string) => Promise<T>): Promise<T> {
    const problems: string[] = [];
    for (const server of listEnsembleServers(this.#source.client, this.#source.coordinator)) {
      try {
        return await attempt(server);
      } catch (error) {
        if (!isClusterError(error)) throw error;
        problems.push(`${server}: ${error.message}`);
      }
    }
    throw new ClusterError(
      "REMOTE_FAILED",
      "no server provided a snapshot; that needs Kelp's monitors, with the same key in " +
        `kelp.clusterKeyFile (${problems.join("; ")})`,
    );
  }
}
