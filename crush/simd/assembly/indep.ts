/**
 * Ceph's crush_choose_indep as a resumable state machine for one SIMD lane; mapper/choose.ts has
 * the scalar version. Each function returns true if the lane needs another item chosen from a
 * bucket, or false if the output list is complete.
 */
import { isDeviceIn } from "./device";
import { contains, Lane, NONE, put } from "./lane";
import { at, NO_CHOICE, NO_ITEM } from "./map";

/** CRUSH_ITEM_UNDEF: a position that has not been filled yet. */
const UNDEFINED: i32 = 0x7ffffffe;

export function beginIndep(lane: Lane): bool {
  for (let i = lane.start; i < lane.start + lane.end; i++) {
    put(lane.out, i, UNDEFINED);
    put(lane.leaves, i, UNDEFINED);
  }
  lane.stride = lane.step.replicas;
  lane.round = 0;
  lane.position = -1;
  return nextPosition(lane);
}

function nextPosition(lane: Lane): bool {
  const step = lane.step;
  const out = lane.out;
  while (lane.round < step.tries) {
    while (++lane.position < lane.end) {
      if (at(out, lane.start + lane.position) != UNDEFINED) continue;
      lane.bucket = at(lane.working, lane.root);
      lane.target = step.argument;
      lane.origin = lane.position;
      lane.attempt = lane.round;
      return true;
    }
    if (!contains(out, lane.start, lane.start + lane.end, UNDEFINED)) break;
    lane.round++;
    lane.position = -1;
  }
  for (let i = lane.start; i < lane.start + lane.end; i++) {
    if (at(out, i) == UNDEFINED) put(out, i, NONE);
    if (at(lane.leaves, i) == UNDEFINED) put(lane.leaves, i, NONE);
  }
  return false;
}

/** Handles the item chosen from a bucket. `type` is the item's type, NO_ITEM or NO_CHOICE. */
export function handleIndepChoice(lane: Lane, item: i32, type: i32): bool {
  if (lane.parent != 0) return handleLeafChoice(lane, item, type);
  if (type == NO_CHOICE) return nextPosition(lane);
  const here = lane.start + lane.position;
  if (type != lane.target) {
    put(lane.out, here, NONE);
    put(lane.leaves, here, NONE);
    return nextPosition(lane);
  }
  if (contains(lane.out, lane.start, lane.start + lane.end, item)) return nextPosition(lane);
  if (lane.step.leafTries > 0) {
    if (item < 0) {
      lane.parent = item;
      lane.origin = lane.r + lane.position;
      lane.attempt = 0;
      lane.bucket = item;
      lane.target = 0;
      return true;
    }
    // As in Ceph, the device stays in the leaf list even if it is then rejected as out.
    put(lane.leaves, here, item);
  }
  if (item < 0 || isDeviceIn(item, lane.x)) put(lane.out, here, item);
  return nextPosition(lane);
}

function handleLeafChoice(lane: Lane, device: i32, type: i32): bool {
  const item = lane.parent;
  const here = lane.start + lane.position;
  if (type == 0 && isDeviceIn(device, lane.x)) {
    put(lane.leaves, here, device);
    put(lane.out, here, item);
  } else {
    lane.attempt++;
    if (type != NO_ITEM && lane.attempt < lane.step.leafTries) {
      lane.bucket = item;
      return true;
    }
    put(lane.leaves, here, NONE);
  }
  lane.parent = 0;
  return nextPosition(lane);
}
