/** What volumes need from the cluster. block/connect supplies it, and so does the simulator. */

import type { ObjectAddress } from "../../client/cluster-client.ts";
import type { FencingEnvironment } from "../../client/fencing.ts";
import { type ForkAddress, formatFork } from "../../client/forks.ts";
import { createChecks, type Service } from "../../client/service.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { BLOCK_APPLICATION, BLOCK_POOL_NAME } from "../../cluster/map/pool-info.ts";

export type { LockClient, ObjectClient } from "../../client/fencing.ts";

export const BLOCK_SERVICE: Service = {
  noun: "volume",
  application: BLOCK_APPLICATION,
  poolName: BLOCK_POOL_NAME,
};

export const { checkResult, omapEntriesOf } = createChecks();

/** Tells other processes to reread a volume's record. They also poll, so a wakeup may be lost. */
export interface Wakeups {
  send(volume: string): void;
  /** Returns a function that removes the listener. */
  listen(volume: string, listener: () => void): () => void;
}

export interface BlockEnvironment extends FencingEnvironment {
  readonly wakeups: Wakeups;
  /** Whether the map of `client` has the object in a lost PG that has not been checked. */
  mayHaveReverted(address: ObjectAddress): boolean;
  /** Whether the named OSD, the controller and an OSD of each host accept new connections. */
  canReach(osd: string): Promise<boolean>;
}

/** Raises a health check if the error means that one of the volume's objects is lost. */
export function reportIfMissing(
  { reportDamage }: BlockEnvironment,
  name: string,
  error: unknown,
): void {
  if (error instanceof MissingObjectError) reportDamage?.({ kind: "volume", name }, error.problem);
}

/** A data object or a page of the object map is lost (invariant B8). */
export class MissingObjectError extends OperationError {
  readonly problem: string;

  constructor(address: ForkAddress) {
    const problem = `object ${formatFork(address)} is missing from pool ${address.pool}`;
    super("IO", `${problem}; run kelp check`);
    this.problem = problem;
  }
}

/** The error for work that is unsafe if the catalog or a page is outdated (invariant L15). */
export function revertedError({ pool, object }: ObjectAddress): OperationError {
  const problem = `object ${object} in pool ${pool} may be outdated, because its PG was declared lost`;
  return new OperationError("IO", `${problem}; run kelp check`);
}
