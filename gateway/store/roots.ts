/**
 * The objects with fixed names in the index pool, from which all others are recorded (invariant G18):
 *
 *   marker (a znode) -> keystore
 *                    -> webhooks (and remotes; see sealed-records.ts)
 *                    -> buckets -> owners' lists
 *                               -> bucket records -> index shards -> stripes
 *
 * The three roots are created together, once. From then on, a missing root is data loss, and only
 * `kelp check --repair` creates it again.
 */
import type { ReportDamage, Subject } from "../../client/damage.ts";
import { isMissing, REQUIRE_OBJECT } from "../../client/required-object.ts";
import type { ObjectStep, OmapEntry } from "../../cluster/message/osd-op.ts";
import { ServiceError } from "../service-error.ts";
import {
  failureToError,
  type IndexPool,
  listOmapEntries,
  type OmapRange,
  type OsdClient,
  objectExists,
  omapEntriesOf,
  operateOrThrow,
} from "./operation.ts";

export const KEY_STORE_OBJECT = "keystore";
export const WEBHOOKS_OBJECT = "webhooks";
export const CATALOG_OBJECT = "buckets";
/** In creation order. The catalog is last, so it proves that the others were created. */
export const ROOT_OBJECTS = [KEY_STORE_OBJECT, WEBHOOKS_OBJECT, CATALOG_OBJECT] as const;
export type RootName = (typeof ROOT_OBJECTS)[number];

export const ROOT_TITLES: Readonly<Record<RootName, string>> = {
  keystore: "the key store",
  webhooks: "the list of webhooks and remotes",
  buckets: "the bucket catalog",
};

/** Records outside the index pool that its roots have been created. */
export interface RootMarker {
  isSet(): Promise<boolean>;
  set(): Promise<void>;
}

export interface RootedPool extends IndexPool {
  readonly marker: RootMarker;
  /** Raises the health check. Commands omit it, because they show the error to the operator. */
  readonly reportDamage?: ReportDamage;
  /** Set by a repair, which uses objects before their restore is complete. */
  readonly isRestoring?: boolean;
}

export function rootSubject(name: RootName): Subject {
  return { kind: name === KEY_STORE_OBJECT ? "key-store" : "catalog", name };
}

/** Reports lost data, and returns the error for the request that needed it. */
export function reportLoss(
  { reportDamage }: Pick<RootedPool, "reportDamage">,
  subject: Subject,
  problem: string,
): ServiceError {
  reportDamage?.(subject, problem);
  const message = `Stored data is damaged: ${problem}. An operator must run kelp check.`;
  return new ServiceError("DATA_DAMAGED", message);
}

/** Disaster recovery can lose the marker, so the catalog counts as a second one. */
export async function hasRoots({ client, pool, marker }: RootedPool): Promise<boolean> {
  return (await marker.isSet()) || (await objectExists(client, { pool, object: CATALOG_OBJECT }));
}

/** Creates the roots, only once per pool. Keeps those that an earlier build created. */
export async function initializeRoots(index: RootedPool): Promise<void> {
  const { client, pool, marker } = index;
  if (!(await hasRoots(index))) {
    for (const object of ROOT_OBJECTS) {
      await operateOrThrow(client, { pool, object }, [{ type: "create", isExclusive: false }]);
    }
  }
  await marker.set();
}

/** Returns undefined if the object is missing or only partly restored. */
export async function operateIfComplete(
  { client, pool, isRestoring }: RootedPool,
  object: string,
  steps: readonly ObjectStep[],
) {
  // A repair keeps the number of guards, because `isMissing` identifies them by position.
  const guards = REQUIRE_OBJECT.map(
    (guard): ObjectStep => (isRestoring ? { type: "assertExists" } : guard),
  );
  const result = await client.operate({ pool, object }, [...guards, ...steps]);
  if (isMissing(result)) return undefined;
  return result.type === "done"
    ? { ...result, results: result.results.slice(guards.length) }
    : result;
}

/** Access to the omap of a root. Every method throws DATA_DAMAGED if the object is missing. */
export class RootObject {
  readonly #index: RootedPool;
  readonly #address: { readonly pool: IndexPool["pool"]; readonly object: RootName };
  readonly #client: OsdClient = { operate: (_, steps) => this.#operate(steps) };

  constructor(index: RootedPool, object: RootName) {
    this.#index = index;
    this.#address = { pool: index.pool, object };
  }

  async getOmapValues(...keys: Uint8Array[]): Promise<readonly OmapEntry[]> {
    const step = { type: "getOmapValues", keys } as const;
    return omapEntriesOf((await operateOrThrow(this.#client, this.#address, [step])).results[0]);
  }

  listOmapEntries(range?: OmapRange): AsyncGenerator<OmapEntry> {
    return listOmapEntries(this.#client, this.#address, range);
  }

  /** Returns false if a comparison among the steps fails. */
  async write(...steps: ObjectStep[]): Promise<boolean> {
    const result = await this.#operate(steps);
    if (result.type === "done") return true;
    if (result.failure.code === "MISMATCH") return false;
    throw failureToError(result.failure, this.#address);
  }

  async #operate(steps: readonly ObjectStep[]) {
    const first = await operateIfComplete(this.#index, this.#address.object, steps);
    if (first !== undefined) return first;
    await initializeRoots(this.#index);
    const second = await operateIfComplete(this.#index, this.#address.object, steps);
    if (second !== undefined) return second;
    const { object } = this.#address;
    throw reportLoss(this.#index, rootSubject(object), `${ROOT_TITLES[object]} is missing`);
  }
}
