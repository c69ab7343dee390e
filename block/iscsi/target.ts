/** The sessions of one volume on this server, and the path that they share (invariant B13). */
import { Waiters } from "../../cluster/base/waiters.ts";
import type { Channel } from "../../cluster/net/channel.ts";
import type { VolumePath, VolumePaths } from "../volume/paths.ts";
import type { VolumeRecord, VolumeRef } from "../volume/record.ts";
import type { Connection } from "./connection.ts";
import { LoginError } from "./login.ts";
import { Session, type SessionOptions } from "./session.ts";

/** The grant with which an initiator authenticated. */
export interface Credentials {
  readonly initiator: string;
  /** The stored form of a secret changes whenever it is encrypted again. */
  readonly hasSecret: (stored: string) => boolean;
  readonly access: "read" | "write";
}

/** A connection, from its authentication until it has closed and its writes have drained. */
interface Member extends Credentials {
  readonly channel: Channel;
  /** Set once the credentials have been checked against the attachment's record. */
  session?: Session;
}

export interface TargetEvents {
  onDetached(error: Error): void;
  onClosed(): void;
}

export class Target {
  /** A closing target accepts no logins. They wait for `closed`, and then open a new path. */
  isClosing = false;
  readonly closed = new Waiters();
  readonly #events: TargetEvents;
  readonly #opened: Promise<VolumePath>;
  readonly #members = new Set<Member>();
  readonly #memberLeft = new Waiters();
  #path: VolumePath | undefined;

  /** Call `join` at once. The target closes when its last member has left. */
  constructor(paths: VolumePaths, ref: VolumeRef, events: TargetEvents) {
    this.#events = events;
    this.#opened = paths.open(ref, {
      onRecord: (volume) => this.#onRecord(volume),
      onActive: () => {
        for (const { session } of this.#members) session?.onActive();
      },
      onDetached: (error) => {
        this.isClosing = true;
        events.onDetached(error);
        for (const { channel } of this.#members) channel.close(error.message);
      },
    });
  }

  get isActive(): boolean {
    return this.#path?.isActive ?? false;
  }

  /** Resolves once the initiator's earlier sessions have drained. The channel must be open. */
  async join(connection: Connection, credentials: Credentials, options: SessionOptions) {
    const { channel } = connection;
    const member: Member = { channel, ...credentials };
    this.#members.add(member);
    channel.signal.addEventListener("abort", () => void this.#leave(member));
    const path = await this.#opened;
    this.#path = path;
    // The record that authenticated the initiator can be older or newer than the attachment's.
    await path.attachment.refresh();
    channel.signal.throwIfAborted();
    if (!isGranted(member, path.attachment.volume))
      throw new LoginError("authenticationFailed", "the grant was revoked during the login");
    const unit = { path, isReadOnly: member.access === "read", reset: () => this.#reset() };
    member.session = new Session(connection, unit, options);
    await this.#reinstate(member);
    return member.session;
  }

  tick(): void {
    for (const { session } of this.#members) session?.tick();
  }

  /** Ignores the ISID: a write that was abandoned on one session could overtake those of another. */
  async #reinstate(member: Member): Promise<void> {
    const { signal } = member.channel;
    const earlier = [...this.#members].filter(
      (each) => each !== member && each.session && each.initiator === member.initiator,
    );
    for (const { channel } of earlier) channel.close("the initiator logged in again");
    while (earlier.some((each) => this.#members.has(each))) {
      await this.#memberLeft.wait(signal);
      signal.throwIfAborted();
    }
  }

  #reset(): Promise<unknown> {
    return Promise.all([...this.#members].map(({ session }) => session?.reset()));
  }

  #onRecord(volume: VolumeRecord): void {
    for (const member of this.#members) {
      if (member.session === undefined) continue;
      if (isGranted(member, volume)) member.session.onSize(volume.size);
      else member.channel.close(`the grant on volume ${volume.name} was revoked`);
    }
  }

  async #leave(member: Member): Promise<void> {
    await member.session?.drain();
    this.#members.delete(member);
    this.#memberLeft.wakeAll();
    if (this.#members.size > 0) return;
    this.isClosing = true;
    await this.#opened.then(
      (path) => path.close(),
      () => {}, // `join` has reported the failure.
    );
    this.#events.onClosed();
    this.closed.wakeAll();
  }
}

function isGranted({ initiator, hasSecret, access }: Credentials, volume: VolumeRecord): boolean {
  const grant = volume.initiators?.get(initiator);
  if (grant === undefined) return false;
  return hasSecret(grant.secret) && (grant.access === "write" || access === "read");
}
