/**
 * Decides which volumes a client may use (invariant B6), and shares one attachment among all
 * connections to an export.
 *
 * A client is the name in a verified certificate. It is undefined on a server without TLS, which
 * listens only on loopback and exports every volume.
 */
import type { Log } from "../../cluster/base/log.ts";
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { Channel } from "../../cluster/net/channel.ts";
import { Ledger } from "../../cluster/net/ledger.ts";
import type { Attachment } from "../volume/attachment.ts";
import {
  checkComplete,
  formatSpec,
  listVisibleSnapshots,
  parseSpec,
  requireSnapshot,
  sizeOf,
  type VolumeRecord,
  type VolumeSpec,
} from "../volume/record.ts";
import type { Volumes } from "../volume/volumes.ts";
import type { Writer } from "./barrier.ts";

const MAX_OPEN_EXPORTS = 160;
/** The fraction that a client may open of the exports that the others leave (invariant R11). */
const CLIENT_SHARE = 0.8;
/** The largest read or write, which the protocol lets clients assume. */
export const MAX_PAYLOAD_SIZE = 32 << 20;
/** Lowers the maximum payload of volumes whose objects are smaller than 32 KiB. */
const MAX_PAYLOAD_OBJECTS = 1_024;
const LIST_PAGE_SIZE = 500;

export interface ExportInfo {
  readonly name: string;
  readonly size: number;
  readonly isReadOnly: boolean;
  readonly maxPayloadSize: number;
}

export interface OpenExport extends ExportInfo {
  readonly attachment: Attachment;
  /** The attachment's writable connections, which add and remove themselves. */
  readonly writers: Set<Writer>;
}

type Client = string | undefined;

interface Member {
  readonly client: Client;
  readonly channel: Pick<Channel, "signal" | "close">;
  /** Undefined until the client has been admitted. */
  info?: ExportInfo;
}

interface SharedAttachment {
  readonly key: string;
  readonly opened: Promise<Attachment>;
  readonly members: Set<Member>;
  readonly writers: Set<Writer>;
}

export class Exports {
  /** Attachments that ended while they had connections. */
  detachCount = 0;
  readonly #volumes: Volumes;
  readonly #log: Log;
  readonly #shared = new Map<string, SharedAttachment>();
  readonly #closing = new Set<Promise<void>>();
  /** Charges each attachment to the client that opened it, until it has closed. */
  readonly #openers = new Ledger<Promise<Attachment>>();
  /** A page of the catalog is large, so only one is read at a time. */
  readonly #listing = new Semaphore(1);

  constructor(volumes: Volumes, log: Log) {
    this.#volumes = volumes;
    this.#log = log;
  }

  get attachmentCount(): number {
    return this.#openers.used;
  }

  /** Yields the names of the client's volumes and snapshots, in pages. */
  async *list(client: Client, signal: AbortSignal): AsyncGenerator<readonly string[]> {
    for (let after: string | undefined = ""; after !== undefined;) {
      await this.#listing.acquire();
      const page: { names: string[]; last?: string } = await this.#listPage(client, after, signal);
      after = page.last;
      yield page.names;
    }
  }

  /** Throws NOT_FOUND alike for an invalid name, a missing export and one without a grant. */
  async describe(name: string, client: Client): Promise<ExportInfo> {
    const { volume, spec } = await this.#find(name, client);
    return describeExport(volume, spec, client);
  }

  /**
   * Attaches the export until the channel closes. Closes the channel if the attachment ends, or if
   * the client loses the access that it was given.
   */
  async open(name: string, client: Client, channel: Member["channel"]): Promise<OpenExport> {
    const { volume, spec } = await this.#find(name, client);
    channel.signal.throwIfAborted();
    const shared = this.#shared.get(keyOf(volume, spec)) ?? this.#attach(volume, spec, client);
    const member: Member = { client, channel };
    const leave = (): void => this.#leave(shared, member);
    shared.members.add(member);
    channel.signal.addEventListener("abort", leave);
    try {
      const attachment = await shared.opened;
      if (attachment.volume.revision < volume.revision) await attachment.refresh();
      channel.signal.throwIfAborted();
      member.info = describeExport(attachment.volume, spec, client);
      return { ...member.info, attachment, writers: shared.writers };
    } catch (error) {
      channel.signal.removeEventListener("abort", leave);
      leave();
      throw error;
    }
  }

  /** Resolves once the attachments of all closed connections have released their locks. */
  async settle(): Promise<void> {
    await Promise.all(this.#closing);
  }

  async #listPage(client: Client, after: string, signal: AbortSignal) {
    try {
      const names: string[] = [];
      signal.throwIfAborted();
      for await (const volume of this.#volumes.catalog.listVisible(after)) {
        const { name, isRemoving, transfer } = volume;
        if (accessOf(volume, client) === undefined || isRemoving || transfer) continue;
        const snapshots = listVisibleSnapshots(volume);
        names.push(name, ...snapshots.map((each) => formatSpec({ name, snapshot: each.name })));
        if (names.length >= LIST_PAGE_SIZE) return { names, last: name };
      }
      return { names };
    } finally {
      this.#listing.release();
    }
  }

  async #find(name: string, client: Client): Promise<{ volume: VolumeRecord; spec: VolumeSpec }> {
    const spec = parseExportName(name);
    const volume = await this.#volumes.catalog.read(spec.name);
    if (volume === undefined) throw unknownExport(spec);
    describeExport(volume, spec, client);
    return { volume, spec };
  }

  #attach(volume: VolumeRecord, spec: VolumeSpec, client = ""): SharedAttachment {
    if (!this.#openers.isBelowShare(client, CLIENT_SHARE, MAX_OPEN_EXPORTS))
      throw new OperationError(
        "BUSY",
        `this server already has ${this.attachmentCount} open exports; use another server`,
      );
    const key = keyOf(volume, spec);
    const members = new Set<Member>();
    const writers = new Set<Writer>();
    const opened = this.#volumes.attach(spec, {
      failFast: true,
      prepare: (current) => {
        if (keyOf(current, spec) !== key) throw unknownExport(spec);
        checkComplete(current);
        return current;
      },
      onRecord: (current) => {
        closeRevoked(members, current);
        for (const writer of writers) writer.closeIfAbandoned();
      },
      // Clients resend unanswered requests after reconnecting, but would fail them on an error.
      onDetached: (error) => {
        this.detachCount += 1;
        this.#log.warn(`${error.message}; closing its connections`);
        for (const { channel } of members) channel.close(error.message);
      },
    });
    const shared = { key, opened, members, writers };
    this.#shared.set(key, shared);
    this.#openers.set(opened, client, 1);
    return shared;
  }

  #leave({ key, opened, members }: SharedAttachment, member: Member): void {
    if (!members.delete(member) || members.size > 0) return;
    this.#shared.delete(key);
    const closing = opened
      .then(
        (attachment) => attachment.close(),
        () => {}, // `open` has reported the failure.
      )
      .finally(() => {
        this.#closing.delete(closing);
        this.#openers.delete(opened);
      });
    this.#closing.add(closing);
  }
}

function accessOf(volume: VolumeRecord, client: Client): "read" | "write" | undefined {
  return client === undefined ? "write" : volume.grants.get(client);
}

function describeExport(volume: VolumeRecord, spec: VolumeSpec, client: Client): ExportInfo {
  const access = accessOf(volume, client);
  if (access === undefined) throw unknownExport(spec);
  checkComplete(volume);
  const { snapshot } = spec;
  return {
    name: formatSpec(spec),
    size: sizeOf(volume, snapshot),
    isReadOnly: access === "read" || snapshot !== undefined,
    maxPayloadSize: Math.min(MAX_PAYLOAD_SIZE, MAX_PAYLOAD_OBJECTS * volume.objectSize),
  };
}

function closeRevoked(members: ReadonlySet<Member>, volume: VolumeRecord): void {
  for (const { client, channel, info } of members) {
    if (info === undefined) continue;
    const access = accessOf(volume, client);
    if (access === undefined || (access === "read" && !info.isReadOnly))
      channel.close(`the grant on volume ${volume.name} was revoked`);
  }
}

/** Differs from the key of an earlier volume or snapshot that had the same name. */
function keyOf(volume: VolumeRecord, { snapshot }: VolumeSpec): string {
  if (snapshot === undefined) return volume.id;
  return `${volume.id}@${requireSnapshot(volume, snapshot).layer}`;
}

function parseExportName(name: string): VolumeSpec {
  try {
    return parseSpec(name);
  } catch (cause) {
    if (!isOperationError(cause)) throw cause;
    const message = "the export name must be VOLUME or VOLUME@SNAPSHOT";
    throw new OperationError("NOT_FOUND", message, { cause });
  }
}

function unknownExport({ name }: VolumeSpec): OperationError {
  return new OperationError(
    "NOT_FOUND",
    `volume ${name} does not exist, or you have no grant on it`,
  );
}
