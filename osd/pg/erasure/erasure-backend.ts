/**
 * Stores each object as k + m fragments, one per member (compare Ceph's ECBackend).
 *
 * Objects are created whole and never modified (invariant E1). A partial write therefore destroys
 * nothing, and there is no read-modify-write and no rollback of overwritten data.
 */

import { ALLOW_WHEN_FULL } from "../../../client/class/space.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { Epoch, OsdId } from "../../../cluster/base/ids.ts";
import { SerialQueue } from "../../../cluster/base/waiters.ts";
import { encodeObject, HEADER_ONLY, rebuildFragments } from "../../../cluster/erasure/fragment.ts";
import { computeFragments } from "../../../cluster/erasure/reed-solomon.ts";
import type { ObjectVersion } from "../../../cluster/message/object-version.ts";
import { type Failure, MAX_ATTRIBUTES, type ObjectStep } from "../../../cluster/message/osd-op.ts";
import { decode, encode, u64 } from "../../../cluster/wire/codec.ts";
import type { DraftedChange } from "../../op/object-draft.ts";
import type { Plan } from "../../op/plan.ts";
import type { ListedObject, OpenObject } from "../../store/object-store.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import type {
  BackendPlan,
  ClientRequest,
  InterruptedCreate,
  ObjectCopies,
  PgBackend,
  RecoveryOutcome,
  RestoreOptions,
} from "../backend/pg-backend.ts";
import type { PgPeer } from "../backend/pg-peer.ts";
import {
  fragmentChange,
  HEADER_XATTR,
  parseFragmentHead,
  readFragment,
  type StoredFragment,
} from "../backend/stored-fragment.ts";
import type { ScrubbedObject } from "../message/peer-messages.ts";
import type { PushResult } from "../recovery/push-receiver.ts";
import type { Recovery } from "../recovery/recovery.ts";
import { isVoteFor } from "../recovery/version-vote.ts";
import type { MissingObject } from "../state/missing-set.ts";
import { type EncodedObject, type ErasureContext, FragmentSearch } from "./fragment-search.ts";

type StepType = ObjectStep["type"];

const GUARD_STEPS: readonly StepType[] = ["assertExists", "assertAbsent", "assertVersion"];
const READ_STEPS: readonly StepType[] = [...GUARD_STEPS, "read", "stat", "getAttributes"];
const CREATE_STEPS: readonly StepType[] = [...GUARD_STEPS, "create", "writeFull", "setAttributes"];
const REMOVE_STEPS: readonly StepType[] = [...GUARD_STEPS, "remove"];

interface FailedSearch {
  readonly epoch: Epoch;
  readonly sources: string;
  readonly fragmentBytes: number | undefined;
  readonly interruptedCreate: InterruptedCreate | undefined;
}

export class ErasureBackend implements PgBackend {
  readonly allowsOverwrites = false;
  readonly #context: ErasureContext;
  readonly #recovery: Recovery;
  /** The last search for each unfound object, by its entry in the primary's missing set. */
  readonly #failedSearches = new WeakMap<MissingObject, FailedSearch>();
  /** Even a short read holds the whole object in memory, so a PG runs one at a time. */
  readonly #reads = new SerialQueue();

  constructor(context: ErasureContext, recovery: Recovery) {
    this.#context = context;
    this.#recovery = recovery;
  }

  checkSteps(steps: readonly ObjectStep[]): Failure | undefined {
    const types = steps.map(({ type }) => type);
    let allowed = types.includes("remove") ? REMOVE_STEPS : READ_STEPS;
    if (types.includes("writeFull")) allowed = CREATE_STEPS;
    const step = steps.findIndex((each) => !allowed.includes(each.type) && !isFullFlag(each));
    if (step < 0) return undefined;
    const detail = `an erasure-coded pool can only create, read and delete whole objects; ${types[step]} needs a replicated pool`;
    return { code: "INVALID", step, detail };
  }

  async plan(object: OpenObject, request: ClientRequest): Promise<BackendPlan> {
    const { host, fragmentPositionOf } = this.#context;
    const { steps } = request.operation;
    if (!host.planner.isMutation(steps)) return await this.#planRead(object, request);
    const plan = await host.planner.plan(object, steps, request.payload, request.client);
    if (plan.type !== "change" || !plan.change.exists) return plan;
    const failure = checkCreate(object, plan);
    if (failure !== undefined) return { type: "failed", failure };
    const { fragments, attributes } = this.#encode(object.key.name, plan);
    const changeFor = (osd: OsdId) => {
      const fragment = assertDefined(fragments[fragmentPositionOf(osd)], "a member's fragment");
      return { change: fragmentChange(fragment, attributes), payload: fragment.data };
    };
    const { change, payload } = changeFor(host.self);
    return { ...plan, change, payload: [payload], changedOmapKeys: undefined, changeFor };
  }

  /** All members must have an object before it is read, or it could still be rolled back (E4). */
  isReadable(object: string): boolean {
    return !this.#recovery.isDegraded(object);
  }

  async withObjectSizes(listed: readonly ListedObject[]): Promise<readonly ListedObject[]> {
    const sized: ListedObject[] = [];
    const { store } = this.#context.host;
    const heads = await store.scanner.readHeads(listed);
    for (const [at, object] of listed.entries()) {
      const head = heads[at];
      const stored = head
        ? parseFragmentHead(head)
        : await readFragment(store, object.key, HEADER_ONLY);
      sized.push({ ...object, size: typeof stored === "object" ? stored.header.size : 0 });
    }
    return sized;
  }

  async restore(
    object: ObjectRef,
    { isBackground, listTargets, retry }: RestoreOptions,
  ): Promise<RecoveryOutcome | undefined> {
    const { host, local } = this.#context;
    const { object: name } = object;
    const need = (local.missing.get(name) ?? listTargets()[0]?.missing.get(name))?.need;
    if (need === undefined) return "recovered";
    if (isBackground && this.createUnfoundFilter()(name)) return "unfound";
    const { epoch } = host.map;
    const sources = this.#describeSources();
    const search = new FragmentSearch(this.#context, object, need);
    const encoded =
      (await this.#decode(search, object, need)) ?? (await this.#encodeRetry(retry, need));
    if (encoded === undefined) {
      const interruptedCreate = search.findInterruptedCreate();
      const { fragmentBytes } = search;
      const missing = local.missing.get(name);
      if (missing === undefined) return undefined;
      this.#failedSearches.set(missing, { epoch, sources, fragmentBytes, interruptedCreate });
      if (interruptedCreate === "abandoned") this.#context.rollBack(object);
      return "unfound";
    }
    const own = local.missing.get(name);
    if (own !== undefined) this.#failedSearches.delete(own);
    const targets = [...(own ? [host.self] : []), ...listTargets().map(({ osd }) => osd)];
    const stored = await Promise.all(
      targets.map((osd) => this.#store(osd, object, this.#fragmentFor(osd, name, encoded, need))),
    );
    if (stored.includes("full")) return "full";
    return stored.every((result) => result === "complete") ? "recovered" : undefined;
  }

  async backfill({ osd }: PgPeer, object: ObjectRef, version: ObjectVersion): Promise<boolean> {
    const search = new FragmentSearch(this.#context, object, version);
    let fragment = await search.copy(this.#context.fragmentPositionOf(osd));
    if (fragment === undefined) {
      const encoded = await this.#decode(search, object, version);
      if (encoded === undefined || search.damaged.size > 0) return false;
      fragment = this.#fragmentFor(osd, object.object, encoded, version);
    }
    return (await this.#store(osd, object, fragment)) === "complete";
  }

  /** Objects are never overwritten, so there is no older version. */
  restoreOlderVersion(): Promise<RecoveryOutcome> {
    return Promise.resolve("unfound");
  }

  /**
   * A search transfers up to k - 1 fragments, and only another source can add one. The rollback of
   * an interrupted create also depends on the OSDs that are down.
   */
  createUnfoundFilter(): (object: string) => boolean {
    const { epoch } = this.#context.host.map;
    const sources = this.#describeSources();
    return (object) => {
      const last = this.#findFailedSearch(object);
      return last?.sources === sources && (!last.interruptedCreate || last.epoch === epoch);
    };
  }

  findInterruptedCreate(object: string): InterruptedCreate | undefined {
    return this.#findFailedSearch(object)?.interruptedCreate;
  }

  findUnfoundBytes(object: string): number | undefined {
    return this.#findFailedSearch(object)?.fragmentBytes;
  }

  /**
   * A deep scrub's data digest is the fragment's signature. Signatures are linear, so those of
   * correct parity fragments are the parity of the data fragments' signatures (invariant E5).
   */
  toComparable(copies: ObjectCopies): ObjectCopies {
    const { profile, fragmentPositionOf } = this.#context;
    const signatures = new Map<number, Uint8Array>();
    const objects = new Set<bigint>();
    for (const [osd, copy] of copies) {
      if (copy?.dataDigest === undefined || fragmentPositionOf(osd) >= profile.k) continue;
      signatures.set(fragmentPositionOf(osd), encode(u64, copy.dataDigest));
      objects.add(copy.metadataDigest);
    }
    const isWrongParity = (osd: OsdId, { dataDigest }: ScrubbedObject): boolean => {
      if (signatures.size < profile.k || objects.size > 1 || fragmentPositionOf(osd) < profile.k)
        return false;
      const [expected] = computeFragments(profile, signatures, [fragmentPositionOf(osd)]);
      return decode(u64, expected as Uint8Array) !== dataDigest;
    };
    return new Map(
      Array.from(copies, ([osd, copy]) => [
        osd,
        copy && {
          ...copy,
          dataDigest: undefined,
          isCorrupt: copy.isCorrupt || isWrongParity(osd, copy),
        },
      ]),
    );
  }

  /** Changes whenever an OSD that may have fragments starts or stops. */
  #describeSources(): string {
    const { host, mightHaveUnfound } = this.#context;
    return mightHaveUnfound()
      .map((osd) => `${osd}@${host.map.osds.get(osd)?.upFrom}`)
      .join();
  }

  #findFailedSearch(object: string): FailedSearch | undefined {
    const missing = this.#context.local.missing.get(object);
    return missing && this.#failedSearches.get(missing);
  }

  /** Plans against the whole object. Gateways avoid this by reading the fragments themselves. */
  async #planRead(
    object: OpenObject,
    { operation: { steps }, payload, client }: ClientRequest,
  ): Promise<Plan> {
    const { host, replication } = this.#context;
    const { key, head } = object;
    if (head === undefined) return await host.planner.plan(object, steps, payload, client);
    const stored = parseFragmentHead(head);
    if (stored === undefined) return { type: "corrupt" };
    const { version, attributes, header } = stored;
    let data: Uint8Array | undefined;
    if (steps.some(({ type }) => type === "read")) {
      await replication.untilObjectCommitted(key.name);
      const ref = { object: key.name, hash: key.hash };
      const isRecorded = !this.#recovery.isAtUnfoundLimit;
      const encoded = await this.#reads.run(() => {
        const search = new FragmentSearch(this.#context, ref, version);
        return isRecorded ? this.#decode(search, ref, version) : search.decode();
      });
      if (encoded === undefined && !isRecorded) {
        const detail = `object ${key.name} has too few fragments`;
        return { type: "failed", failure: { code: "UNFOUND", step: 0, detail } };
      }
      if (encoded === undefined) return { type: "corrupt" };
      data = Buffer.concat(
        encoded.fragments.map((fragment) => fragment.data),
        header.size,
      );
    }
    const whole = {
      key,
      head: { version, attributes, size: header.size, omapBytes: 0 },
      close: () => {},
    };
    return await host.planner.plan(whole, steps, payload, client, { decoded: data });
  }

  /**
   * Marks damaged fragments as missing. If decoding fails, the object also enters the primary's
   * missing set, although the primary keeps its fragment.
   */
  async #decode(
    search: FragmentSearch,
    { object, hash }: ObjectRef,
    version: ObjectVersion,
  ): Promise<EncodedObject | undefined> {
    const { host, local } = this.#context;
    const encoded = await search.decode();
    const missingOn = [...search.damaged];
    for (const osd of missingOn) this.#recovery.reportDamage(osd, { object, hash }, true);
    if (encoded === undefined && !local.missing.has(object)) missingOn.push(host.self);
    await this.#recovery.markMissingOn(missingOn, { object, hash }, version);
    return encoded;
  }

  #encode(name: string, { change, payload }: DraftedChange): EncodedObject {
    const attributes = new Map(
      change.attributes.flatMap(({ name, value }) => (value ? [[name, value]] : [])),
    );
    return {
      fragments: encodeObject(this.#context.profile, name, concatBytes(...payload)),
      attributes,
    };
  }

  /** Returns undefined unless `retry` repeats the request that created this version. */
  async #encodeRetry(
    retry: ClientRequest | undefined,
    version: ObjectVersion,
  ): Promise<EncodedObject | undefined> {
    if (retry === undefined) return undefined;
    const { host, local, interval } = this.#context;
    const { client, hash, payload } = retry;
    const { object: name, sequence, steps } = retry.operation;
    if (!isVoteFor(local.findResult({ client, sequence })?.version, version)) return undefined;
    const absent = { key: { pool: local.pg.pool, hash, name }, head: undefined, close: () => {} };
    const plan = await host.planner.plan(absent, steps, payload, client);
    interval.throwIfEnded();
    return plan.type === "change" && !checkCreate(absent, plan)
      ? this.#encode(name, plan)
      : undefined;
  }

  #fragmentFor(
    osd: OsdId,
    name: string,
    { fragments, attributes }: EncodedObject,
    version: ObjectVersion,
  ): StoredFragment {
    const { profile, fragmentPositionOf } = this.#context;
    const fragment = rebuildFragments(profile, name, fragments, [fragmentPositionOf(osd)])?.[0];
    return { ...assertDefined(fragment, "a fragment of a verified object"), attributes, version };
  }

  /** Stores a fragment on a member, which may be the primary. Returns undefined if it is down. */
  async #store(
    osd: OsdId,
    { object, hash }: ObjectRef,
    fragment: StoredFragment,
  ): Promise<PushResult | undefined> {
    const { version, attributes, data } = fragment;
    const change = { ...fragmentChange(fragment, attributes), version };
    const chunk = { object, hash, change, next: undefined, isPartial: false };
    return await this.#recovery.deliver(osd, { chunk, parts: [data] });
  }
}

function isFullFlag(step: ObjectStep): boolean {
  const { class: name, method } = ALLOW_WHEN_FULL;
  return step.type === "call" && step.class === name && step.method === method;
}

function checkCreate({ head }: OpenObject, { change }: DraftedChange): Failure | undefined {
  if (head !== undefined) {
    const detail = "an object in an erasure-coded pool cannot be overwritten; delete it first";
    return { code: "EXISTS", step: 0, detail };
  }
  const { attributes } = change;
  if (attributes.length < MAX_ATTRIBUTES && attributes.every(({ name }) => name !== HEADER_XATTR))
    return undefined;
  return { code: "INVALID", step: 0, detail: "one xattr is reserved for the fragment header" };
}
