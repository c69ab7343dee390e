/**
 * Active/passive multipath (invariant B16).
 *
 * A path is one server's attachment to a volume. The record names the active path, and only that
 * path may use the lock. A standby becomes active when the active path closes or its server fails,
 * never because of a request. The same transaction ends the predecessor's attachment, so its queued
 * writes can never acquire the lock again.
 */
import { Poller } from "../../cluster/base/poller.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import type { Attachment, AttachOptions } from "./attachment.ts";
import { HEARTBEAT_MS, Heartbeats } from "./heartbeats.ts";
import type { PathEnvironment } from "./lock-clients.ts";
import { findActivePath, type VolumeRef } from "./record.ts";

export interface PathEvents extends Pick<AttachOptions, "onRecord" | "onDetached"> {
  /** Called when a standby becomes active after `open` has resolved. */
  readonly onActive?: () => void;
}

export interface VolumePath {
  /** Its requests fail fast, and fail with BUSY until the path is active. */
  readonly attachment: Attachment;
  /** An active path never becomes a standby again. It is detached instead. */
  readonly isActive: boolean;
  close(): Promise<void>;
}

interface PathState {
  readonly attachment: Attachment;
  /** Released once the path is active or detached, or the active server is known to be alive. */
  readonly decided: Latch;
  isActivating: boolean;
  onActive?: PathEvents["onActive"];
}

type Attach = (ref: VolumeRef, options: AttachOptions) => Promise<Attachment>;

export class VolumePaths {
  readonly #environment: PathEnvironment;
  readonly #attach: Attach;
  readonly #portal: string;
  readonly #server: string;
  readonly #paths = new Set<PathState>();
  /** Runs only while the server has paths, so that an idle cluster writes nothing. */
  #detector: { readonly heartbeats: Heartbeats; readonly poller: Poller } | undefined;

  constructor(environment: PathEnvironment, attach: Attach, portal: string) {
    this.#environment = environment;
    this.#attach = attach;
    this.#portal = portal;
    this.#server = environment.newId();
  }

  /**
   * Resolves once the path is active, or the active server is known to be alive. An initiator with a
   * single path would fail its requests if a restarted server appeared as a standby at first.
   */
  async open(ref: VolumeRef, events: PathEvents = {}): Promise<VolumePath> {
    const decided = new Latch();
    const attachment = await this.#attach(ref, {
      failFast: true,
      isStandby: true,
      onRecord: (volume) => {
        events.onRecord?.(volume);
        this.#evaluate(state);
      },
      onDetached: (error) => {
        this.#remove(state);
        decided.release();
        events.onDetached?.(error);
      },
    });
    const state: PathState = { attachment, decided, isActivating: false };
    const close = async (): Promise<void> => {
      this.#remove(state);
      await attachment.close();
      if (!attachment.isStandby) this.#environment.wakeups.send(ref.name);
    };
    this.#paths.add(state);
    this.#detector ??= this.#startDetector();
    this.#evaluate(state);
    await decided.released;
    if (attachment.signal.aborted) await close();
    attachment.signal.throwIfAborted();
    state.onActive = events.onActive;
    return {
      attachment,
      close,
      get isActive() {
        return !attachment.isStandby;
      },
    };
  }

  #remove(state: PathState): void {
    this.#paths.delete(state);
    if (this.#paths.size > 0) return;
    this.#detector?.poller.stop();
    this.#detector = undefined;
  }

  #startDetector() {
    const { clock, log } = this.#environment;
    const heartbeats = new Heartbeats(this.#environment, this.#server);
    const onFailure = (error: unknown) => log.warn("cannot send a heartbeat", { error });
    const poll = async (): Promise<void> => {
      const servers = [...this.#paths].flatMap(
        ({ attachment }) => findActivePath(attachment.volume)?.server ?? [],
      );
      await heartbeats.beat(servers).catch(onFailure);
      for (const state of this.#paths) this.#evaluate(state);
    };
    const poller = new Poller(clock, { intervalMs: HEARTBEAT_MS, poll, onFailure });
    poller.wake();
    return { heartbeats, poller };
  }

  /** Activates a standby if the volume has no live active path. */
  #evaluate(state: PathState): void {
    const { attachment, decided } = state;
    if (!attachment.isStandby || state.isActivating || !this.#paths.has(state)) return;
    const active = findActivePath(attachment.volume);
    // A server opens a volume again only after its previous path has ended.
    if (active !== undefined && active.server !== this.#server) {
      const liveness = this.#detector?.heartbeats.stateOf(active.server);
      if (liveness === "alive") decided.release();
      if (liveness !== "silent" && liveness !== "cut off") return;
      this.#environment.log.warn(
        `taking over volume ${attachment.spec.name}: the server at ${active.portal} is ${liveness}`,
      );
    }
    state.isActivating = true;
    const onActive = (): void => {
      decided.release();
      state.onActive?.();
    };
    const path = { server: this.#server, portal: this.#portal };
    void attachment.activate(path, active, onActive).then(() => {
      state.isActivating = false;
    });
  }
}
