/** A module hook that gives formats.ts the constants of each module, including private ones. */
import type { LoadHook } from "node:module";

const DIST = new URL("../../..", import.meta.url).href;

export const load: LoadHook = async (url, context, next) => {
  const loaded = await next(url, context);
  if (!url.startsWith(DIST) || loaded.format !== "module") return loaded;
  const source = `${loaded.source}`;
  const names = Array.from(source.matchAll(/^(?:export )?const (\w+) =/gm), ([, name]) => name);
  return { ...loaded, source: `${source}\nexport const listConstants = () => ({ ${names} });` };
};
