/** Arrows between the OSDs that copy data to each other. */
import { useEffect, useState } from "preact/hooks";
import { formatQuantity } from "../../../cluster/base/format.ts";
import type { DataFlow } from "../../../cluster/message/query.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { useWidth } from "../../ui/canvas.ts";

/** More arrows would be unreadable. The controller lists the active flows first. */
const MAX_ARROWS = 24;

interface Arrow extends DataFlow {
  readonly path: string;
}

/**
 * Covers its parent, and connects the elements in it that have a `data-osd` attribute. Their
 * positions are measured again when `layout` changes.
 */
export function Flows({ layout }: { layout: unknown }) {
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
