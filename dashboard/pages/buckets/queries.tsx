/** Queries that reload after a change made in this tab, and paging through listings. */
import { ChevronLeft, ChevronRight } from "lucide";
import { useEffect, useRef, useState } from "preact/hooks";
import type { BucketOptions, BucketView } from "../../../admin/view/schemas.ts";
import { path, request } from "../../client/api.ts";
import { Store } from "../../client/store.ts";
import { type Query, useQuery } from "../../client/use-query.ts";
import { Button } from "../../ui/controls.tsx";
import { showToast, useSubmit } from "../../ui/overlays.tsx";
import type { Bucket } from "./s3.ts";

const changeCount = new Store(0);

/** Reloads the listings that are on the screen. */
export function refreshListings(): void {
  changeCount.set(changeCount.value + 1);
}

/** Like useQuery, but also reloads on refreshListings, after any load that is in flight. */
export function useListing<T>(key: string, load: () => Promise<T>): Query<T> {
  const [version, setVersion] = useState(changeCount.value);
  const pendingCount = useRef(0);
  const catchUp = useRef(() => pendingCount.current === 0 && setVersion(changeCount.value)).current;
  useEffect(() => changeCount.subscribe(catchUp), [catchUp]);
  const countedLoad = () => {
    pendingCount.current += 1;
    return load().finally(() => {
      pendingCount.current -= 1;
      catchUp();
    });
  };
  return useQuery(key, countedLoad, version);
}

/** Like useSubmit, but also shows `message` and reloads the listings after a success. */
export function useSave(message: string, save: () => Promise<void>) {
  return useSubmit(async () => {
    await save();
    showToast(message);
    refreshListings();
  });
}

export function useBucketOptions({ name, owner }: Bucket): Query<BucketOptions> {
  const url = path`/buckets/${name}/options?tenant=${owner.tenant}`;
  return useListing(url, () => request<BucketOptions>("GET", url));
}

export function readBucket({ name, owner }: Bucket): Promise<BucketView> {
  return request("GET", path`/buckets/${name}?tenant=${owner.tenant}`);
}

interface Paging<Cursor> {
  /** Undefined on the first page. */
  readonly cursor: Cursor | undefined;
  /** The cursors that led to the current page. S3 listings cannot go backwards. */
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
