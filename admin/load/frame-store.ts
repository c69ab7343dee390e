/**
 * Stores load frames (see frames.ts) in the omap of one object. The key of a frame is its track's
 * name and its position in that track's ring. Only the load reports depend on the object (invariant
 * A16).
 */
import type { ObjectOperator } from "../../client/whole-object.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import {
  BLOCK_POOL_NAME,
  FS_POOL_NAME,
  GATEWAY_POOL_NAMES,
  SNAPSHOT_OBJECT_PREFIX,
} from "../../cluster/map/pool-info.ts";
import { type Frame, loadFrame } from "../../cluster/message/load.ts";
import { type ObjectStep, OPERATION_FAILURES } from "../../cluster/message/osd-op.ts";
import { encode, tryDecode } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { addFrame, type Track } from "./frames.ts";

/**
 * The frames name users and clients, so the object has a reserved prefix, which denies access to
 * the servers that share the pool.
 */
export const LOAD_OBJECT = `${SNAPSHOT_OBJECT_PREFIX}load`;
/** This many frames of the largest size fit in one operation. */
export const FRAMES_PER_OPERATION = 24;
const TIMEOUT_MS = 5_000;
const POOL_NAMES: readonly string[] = [GATEWAY_POOL_NAMES.index, BLOCK_POOL_NAME, FS_POOL_NAME];

export const storedFrame = versioned(1, loadFrame);

/** Chooses the oldest metadata pool, so that adding a service does not move the object. */
export function findLoadPool({ poolSettings, erasureProfiles }: OsdMap): PoolId | undefined {
  const ids = [...poolSettings].flatMap(([id, { name }]) =>
    POOL_NAMES.includes(name) && !erasureProfiles.has(id) ? [id] : [],
  );
  return ids.sort((left, right) => left - right)[0];
}

/** One step of a track. `startMs` must be a multiple of the track's `stepMs`. */
export interface Slot {
  readonly track: Track;
  readonly startMs: number;
}

export class FrameStore {
  readonly #client: ObjectOperator;
  readonly #pool: PoolId;

  constructor(client: ObjectOperator, pool: PoolId) {
    this.#client = client;
    this.#pool = pool;
  }

  /** Omits the frames that are missing or damaged, or belong to another turn of the ring. */
  async read(slots: readonly Slot[]): Promise<Frame[]> {
    const frames: Frame[] = [];
    for (let at = 0; at < slots.length; at += FRAMES_PER_OPERATION) {
      const batch = await this.#readBatch(slots.slice(at, at + FRAMES_PER_OPERATION));
      frames.push(...batch.frames);
    }
    return frames;
  }

  /**
   * Adds each frame to the stored frame of its slot, so that a new controller continues the steps
   * of its predecessor. Pass at most FRAMES_PER_OPERATION frames, each for a different slot. Throws
   * if the object is written concurrently.
   */
  async add(added: readonly { readonly track: Track; readonly frame: Frame }[]): Promise<void> {
    const slots = added.map(({ track, frame }) => ({ track, startMs: frame.startMs }));
    const { frames, guard } = await this.#readBatch(slots);
    const entries = added.map(({ track, frame }) => {
      const slot = { track, startMs: frame.startMs };
      const stored = frames.find((old) => isInSlot(old, slot));
      const value = encode(storedFrame, stored ? addFrame(stored, frame) : frame);
      return { key: keyOf(slot), value };
    });
    await this.#operate([guard, { type: "setOmapValues", entries }]);
  }

  /** The `guard` step makes a later write fail if the object has changed since this read. */
  async #readBatch(slots: readonly Slot[]): Promise<{ frames: Frame[]; guard: ObjectStep }> {
    const keys = slots.map(keyOf);
    const [stat, values] = await this.#operate([{ type: "stat" }, { type: "getOmapValues", keys }]);
    if (stat?.type !== "stat" || values?.type !== "entries")
      return { frames: [], guard: { type: "assertAbsent" } };
    const frames = values.entries
      .flatMap(({ value }) => tryDecode(storedFrame, value) ?? [])
      .filter((frame) => slots.some((slot) => isInSlot(frame, slot)));
    return { frames, guard: { type: "assertVersion", version: stat.version } };
  }

  /** Returns no results if the object does not exist. */
  async #operate(steps: readonly ObjectStep[]) {
    const address = { pool: this.#pool, object: LOAD_OBJECT };
    const result = await this.#client.operate(address, steps, { timeoutMs: TIMEOUT_MS });
    if (result.type === "done") return result.results;
    if (result.failure.code === "NOT_FOUND") return [];
    throw new ClusterError("REMOTE_FAILED", OPERATION_FAILURES[result.failure.code]);
  }
}

function keyOf({ track: { name, stepMs, length }, startMs }: Slot): Uint8Array {
  return utf8(`${name}/${(startMs / stepMs) % length}`);
}

function isInSlot(frame: Frame, { track, startMs }: Slot): boolean {
  return frame.track === track.name && frame.startMs === startMs;
}
