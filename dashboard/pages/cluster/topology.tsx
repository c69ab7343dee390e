/** Hosts and their OSDs: a tile for each OSD, or a narrow bar if there are many. */
import { HardDrive, Server } from "lucide";
import { useEffect, useState } from "preact/hooks";
import { formatBytes, formatPercent, formatQuantity } from "../../../cluster/base/format.ts";
import type { DataFlow, OsdDfRow, PgRow } from "../../../cluster/message/query.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { useWidth } from "../../ui/canvas.ts";
import { Icon } from "../../ui/controls.tsx";
import { Badge, Card, Empty, Loading, Meter, type Tone } from "../../ui/layout.tsx";
import { OsdMenu } from "./osd-actions.tsx";
import { findProfile, inspectedPg } from "./pg-details.tsx";

const MAX_TILES = 18;
const HOST_ORDER = new Intl.Collator("en", { numeric: true });

interface OsdProps {
  readonly row: OsdDfRow;
  /** Data relative to the fullest OSD. Utilization is the same for all OSDs that share a disk. */
  readonly share: number;
  /** The OSD's role in the inspected PG. */
  readonly role: string | undefined;
}

export function TopologyCard() {
  const rows = useStore(live.osds)?.rows;
  const pg = useStore(inspectedPg);
  const [selectedId, setSelectedId] = useState("");
  if (rows === undefined || rows.length === 0) {
    const advice = (
      <>
        Start one with <code>kelp osd run</code>.
      </>
    );
    return (
      <Card title="OSDs">
        {rows ? <Empty icon={HardDrive} title="No OSDs yet" description={advice} /> : <Loading />}
      </Card>
    );
  }
  const isDense = rows.length > MAX_TILES;
  const maxBytes = rows.reduce((most, { dataBytes }) => Math.max(most, dataBytes), 1);
  const propsOf = (row: OsdDfRow): OsdProps => ({
    row,
    share: row.dataBytes / maxBytes,
    role: pg && findRole(pg, row.osd),
  });
  const selected = rows.find(({ osd }) => `${osd}` === selectedId);
  const search = (
    <input
      type="number"
      min={0}
      aria-label="OSD ID"
      placeholder="OSD ID"
      value={selectedId}
      onInput={({ currentTarget }) => setSelectedId(currentTarget.value)}
    />
  );
  const hint = isDense ? " Select an OSD to manage it." : "";
  return (
    <Card
      title="OSDs"
      description={`Bars compare how much data the OSDs hold.${hint}`}
      actions={isDense && search}
    >
      {isDense && selected && <OsdTile {...propsOf(selected)} />}
      <div class={`cluster-hosts ${isDense ? "dense" : ""}`}>
        {groupByHost(rows).map(([host, osds]) => (
          <div key={host} class="cluster-host" style={{ "--osds": osds.length }}>
            <h3 title={host}>
              {!isDense && <Icon of={Server} />}
              <span>{host || "No host"}</span>
            </h3>
            <div>
              {osds.map((row) =>
                isDense ? (
                  <OsdBar
                    key={row.osd}
                    {...propsOf(row)}
                    isSelected={row === selected}
                    onSelect={setSelectedId}
                  />
                ) : (
                  <OsdTile key={row.osd} {...propsOf(row)} />
                ),
              )}
            </div>
          </div>
        ))}
        <Flows layout={rows} />
      </div>
    </Card>
  );
}

function groupByHost(rows: readonly OsdDfRow[]): [string, OsdDfRow[]][] {
  const hosts = new Map<string, OsdDfRow[]>();
  for (const row of rows) {
    if (!hosts.has(row.host)) hosts.set(row.host, []);
    hosts.get(row.host)?.push(row);
  }
  return [...hosts].sort(([left], [right]) => HOST_ORDER.compare(left, right));
}

function findRole({ pg, actingPrimary, acting, up }: PgRow, osd: number): string | undefined {
  if (osd === actingPrimary) return "primary";
  if (acting.includes(osd)) return findProfile(pg.pool) ? "fragment" : "replica";
  return up.includes(osd) ? "backfill target" : undefined;
}

function describeState(row: OsdDfRow): { label: string; tone: Tone } {
  const { isUp, reweight, crushWeight, pgCount, utilization } = row;
  if (!isUp) return { label: reweight > 0 ? "down" : "down, out", tone: "bad" };
  if (reweight === 0 || crushWeight === 0) {
    const drainState = pgCount > 0 ? "draining" : "drained";
    return {
      label: reweight === 0 ? "up, out" : drainState,
      tone: pgCount > 0 ? "moving" : "neutral",
    };
  }
  const isNearfull = utilization >= (live.osds.value?.nearfullRatio ?? 1);
  return { label: "up", tone: isNearfull ? "warning" : "good" };
}

function OsdTile({ row, share, role }: OsdProps) {
  const { osd, isUp, isHeard, dataBytes, pgCount, utilization, reweight } = row;
  const { label, tone } = describeState(row);
  return (
    <article
      class={`cluster-osd ${tone} ${role ? "marked" : ""}`}
      aria-label={`osd.${osd}`}
      data-osd={osd}
    >
      {role && <span class="cluster-role">{role}</span>}
      <header>
        <strong>osd.{osd}</strong>
        <OsdMenu row={row} />
      </header>
      <div class="row">
        <Badge tone={tone}>{label}</Badge>
        {reweight > 0 && reweight < 1 && <small title="Reweight">× {reweight.toFixed(2)}</small>}
      </div>
      <strong class="cluster-data">{isUp ? formatBytes(dataBytes) : "–"}</strong>
      <Meter
        label={`Data on osd.${osd}, relative to the other OSDs`}
        fraction={share}
        tone={tone}
      />
      <footer>
        <small>{formatQuantity(pgCount, "PG")}</small>
        {isUp && isHeard && <small>disk {formatPercent(utilization)}</small>}
      </footer>
    </article>
  );
}

/** Bars are not tab stops, because there can be thousands. Keyboard users enter the OSD's ID. */
function OsdBar(props: OsdProps & { isSelected: boolean; onSelect: (id: string) => void }) {
  const { row, share, role, isSelected, onSelect } = props;
  const { label, tone } = describeState(row);
  return (
    <button
      type="button"
      tabIndex={-1}
      class={`cluster-bar ${tone} ${role || isSelected ? "marked" : ""}`}
      title={`osd.${row.osd}: ${label}`}
      data-osd={row.osd}
      // Rounding avoids a repaint for every small change.
      style={{ "--share": `${Math.round(share * 20) * 5}%` }}
      onClick={() => onSelect(`${row.osd}`)}
    />
  );
}

/** More arrows would be unreadable. The controller lists the active flows first. */
const MAX_ARROWS = 24;

interface Arrow extends DataFlow {
  readonly path: string;
}

/**
 * Covers its parent, and connects the elements in it that have a `data-osd` attribute. Their
 * positions are measured again when `layout` changes.
 */
function Flows({ layout }: { layout: unknown }) {
  const flows = useStore(live.pgs)?.flows;
  const [overlay, width] = useWidth();
  const [arrows, setArrows] = useState<readonly Arrow[]>([]);
  // The OSD elements move when `layout` or `width` changes, so measure them again.
  useEffect(() => {
    const parent = overlay.current?.parentElement;
    if (parent) setArrows(placeArrows(parent, flows?.slice(0, MAX_ARROWS) ?? []));
  }, [flows, layout, width]);
  return (
    <div ref={overlay} class="cluster-flows">
      {arrows.length === 0 ? (
        <small>No data is moving between OSDs.</small>
      ) : (
        <svg role="img" aria-label={`Data to copy: ${arrows.map(describeFlow).join("; ")}`}>
          <marker
            id="arrowhead"
            viewBox="0 0 8 8"
            refX={7}
            refY={4}
            markerWidth={9}
            markerHeight={9}
            markerUnits="userSpaceOnUse"
            orient="auto"
          >
            <path d="M0 0L8 4L0 8Z" />
          </marker>
          {arrows.map(({ from, to, activePgs, path }) => (
            <g key={`${from}-${to}`} class={activePgs > 0 ? "active" : ""}>
              <path d={path} marker-end="url(#arrowhead)" />
              {activePgs > 0 && <path d={path} class="packets" />}
            </g>
          ))}
        </svg>
      )}
    </div>
  );
}

function describeFlow({ from, to, pgs }: DataFlow): string {
  return `${formatQuantity(pgs, "PG")} from osd.${from} to osd.${to}`;
}

function placeArrows(parent: Element, flows: readonly DataFlow[]): Arrow[] {
  const locate = (osd: number): DOMRect | undefined => {
    const box = parent.querySelector(`[data-osd="${osd}"]`)?.getBoundingClientRect();
    const { x, y } = parent.getBoundingClientRect();
    return box && new DOMRect(box.x - x, box.y - y, box.width, box.height);
  };
  return flows.flatMap((flow) => {
    const [source, target] = [locate(flow.from), locate(flow.to)];
    return source && target ? [{ ...flow, path: connect(source, target) }] : [];
  });
}

/** Returns a curve below two boxes in the same row, or else between their facing edges. */
function connect(source: DOMRect, target: DOMRect): string {
  // Starting and ending off center keeps the arrows of opposite directions apart.
  const direction = target.x >= source.x ? 1 : -1;
  const startX = source.x + source.width * (0.5 + 0.28 * direction);
  const endX = target.x + target.width * (0.5 - 0.1 * direction);
  const bend = Math.min(108, 36 + 0.16 * Math.abs(endX - startX));
  const edgeOf = (box: DOMRect, other: DOMRect) =>
    other.bottom <= box.top ? [box.top, box.top - bend] : [box.bottom, box.bottom + bend];
  const [startY, startControlY] = edgeOf(source, target);
  const [endY, endControlY] = edgeOf(target, source);
  return `M${startX} ${startY}C${startX} ${startControlY} ${endX} ${endControlY} ${endX} ${endY}`;
}
