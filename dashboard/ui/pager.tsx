/** Paging through a listing that has cursors. */
import { ChevronLeft, ChevronRight } from "lucide";
import { useState } from "preact/hooks";
import { Button } from "./controls.tsx";

interface Paging<Cursor> {
  /** Undefined on the first page. */
  readonly cursor: Cursor | undefined;
  /** The cursors that led to the current page. Listings cannot go backwards. */
  readonly trail: readonly Cursor[];
  readonly setTrail: (trail: readonly Cursor[]) => void;
}

/** A new `key` returns to the first page. */
export function usePaging<Cursor>(key = ""): Paging<Cursor> {
  const [state, setState] = useState({ key, trail: [] as readonly Cursor[] });
  const trail = state.key === key ? state.trail : [];
  return { cursor: trail.at(-1), trail, setTrail: (next) => setState({ key, trail: next }) };
}

export function Pager<Cursor>(props: { paging: Paging<Cursor>; next: Cursor | undefined }) {
  const { paging, next } = props;
  const { trail, setTrail } = paging;
  if (trail.length === 0 && next === undefined) return null;
  return (
    <div class="row end">
      <span class="muted">Page {trail.length + 1}</span>
      <Button
        icon={ChevronLeft}
        label="Previous page"
        disabled={trail.length === 0}
        onClick={() => setTrail(trail.slice(0, -1))}
      />
      <Button
        icon={ChevronRight}
        label="Next page"
        disabled={next === undefined}
        onClick={() => next !== undefined && setTrail([...trail, next])}
      />
    </div>
  );
}
