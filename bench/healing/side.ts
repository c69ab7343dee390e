/** What the healing benchmark needs from a storage system. Times are wall-clock milliseconds. */
import type { ErasureProfile } from "../../cluster/erasure/profile.ts";

export const TIMEOUT_MS = 900_000;

export interface Topology {
  /** Each OSD is its own failure domain. */
  readonly osds: number;
  readonly pgNum: number;
  /** Without a profile, the pool has three replicas. */
  readonly erasure?: ErasureProfile;
}

/** Incompressible objects, named by a prefix and a number from 1. */
export interface Objects {
  readonly prefix: string;
  readonly count: number;
  readonly size: number;
}

/** The time from a change of the map until all PGs are clean. */
export interface Episode {
  readonly startMs: number;
  readonly endMs: number;
  /** The size of the replicas or fragments that the change assigned to another OSD. */
  readonly movedBytes: number;
}

export type RequestSample = readonly [endMs: number, latencyMs: number];

export interface Side {
  readonly pids: readonly number[];
  store(objects: Objects, inFlight: number): Promise<void>;
  /**
   * Starts clients that each create an object, read one of `objects`, delete the new object and read
   * again, without pause. The result stops them, and rejects if any request failed.
   */
  startClients(objects: Objects, count: number): Promise<() => Promise<RequestSample[]>>;
  /** Kills the OSD and lets its PGs peer. The episode starts when the OSD is marked out. */
  rebuildOsd(id: number): Promise<Episode>;
  /** Adds an OSD in a new failure domain. The episode starts when the OSD is up. */
  fillNewOsd(): Promise<Episode>;
  close(): Promise<void>;
}
