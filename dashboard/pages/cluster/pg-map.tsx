/** Every PG as a colored cell, with one canvas per pool. */
import { Grid3x3 } from "lucide";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { formatCount, formatQuantity } from "../../../cluster/base/format.ts";
import { formatProfile } from "../../../cluster/erasure/profile.ts";
import { type PgId, parsePgId } from "../../../cluster/map/pg-id.ts";
import { countPgKinds, PG_KINDS } from "../../../cluster/map/pg-state.ts";
import { live } from "../../client/live.ts";
import { linkTo, route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { usePalette, useWidth } from "../../ui/canvas.ts";
import { Card, Empty, Loading } from "../../ui/layout.tsx";
import {
  CellPainter,
  type CellStyle,
  countPgs,
  findState,
  type Grid,
  KIND_STYLES,
  MARKS,
  type PoolPgs,
} from "./pg-cells.ts";
import { findProfile, PgDetails } from "./pg-details.tsx";

const MAX_POOLS = 64;
/** Cells shrink, down to MIN_PITCH, until all of them fit in this many square pixels. */
const TARGET_AREA = 120_000;
const MIN_PITCH = 4;
const MAX_PITCH = 24;
/** PG counts are usually powers of two, so rows of a multiple of this length tend to be full. */
const COLUMN_STEP = 8;

export function PgCard() {
  const allPools = useStore(live.pgs)?.pools;
  const [selected, setSelected] = useState(() => parsePgId(route.value.query.get("pg") ?? ""));
  const [hovered, setHovered] = useState<PgId>();
  if (allPools === undefined || allPools.length === 0) {
    const link = <a href={linkTo("settings", "pools")}>Create a pool</a>;
    return (
      <Card title="Placement groups">
        {allPools ? <Empty icon={Grid3x3} title="No pools yet" actions={link} /> : <Loading />}
      </Card>
    );
  }
  const pools = allPools.slice(0, MAX_POOLS);
  const total = pools.reduce((sum, pool) => sum + countPgs(pool), 0);
  const maxPitch = clamp(Math.floor(Math.sqrt(TARGET_AREA / total)), MIN_PITCH, MAX_PITCH);
  const pg = hovered ?? selected;
  const pool = allPools.find(({ pool }) => pool === pg?.pool);
  const state = pg && pool && findState(pool, pg.seed);
  const select = (next: PgId | undefined): void => {
    setSelected(next);
    setHovered(undefined);
  };
  return (
    <Card title="Placement groups">
      <Legend />
      <div class="stack">
        {pools.map((each) => (
          <PoolGrid
            key={each.pool}
            pool={each}
            maxPitch={maxPitch}
            cursor={each === pool && state !== undefined ? pg?.seed : undefined}
            onHover={setHovered}
            onSelect={select}
          />
        ))}
        {allPools.length > MAX_POOLS && (
          <p class="muted">
            Only the first {MAX_POOLS} pools are shown. To list all PGs, run <code>kelp pg ls</code>
            .
          </p>
        )}
        <div class="cluster-pg" role="status" aria-label="PG details">
          {pg && state !== undefined ? (
            <PgDetails pg={pg} state={state} />
          ) : (
            <span class="muted">Select a PG to see its state and its OSDs.</span>
          )}
        </div>
      </div>
    </Card>
  );
}

function clamp(value: number, min: number, max: number): number {
  return Math.max(min, Math.min(max, value));
}

function fitColumns(width: number, maxPitch: number): Omit<Grid, "count"> {
  const minColumns = COLUMN_STEP * Math.ceil(width / maxPitch / COLUMN_STEP);
  const pitch = Math.max(MIN_PITCH, Math.floor(width / minColumns) || 0);
  return { pitch, columns: COLUMN_STEP * Math.floor(width / pitch / COLUMN_STEP) };
}

interface PoolGridProps {
  readonly pool: PoolPgs;
  readonly maxPitch: number;
  /** The seed of the PG to outline. */
  readonly cursor: number | undefined;
  readonly onHover: (pg: PgId | undefined) => void;
  readonly onSelect: (pg: PgId | undefined) => void;
}

function PoolGrid({ pool, maxPitch, cursor, onHover, onSelect }: PoolGridProps) {
  const [container, width] = useWidth();
  const canvas = useRef<HTMLCanvasElement>(null);
  const [painter, setPainter] = useState<CellPainter>();
  const palette = usePalette();
  const count = countPgs(pool);
  const { columns, pitch } = fitColumns(width, maxPitch);
  useLayoutEffect(() => {
    if (canvas.current === null || columns === 0) return;
    setPainter(new CellPainter(canvas.current, { count, columns, pitch }, palette));
  }, [count, columns, pitch, palette]);
  useLayoutEffect(() => painter?.update(pool), [painter, pool]);

  const pgAt = ({ offsetX, offsetY }: MouseEvent): PgId | undefined => {
    const seed = Math.floor(offsetY / pitch) * columns + Math.floor(offsetX / pitch);
    return seed >= 0 && seed < count ? { pool: pool.pool, seed } : undefined;
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const steps = {
      ArrowLeft: -1,
      ArrowRight: 1,
      ArrowUp: -columns,
      ArrowDown: columns,
      Home: -count,
      End: count,
    };
    if (event.key === "Escape") onSelect(undefined);
    if (!(event.key in steps)) return;
    event.preventDefault();
    const seed = cursor === undefined ? 0 : cursor + steps[event.key as keyof typeof steps];
    onSelect({ pool: pool.pool, seed: clamp(seed, 0, count - 1) });
  };
  const profile = findProfile(pool.pool);
  const px = (cells: number) => `${cells * pitch}px`;
  return (
    <div class="cluster-pool">
      <h3>
        {pool.name}{" "}
        <small>
          {formatQuantity(count, "PG")}
          {profile && `, erasure-coded ${formatProfile(profile)}`}
        </small>
      </h3>
      <div ref={container}>
        {/* biome-ignore lint/a11y/noInteractiveElementToNoninteractiveRole: it handles its own keys. */}
        <canvas
          ref={canvas}
          role="application"
          aria-label={`PGs of ${pool.name}. Use the arrow keys to select one.`}
          tabIndex={0}
          height={0}
          style={{ width: px(columns) }}
          onPointerMove={(event) => onHover(pgAt(event))}
          onPointerLeave={() => onHover(undefined)}
          onClick={(event) => onSelect(pgAt(event))}
          onKeyDown={onKeyDown}
        />
        {cursor !== undefined && columns > 0 && (
          <i
            style={{
              left: px(cursor % columns),
              top: px(Math.floor(cursor / columns)),
              width: px(7 / 8),
            }}
          />
        )}
      </div>
    </div>
  );
}

/** Lists the PG categories and marks that apply to at least one PG. */
function Legend() {
  const states = useStore(live.status)?.pgStates ?? [];
  const kinds = countPgKinds(states);
  const entries = [
    ...PG_KINDS.map((name) => ({ ...KIND_STYLES[name], name, count: kinds[name] })),
    ...MARKS.map((mark) => ({
      color: "--text-muted",
      meaning: undefined,
      ...mark,
      count: states.reduce((sum, { state, count }) => sum + (state & mark.states ? count : 0), 0),
    })),
  ];
  return (
    <ul class="cluster-legend" aria-label="PG states">
      {entries
        .filter(({ count }) => count > 0)
        .map((entry) => (
          <li key={entry.name} title={entry.meaning}>
            <Swatch {...entry} />
            <strong>{formatCount(entry.count)}</strong> {entry.name}
          </li>
        ))}
    </ul>
  );
}

function Swatch({ color, mark }: CellStyle) {
  const canvas = useRef<HTMLCanvasElement>(null);
  const palette = usePalette();
  useEffect(() => {
    if (canvas.current === null) return;
    const grid = { count: 1, columns: 1, pitch: 16 };
    new CellPainter(canvas.current, grid, palette).draw(0, { color, mark });
  }, [color, mark, palette]);
  return <canvas ref={canvas} />;
}
