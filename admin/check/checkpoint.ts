/**
 * Lets an interrupted `kelp check` skip the data that it has found intact (invariant L17).
 *
 * The checkpoint records how far each "subject" (a bucket, volume or file system) was checked
 * without a finding. It is one znode, which only the cluster key and admin credentials can read and
 * write.
 */

import type { CheckClient } from "../../client/check-client.ts";
import { type CheckContext, isUnavailable } from "../../client/damage.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import { MAX_DAMAGE_ENTRIES, updateDamageList } from "../../cluster/coordination/damage-list.ts";
import { CHECK_PATH, SERVICE_ROLES } from "../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { pgEntries } from "../../cluster/map/pg-table.ts";
import { APPLICATION_BY_ROLE } from "../../cluster/map/pool-info.ts";
import { xxh64 } from "../../cluster/wire/checksum.ts";
import {
  bytes,
  encode,
  f64,
  list,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u64,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";

const SAVE_INTERVAL_MS = 30_000;
const MAX_AGE_MS = 14 * 24 * 3_600_000;
const MAX_CHECKPOINT_BYTES = 256 << 10;

/**
 * A subject is intact before `position`, or entirely if there is none. `key` has its name and ID,
 * so that a new subject with the same name inherits nothing.
 */
const progress = record({ key: str, position: optional(bytes), elapsedMs: f64 });
const checkerCheckpoint = versioned(
  1,
  record({ startedMs: f64, digest: u64, subjects: list(progress, { max: MAX_CHECKPOINT_BYTES }) }),
);

export class Checkpoint {
  /** Whether an unavailable PG makes the check incomplete, although no finding may name it. */
  hasUnavailablePg = false;
  readonly #zookeeper: ZooKeeperClient;
  readonly #map: OsdMap;
  readonly #subjects = new Map<string, TypeOf<typeof progress>>();
  #startedMs: number;
  #savedAtMs: number;

  constructor(zookeeper: ZooKeeperClient, map: OsdMap) {
    this.#zookeeper = zookeeper;
    this.#map = map;
    this.#startedMs = zookeeper.clock.wallMs();
    this.#savedAtMs = zookeeper.clock.nowMs();
  }

  /**
   * Loads the saved progress, and returns the start time of the interrupted check. Returns
   * undefined, and loads nothing, if there is no checkpoint or it can no longer be trusted.
   */
  async load(client: CheckClient): Promise<number | undefined> {
    const node = await this.#request(async () => {
      await this.#zookeeper.sync(CHECK_PATH);
      return await this.#zookeeper.getData(CHECK_PATH);
    });
    const saved = node && tryDecode(checkerCheckpoint, node.data);
    if (saved === undefined) return undefined;
    if (saved.digest !== digestLosses(this.#map)) return undefined;
    if (Math.abs(this.#startedMs - saved.startedMs) > MAX_AGE_MS) return undefined;
    if (await this.#scanPgsForDefects(client)) return undefined;
    for (const subject of saved.subjects) this.#subjects.set(subject.key, subject);
    this.#startedMs = saved.startedMs;
    return saved.startedMs;
  }

  /**
   * Returns `CheckContext.resume` for a subject, which records its progress and saves it from time
   * to time. The position advances only while `isIntact` is true, so a resumed check repeats every
   * finding.
   */
  track(name: string, isIntact: () => boolean): CheckContext["resume"] {
    const { clock } = this.#zookeeper;
    return async (id, check) => {
      const key = `${name} ${id}`;
      if (this.#subjects.has(key) && (await this.#isReported(name))) this.#subjects.delete(key);
      const saved = this.#subjects.get(key);
      const isFinished = saved !== undefined && saved.position === undefined;
      if (isFinished) return;
      const startMs = clock.nowMs() - (saved?.elapsedMs ?? 0);
      const advance = async (position?: Uint8Array): Promise<void> => {
        if (!isIntact()) return;
        this.#subjects.set(key, { key, position, elapsedMs: clock.nowMs() - startMs });
        if (clock.nowMs() - this.#savedAtMs >= SAVE_INTERVAL_MS) await this.#save();
      };
      await check(saved?.position, advance);
      // Without a position, this marks the subject as finished.
      await advance();
    };
  }

  /** Forgets all progress so far. Later progress is saved again. */
  async discard(): Promise<void> {
    this.#subjects.clear();
    await this.#request(() => this.#zookeeper.delete(CHECK_PATH));
  }

  /** If not all subjects fit, keeps those that took longest to check. */
  async #save(): Promise<void> {
    let size = 0;
    const slowestFirst = [...this.#subjects.values()].sort((a, b) => b.elapsedMs - a.elapsedMs);
    for (const subject of slowestFirst) {
      size += encode(progress, subject).byteLength;
      if (size > MAX_CHECKPOINT_BYTES) this.#subjects.delete(subject.key);
    }
    const digest = digestLosses(this.#map);
    const subjects = [...this.#subjects.values()];
    const data = encode(checkerCheckpoint, { startedMs: this.#startedMs, digest, subjects });
    await this.#request(async () => {
      await ensurePath(this.#zookeeper, CHECK_PATH);
      await this.#zookeeper.setData(CHECK_PATH, data);
    });
    this.#savedAtMs = this.#zookeeper.clock.nowMs();
  }

  /**
   * Whether a subject may be in a damage list, and so must be checked in full. Reports have no
   * timestamp, so any may postdate the checkpoint. A full list may omit the subject.
   */
  async #isReported(name: string): Promise<boolean> {
    for (const role of SERVICE_ROLES) {
      // An update that changes nothing reads the list.
      const entries = await updateDamageList(this.#zookeeper, role, (same) => same);
      if (entries.length >= MAX_DAMAGE_ENTRIES) return true;
      if (entries.some(({ subject }) => subject === name)) return true;
    }
    return false;
  }

  /**
   * Returns whether a PG of the services has an object that scrub or recovery could not repair,
   * which may belong to any subject. Sets `hasUnavailablePg` if a PG does not respond.
   */
  async #scanPgsForDefects(client: CheckClient): Promise<boolean> {
    for (const [pool, { pgNum }] of this.#map.pools) {
      const application = this.#map.poolSettings.get(pool)?.application ?? "";
      if (!Object.values(APPLICATION_BY_ROLE).includes(application)) continue;
      try {
        for (let seed = 0; seed < pgNum; seed++) {
          const defects = await client.requireActive({ pool, seed });
          if (defects.size > 0) return true;
        }
      } catch (error) {
        if (!isUnavailable(error)) throw error;
        this.hasUnavailablePg = true;
      }
    }
    return false;
  }

  /**
   * Returns undefined if the znode is missing or access is denied. A check with a server's
   * credential thus runs without a checkpoint.
   */
  #request<T>(send: () => Promise<T>): Promise<T | undefined> {
    return ignoreError("NOAUTH", ignoreError("NONODE", withRetries(this.#zookeeper, send)));
  }
}

/** Returns a digest that changes when a PG is declared lost, or a pool is created or deleted. */
function digestLosses({ pools, lostPgs, checkedLostPgs }: OsdMap): bigint {
  const epochs = [...pgEntries(lostPgs), ...pgEntries(checkedLostPgs)].map(
    ([, { epoch }]) => epoch,
  );
  return xxh64(utf8(`${[...pools.keys()].sort()} ${epochs.sort()}`));
}
