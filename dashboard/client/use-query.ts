import { useEffect, useRef, useState } from "preact/hooks";
import type { Input, ResultOf, RouteName } from "../../admin/api/requests.ts";
import { request } from "./api.ts";
import { staleness } from "./live.ts";

export interface Query<T> {
  /** Undefined until the first result for the current key. A failed reload keeps the old result. */
  readonly data: T | undefined;
  readonly error: unknown;
  readonly reload: () => void;
}

/**
 * Loads data for a component. A new `key` discards the result and loads again. A new `version`,
 * such as the map epoch, loads again in the background, as does the recovery of the connection.
 */
export function useQuery<T>(key: string, load: () => Promise<T>, version?: unknown): Query<T> {
  const [state, setState] = useState<{ key: string; data?: T | undefined; error?: unknown }>();
  const [reloadCount, setReloadCount] = useState(0);
  const reload = useRef(() => setReloadCount((count) => count + 1)).current;
  // `load` is a new closure on every render, so `key` and `version` are the dependencies instead.
  useEffect(() => {
    let isCurrent = true;
    load().then(
      (data) => isCurrent && setState({ key, data }),
      (error: unknown) =>
        isCurrent &&
        setState((old) => ({ key, error, data: old?.key === key ? old.data : undefined })),
    );
    return () => {
      isCurrent = false;
    };
  }, [key, version, reloadCount]);
  useEffect(() => staleness.subscribe((stale) => stale === undefined && reload()), [reload]);
  const current = state?.key === key ? state : undefined;
  return { data: current?.data, error: current?.error, reload };
}

/** Like useQuery for one request to the admin API, whose route and input are the key. */
export function useApi<R extends RouteName, const I>(
  route: R,
  input: Input<R, I>,
  version?: unknown,
): Query<ResultOf<R>> {
  return useQuery(route + JSON.stringify(input), () => request(route, input), version);
}

/** Returns a `version` for data without a live topic. It advances only in a visible tab. */
export function usePolling(intervalMs: number): number {
  const [count, setCount] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => document.hidden || setCount((old) => old + 1), intervalMs);
    return () => clearInterval(timer);
  }, [intervalMs]);
  return count;
}
