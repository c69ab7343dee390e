/** Hosts and their OSDs: a tile for each OSD, or a narrow bar if there are many. */
import { HardDrive, Server } from "lucide";
import { useState } from "preact/hooks";
import { formatBytes, formatPercent, formatQuantity } from "../../../cluster/base/format.ts";
import type { OsdDfRow, PgRow } from "../../../cluster/message/query.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { Icon } from "../../ui/controls.tsx";
import { Badge, Card, Empty, Loading, Meter, type Tone } from "../../ui/layout.tsx";
import { Flows } from "./flows.tsx";
import { OsdMenu } from "./osd-actions.tsx";
import { inspectedPg } from "./pg-details.tsx";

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

function findRole({ actingPrimary, acting, up }: PgRow, osd: number): string | undefined {
  if (osd === actingPrimary) return "primary";
  if (acting.includes(osd)) return "replica";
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
