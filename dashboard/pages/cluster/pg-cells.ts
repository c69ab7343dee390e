/** Draws PGs as square cells: the color is the PG's kind, and a mark shows work in progress. */
import {
  classifyPgState,
  type PgKind,
  type PgState,
  pgState,
} from "../../../cluster/map/pg-state.ts";
import type { PgMap } from "../../../cluster/message/query.ts";
import type { Palette } from "../../ui/canvas.ts";

export type PoolPgs = PgMap["pools"][number];

export interface CellStyle {
  /** A CSS variable. */
  readonly color: string;
  /** An SVG path in a square of size 1. */
  readonly mark?: Path2D | undefined;
}

export const KIND_STYLES: Readonly<Record<PgKind, CellStyle & { meaning: string }>> = {
  clean: { color: "--good-fill", meaning: "All replicas or fragments are in place" },
  misplaced: { color: "--moving-fill", meaning: "Fully redundant, but moving to other OSDs" },
  undersized: { color: "--undersized-fill", meaning: "On too few OSDs, but no object is degraded" },
  degraded: { color: "--degraded-fill", meaning: "Some objects lack a replica or a fragment" },
  read_only: { color: "--read-only-fill", meaning: "Enough OSDs for reads, but not for writes" },
  peering: { color: "--peering-fill", meaning: "Not active yet; requests wait briefly" },
  down: { color: "--bad-fill", meaning: "Requests wait until an OSD returns" },
  unknown: { color: "--border-strong", meaning: "No OSD has reported its state" },
};

/** A cell gets the first mark that applies. `color` replaces the color of the PG's kind. */
export const MARKS: readonly { name: string; states: PgState; mark: Path2D; color?: string }[] = [
  {
    name: "inconsistent",
    states: pgState("inconsistent"),
    mark: new Path2D("M.3 .3L.7 .7M.7 .3L.3 .7"),
    color: "--bad-fill",
  },
  {
    name: "recovering",
    states: pgState("recovering", "backfilling"),
    mark: new Path2D("M.25 .5H.75M.53 .28L.75 .5L.53 .72"),
  },
  {
    name: "scrubbing",
    states: pgState("scrubbing"),
    mark: new Path2D("M.28 .5a.22 .22 0 1 0 .44 0a.22 .22 0 1 0 -.44 0"),
  },
];

function styleOf(state: PgState): CellStyle {
  return { ...KIND_STYLES[classifyPgState(state)], ...MARKS.find(({ states }) => state & states) };
}

export function countPgs({ runs }: PoolPgs): number {
  return runs.reduce((sum, { count }) => sum + count, 0);
}

/** Returns undefined if the pool has no such PG. */
export function findState({ runs }: PoolPgs, seed: number): PgState | undefined {
  let end = 0;
  for (const { state, count } of runs) {
    end += count;
    if (seed < end) return state;
  }
  return undefined;
}

export interface Grid {
  readonly count: number;
  readonly columns: number;
  /** The distance between neighboring cells, in CSS pixels. */
  readonly pitch: number;
}

/** Cells of at least this many device pixels have rounded corners and wider gaps. */
const LARGE_CELL = 12;

/** Remembers what it has drawn, so that an update costs only as much as the PGs that changed. */
export class CellPainter {
  readonly #context: CanvasRenderingContext2D | null;
  readonly #palette: Palette;
  readonly #columns: number;
  /** In device pixels. It is an integer, so that cells have sharp edges. */
  readonly #pitch: number;
  readonly #drawnStates: Float64Array;
  readonly #styles = new Map<PgState, CellStyle>();

  /** Resizes and clears the canvas. */
  constructor(canvas: HTMLCanvasElement, { count, columns, pitch }: Grid, palette: Palette) {
    this.#pitch = Math.round(pitch * devicePixelRatio);
    canvas.width = columns * this.#pitch;
    canvas.height = Math.ceil(count / columns) * this.#pitch;
    this.#context = canvas.getContext("2d");
    this.#palette = palette;
    this.#columns = columns;
    this.#drawnStates = new Float64Array(count).fill(-1);
  }

  update({ runs }: PoolPgs): void {
    let seed = 0;
    for (const { state, count } of runs) {
      const style = this.#styles.get(state) ?? styleOf(state);
      this.#styles.set(state, style);
      for (const end = seed + count; seed < end; seed++) {
        if (this.#drawnStates[seed] !== state) this.draw(seed, style);
        this.#drawnStates[seed] = state;
      }
    }
  }

  draw(index: number, { color, mark }: CellStyle): void {
    const context = this.#context;
    if (context === null) return;
    const pitch = this.#pitch;
    const x = (index % this.#columns) * pitch;
    const y = Math.floor(index / this.#columns) * pitch;
    const size = pitch - Math.max(1, Math.round(pitch / 8));
    context.fillStyle = this.#palette(color);
    if (pitch < LARGE_CELL) context.fillRect(x, y, size, size);
    else {
      context.clearRect(x, y, size, size);
      context.beginPath();
      context.roundRect(x, y, size, size, size / 5);
      context.fill();
    }
    if (mark === undefined) return;
    context.setTransform(size, 0, 0, size, x, y);
    context.strokeStyle = this.#palette("--surface");
    context.lineWidth = Math.max(0.12, 1 / size);
    context.lineCap = "round";
    context.stroke(mark);
    context.resetTransform();
  }
}
