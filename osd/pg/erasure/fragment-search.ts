/**
 * The primary's search for the fragments of one object version.
 *
 * It starts with k members that should have a fragment, and asks further OSDs only as needed: first
 * the other members, then strays.
 */

import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { Epoch, OsdId } from "../../../cluster/base/ids.ts";
import {
  type Fragment,
  isIntact,
  listPositions,
  rebuildFragments,
} from "../../../cluster/erasure/fragment.ts";
import type { ErasureProfile } from "../../../cluster/erasure/profile.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import type { ObjectVersion } from "../../../cluster/message/object-version.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import type { InterruptedCreate } from "../backend/pg-backend.ts";
import { requestHeader } from "../backend/pg-context.ts";
import type { StoredFragment } from "../backend/stored-fragment.ts";
import type { RecoveryContext } from "../recovery/recovery.ts";
import { listHolders } from "../recovery/version-vote.ts";
import { classifyMember, PRUNE_THRESHOLD, type PriorSetInput } from "../state/past-intervals.ts";
import { serveFragmentPull } from "./fragment-queries.ts";

export interface EncodedObject {
  /** At least the k data fragments, in position order. */
  readonly fragments: readonly Fragment[];
  readonly attributes: StoredFragment["attributes"];
}

export interface ErasureContext extends RecoveryContext {
  readonly profile: ErasureProfile;
  readonly fragmentPositionOf: (osd: OsdId) => number;
  /** Starts to roll back an abandoned create. */
  readonly rollBack: (object: ObjectRef) => void;
}

export class FragmentSearch {
  /** Members that should have a fragment, but have none or a wrong one. */
  readonly damaged = new Set<OsdId>();
  readonly #context: ErasureContext;
  readonly #object: ObjectRef;
  readonly #version: ObjectVersion;
  /** Members that should have a fragment. Local and data fragments are the cheapest to use. */
  readonly #holders: readonly OsdId[];
  readonly #unasked: Set<OsdId>;
  readonly #found = new Map<OsdId, StoredFragment>();
  /** For each OSD that has responded, whether it has never stored a fragment. */
  readonly #isUnwrittenOn = new Map<OsdId, boolean>();

  /** The object must have no uncommitted write. */
  constructor(context: ErasureContext, object: ObjectRef, version: ObjectVersion) {
    const { host, peers, fragmentPositionOf, mightHaveUnfound } = context;
    this.#context = context;
    this.#object = object;
    this.#version = version;
    const cost = (osd: OsdId): number => (osd === host.self ? -1 : fragmentPositionOf(osd));
    const slowness = (osd: OsdId): number => Number(host.map.slowOsds.has(osd));
    this.#holders = listHolders(context, object)
      .flatMap(({ osd, missing }) => (missing.has(object.object) ? [] : osd))
      .sort((left, right) => slowness(left) - slowness(right) || cost(left) - cost(right));
    const members = [host.self, ...peers.map(({ osd }) => osd)];
    this.#unasked = new Set([...this.#holders, ...members, ...mightHaveUnfound()]);
  }

  /** Fetches one position from a member that has it, which is enough to move it. */
  async copy(position: number): Promise<StoredFragment | undefined> {
    const holder = this.#holders.find((osd) => this.#context.fragmentPositionOf(osd) === position);
    if (holder === undefined) return undefined;
    await this.#ask([holder]);
    return this.damaged.has(holder) ? undefined : this.#found.get(holder);
  }

  /** Returns undefined if the OSDs that are up have no k fragments that decode correctly. */
  async decode(): Promise<EncodedObject | undefined> {
    const { k, m } = this.#context.profile;
    while (this.#distinct.length < k) {
      if (this.#unasked.size === 0) return undefined;
      await this.#ask([...this.#unasked].slice(0, k - this.#distinct.length));
    }
    const decoded = this.#rebuild(this.#distinct, k);
    if (decoded !== undefined) return decoded;
    // A fragment is wrong although it matches its checksum. Leave out each in turn.
    await this.#ask([...this.#unasked]);
    for (const suspect of this.#distinct) {
      const correct = this.#rebuild(
        this.#distinct.filter((each) => each !== suspect),
        k + m,
      );
      if (correct === undefined) continue;
      for (const osd of this.#holders) {
        const expected = correct.fragments[this.#context.fragmentPositionOf(osd)];
        if (this.#found.get(osd)?.header.checksum !== expected?.header.checksum)
          this.damaged.add(osd);
      }
      return correct;
    }
    return undefined;
  }

  /** Call after `decode` has failed. Returns undefined if the object may have been acknowledged. */
  findInterruptedCreate(): InterruptedCreate | undefined {
    const { host, local, interval } = this.#context;
    if (!interval.canActivate) return undefined;
    const { map, self: primary } = host;
    const { history, pastIntervals } = local.info;
    const acting = membersOf(interval.mapping.acting);
    const intervals = [
      ...pastIntervals,
      { first: interval.since, last: map.epoch, acting, primary },
    ];
    return classifyCreate({ map, history, intervals }, this.#version.epoch, this.#isUnwrittenOn);
  }

  /** Undefined if no fragment has been found, and the log no longer has the create. */
  get fragmentBytes(): number | undefined {
    const { log } = this.#context.local;
    const { number } = this.#version;
    const [fragment] = this.#distinct;
    if (fragment !== undefined) return fragment.data.byteLength;
    return number > log.tail.number ? log.after({ number: number - 1 })[0]?.sizeDelta : undefined;
  }

  /** One fragment for each position that has been found, in position order. */
  get #distinct(): StoredFragment[] {
    const byPosition: StoredFragment[] = [];
    for (const fragment of this.#found.values()) byPosition[fragment.header.position] ??= fragment;
    return Object.values(byPosition);
  }

  #rebuild(sources: readonly StoredFragment[], count: number): EncodedObject | undefined {
    const { profile } = this.#context;
    const used = sources.slice(0, profile.k);
    const fragments = rebuildFragments(profile, this.#object.object, used, listPositions(count));
    return fragments && { fragments, attributes: (used[0] as StoredFragment).attributes };
  }

  async #ask(osds: readonly OsdId[]): Promise<void> {
    for (const osd of osds) this.#unasked.delete(osd);
    await Promise.all(osds.map((osd) => this.#pull(osd)));
    this.#context.interval.throwIfEnded();
  }

  async #pull(osd: OsdId): Promise<void> {
    const { host, local, interval, fragmentPositionOf } = this.#context;
    const { object, hash } = this.#object;
    const version = this.#version;
    const request = {
      type: "pullFragment",
      ...requestHeader(this.#context),
      object,
      hash,
      need: version,
    } as const;
    const response = await (osd === host.self
      ? serveFragmentPull(host.store, local, request)
      : host.call(interval, osd, request, "pulledFragment"));
    if (response === undefined) return;
    const { message, payload } = response;
    this.#isUnwrittenOn.set(osd, message.isUnwritten);
    const data = payload instanceof Uint8Array ? payload : concatBytes(...payload);
    const fragment = message.found && { ...message.found, version, data };
    if (fragment !== undefined && isIntact(fragment)) this.#found.set(osd, fragment);
    if (
      this.#holders.includes(osd) &&
      this.#found.get(osd)?.header.position !== fragmentPositionOf(osd)
    )
      this.damaged.add(osd);
  }
}

/**
 * Decides whether a create with too few fragments can be rolled back (invariant E4).
 *
 * A primary acknowledges or reads an object only once all members store it. A member that never
 * stored it therefore proves that neither happened in its interval. A truncated journal looks the
 * same, so the fragments are retained until every member has responded or is marked lost.
 */
export function classifyCreate(
  input: PriorSetInput,
  createdIn: Epoch,
  isUnwrittenOn: ReadonlyMap<OsdId, boolean>,
): InterruptedCreate | undefined {
  const intervals = input.intervals.filter(({ last }) => last >= createdIn);
  const isHistoryComplete =
    input.intervals.length < PRUNE_THRESHOLD && intervals.some(({ first }) => first <= createdIn);
  if (!isHistoryComplete) return undefined;
  let haveAllResponded = true;
  for (const interval of intervals) {
    const states = interval.acting.map((osd) => ({
      osd,
      state: classifyMember(input, osd, interval),
    }));
    if (!states.some(({ osd, state }) => state === "up" && isUnwrittenOn.get(osd)))
      return undefined;
    haveAllResponded &&= states.every(
      ({ osd, state }) => state === "lost" || (state === "up" && isUnwrittenOn.has(osd)),
    );
  }
  return haveAllResponded ? "abandoned" : "retained";
}
