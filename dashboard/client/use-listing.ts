/** Queries that reload after a change made in this tab. */
import { useEffect, useRef, useState } from "preact/hooks";
import type { Input, RouteName } from "../../admin/api/requests.ts";
import { request } from "./api.ts";
import { Store } from "./store.ts";
import { type Query, usePolling, useQuery } from "./use-query.ts";

const POLL_INTERVAL_MS = 2_000;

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

export function useApiListing<R extends RouteName, const I>(route: R, input: Input<R, I>) {
  return useListing(route + JSON.stringify(input), () => request(route, input));
}

/** Reloads all listings periodically, to show changes made outside this tab. */
export function usePolledListings(intervalMs = POLL_INTERVAL_MS): void {
  const pollCount = usePolling(intervalMs);
  useEffect(() => {
    if (pollCount > 0) refreshListings();
  }, [pollCount]);
}
