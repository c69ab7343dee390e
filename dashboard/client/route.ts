/** Routing by URL fragment: `#/buckets/photos?prefix=2024/`. */
import { Store } from "./store.ts";

export interface Route {
  readonly page: string;
  /** The decoded path after the page, or "". */
  readonly item: string;
  readonly query: URLSearchParams;
}

function resolveRoute(): Route {
  const [, page = "", item = "", query] =
    /^#\/([^/?]*)(?:\/([^?]*))?(\?.*)?$/.exec(location.hash) ?? [];
  // Unlike decodeURIComponent, URLSearchParams does not throw for a malformed escape.
  const decoded = new URLSearchParams(`=${item}`).get("") ?? "";
  return { page, item: decoded, query: new URLSearchParams(query) };
}

export const route = new Store(resolveRoute());
addEventListener("hashchange", () => route.set(resolveRoute()));

/** Omits query parameters that are undefined or empty. */
export function linkTo(
  page: string,
  item = "",
  query: Readonly<Record<string, string | undefined>> = {},
): string {
  const present = Object.entries(query).flatMap(([name, value]) => (value ? [[name, value]] : []));
  const search = present.length === 0 ? "" : `?${new URLSearchParams(present)}`;
  return `#/${page}${item && `/${encodeURIComponent(item)}`}${search}`;
}
