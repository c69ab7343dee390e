/** Addresses the forks in which volumes and files keep the versions of an object (invariant O18). */

import { OperationError } from "../cluster/base/operation-error.ts";
import {
  decodeForks,
  FORK_ATTRIBUTE,
  FORK_BLOCK_SIZE,
  type Fork,
  NO_SLOT,
  ORIGINAL_FORK,
} from "../cluster/message/fork-index.ts";
import type { ObjectStep } from "../cluster/message/osd-op.ts";
import { CodecError } from "../cluster/wire/codec-error.ts";
import type { ObjectAddress } from "./cluster-client.ts";
import type { ObjectClient } from "./fencing.ts";
import { createChecks } from "./service.ts";
import type { ByteRange } from "./striping.ts";

const { checkResult } = createChecks();

export interface ForkAddress extends ObjectAddress {
  /** Undefined for the original fork, which is also all of an object that was never forked. */
  readonly fork?: number | undefined;
}

/** Directs steps to a fork. This may add a first step, so count the results from the end. */
export function inFork({ fork }: ForkAddress, steps: readonly ObjectStep[]): readonly ObjectStep[] {
  return fork === undefined ? steps : [{ type: "useFork", id: fork }, ...steps];
}

/** Returns a name that is unique in the pool. That of an original fork is the object's name. */
export function formatFork({ object, fork }: ForkAddress): string {
  return fork === undefined ? object : `${object}:${fork}`;
}

/** Returns the forks, newest first: none if the object is missing, and undefined if it has no index. */
export async function readForks(
  client: Pick<ObjectClient, "operate">,
  address: ObjectAddress,
): Promise<Fork[] | undefined> {
  const done = checkResult(await client.operate(address, [{ type: "getAttributes" }]), "NOT_FOUND");
  const result = done?.results[0];
  if (result?.type !== "attributes") return [];
  const index = result.attributes.get(FORK_ATTRIBUTE);
  try {
    return index && [...decodeForks(index, 0)];
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    const message = `invalid fork index in ${address.object}: ${error.message}`;
    throw new OperationError("IO", message, { cause: error });
  }
}

export function findFork(forks: readonly Fork[] | undefined, address: ForkAddress) {
  return forks?.find(({ id }) => id === (address.fork ?? ORIGINAL_FORK));
}

/** Lists the ranges of whole blocks in which two forks of one object may differ. */
export function compareForks(left: Fork, right: Fork): ByteRange[] {
  const ranges: { offset: number; length: number }[] = [];
  const commonSize = left.size === right.size ? Infinity : Math.min(left.size, right.size);
  for (let block = 0; block < Math.max(left.slots.length, right.slots.length); block++) {
    const offset = block * FORK_BLOCK_SIZE;
    const slot = left.slots[block] ?? NO_SLOT;
    const isCutOff = slot !== NO_SLOT && offset + FORK_BLOCK_SIZE > commonSize;
    if (slot === (right.slots[block] ?? NO_SLOT) && !isCutOff) continue;
    const last = ranges.at(-1);
    if (last !== undefined && last.offset + last.length === offset) last.length += FORK_BLOCK_SIZE;
    else ranges.push({ offset, length: FORK_BLOCK_SIZE });
  }
  return ranges;
}
