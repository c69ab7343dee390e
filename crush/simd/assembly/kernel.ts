/**
 * WebAssembly SIMD kernel (AssemblyScript) that maps many inputs with one rule. It handles only the
 * common case, straw2 with approximate scores. For near ties and other bucket algorithms it calls
 * back into JavaScript (the "host" import). Views and rows are defined in mapper/columns.ts.
 */
import { handleFirstnChoice } from "./firstn";
import { handleIndepChoice } from "./indep";
import { Lane, LANE_COUNT, put, Step, STEP_FIRSTN, STEP_INDEP } from "./lane";
import {
  at,
  firstRow,
  firstView,
  item,
  lastView,
  NO_CHOICE,
  plan,
  PLAN_EQUAL,
  PLAN_SINGLE,
  PLAN_UNIFORM,
  PLAN_WEIGHTED,
  rowCount,
  size,
  typeOf,
} from "./map";
import { execute, nextRoot, maxResults } from "./rule";
import {
  laneRowCount,
  laneR,
  laneRowStart,
  laneX,
  chooseEqual,
  chooseWeighted,
  winner,
} from "./winner";

export {
  cost,
  deviceCount,
  deviceWeight,
  firstRow,
  firstView,
  hashId,
  item,
  lastView,
  maxDevices,
  plan,
  reciprocal,
  rowCount,
  size,
  slotCount,
  type,
} from "./map";
export { maxResults } from "./rule";

/** The exact scalar choice in JavaScript, for any bucket algorithm. */
// @ts-ignore: decorator
@external("host", "choose")
declare function chooseExactly(bucket: i32, x: i32, r: i32, position: i32): i32;

/** Address of the rule's steps. simd-kernel.ts sets this and the following addresses. */
export let program: usize = 0;
/** Three lists of `maxResults` IDs per lane. */
export let lists: usize = 0;
export let xs: usize = 0;
export let results: usize = 0;

/** Start of free memory, where simd-kernel.ts puts its arrays. */
export const free: usize = __heap_base;

const lanes: usize = memory.data(offsetof<Lane>() * LANE_COUNT, 16);

/** Pseudo-type that starts a descent: `advanceLane` treats it as an intermediate bucket. */
const DESCENDING: i32 = i32.MAX_VALUE;

/** By lane: the view to choose from, or -1 if the lane has no more work. */
const laneView: usize = memory.data(32, 16);
/** By lane: whether that view has unequal weights. */
const laneIsWeighted: usize = memory.data(32, 16);

/** Inputs assigned to lanes so far, and the total. */
let startedCount: i32 = 0;
let count: i32 = 0;

// @ts-ignore: decorator
@inline
function laneAt(index: i32): Lane {
  return changetype<Lane>(lanes + <usize>index * offsetof<Lane>());
}

/** Maps the first `xCount` of `xs`, writing `maxResults` words of `results` for each. */
export function map(xCount: i32): void {
  startedCount = 0;
  count = xCount;
  let busyLaneCount = 0;
  for (let index = 0; index < LANE_COUNT; index++) {
    const lane = laneAt(index);
    const listSize = <usize>maxResults << 2;
    lane.working = lists + <usize>(3 * index) * listSize;
    lane.out = lane.working + listSize;
    lane.leaves = lane.out + listSize;
    retire(index);
    if (nextX(lane) && advanceLane(index, lane, lane.bucket, DESCENDING)) busyLaneCount++;
  }
  while (busyLaneCount > 0) {
    const ambiguous = anyWeighted() ? chooseWeighted() : chooseEqual();
    for (let index = 0; index < LANE_COUNT; index++) {
      const view = at(laneView, index);
      if (view < 0) continue;
      const lane = laneAt(index);
      const chosen = (ambiguous >> index) & 1
        ? chooseExactly(lane.bucket, lane.x, lane.r, positionOf(lane))
        : at(item, at(firstRow, view) + at(winner, index));
      if (!advanceLane(index, lane, chosen, typeOf(chosen))) busyLaneCount--;
    }
  }
}

function retire(index: i32): void {
  put(laneView, index, -1);
  put(laneRowCount, index, 0);
  put(laneIsWeighted, index, 0);
}

// @ts-ignore: decorator
@inline
function anyWeighted(): bool {
  return v128.any_true(v128.or(v128.load(laneIsWeighted), v128.load(laneIsWeighted, 16)));
}

/**
 * Advances a lane until it needs a vectorized straw2 choice. Returns false if there are no more
 * inputs to map.
 */
function advanceLane(index: i32, lane: Lane, chosen: i32, type: i32): bool {
  while (true) {
    if (type > 0 && type != lane.target) {
      lane.bucket = chosen;
    } else {
      const needsChoice = lane.step.kind == STEP_FIRSTN
        ? handleFirstnChoice(lane, chosen, type)
        : handleIndepChoice(lane, chosen, type);
      if (!needsChoice && !nextRoot(lane) && !nextX(lane)) {
        retire(index);
        return false;
      }
    }
    const slot = -1 - lane.bucket;
    const position = positionOf(lane);
    const view = min(at(firstView, slot) + position, at(lastView, slot));
    const viewPlan = at(plan, view);
    lane.r = lane.origin + lane.attempt * lane.stride;
    if (viewPlan == PLAN_EQUAL || viewPlan == PLAN_WEIGHTED) {
      put(laneView, index, view);
      put(laneX, index, lane.x);
      put(laneR, index, lane.r);
      put(laneRowStart, index, at(firstRow, view) << 2);
      put(laneRowCount, index, at(rowCount, view));
      put(laneIsWeighted, index, viewPlan == PLAN_WEIGHTED);
      return true;
    }
    const itemCount = at(size, slot);
    if (itemCount == 0) {
      chosen = 0;
      type = NO_CHOICE;
      continue;
    }
    if (viewPlan == PLAN_UNIFORM && lane.step.kind == STEP_INDEP && itemCount % lane.stride == 0) {
      // If the bucket size is a multiple of the stride, retries would revisit the same few items.
      lane.r += lane.attempt;
    }
    chosen = viewPlan == PLAN_SINGLE
      ? at(item, at(firstRow, view))
      : chooseExactly(lane.bucket, lane.x, lane.r, position);
    type = typeOf(chosen);
  }
}

/** The choose_args position. As in Ceph, it is 0 for all of an indep step's top-level choices. */
// @ts-ignore: decorator
@inline
function positionOf(lane: Lane): i32 {
  return lane.step.kind == STEP_FIRSTN || lane.parent != 0 ? lane.position : 0;
}

/** Starts the lane on the next x that needs a bucket choice. Returns false if there is none. */
function nextX(lane: Lane): bool {
  while (startedCount < count) {
    lane.x = at(xs, startedCount);
    lane.result = results + ((<usize>startedCount * <usize>maxResults) << 2);
    startedCount++;
    lane.emitted = 0;
    lane.workingCount = 0;
    lane.step = changetype<Step>(program);
    lane.parent = 0;
    if (execute(lane)) return true;
  }
  return false;
}
