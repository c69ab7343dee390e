import type { LookupFunction } from "node:net";
import { expect, test } from "vitest";
import { shareLookups } from "../../../cluster/net/tcp.ts";

test("concurrent lookups of a name share one query, and results are not cached", () => {
  const queries: { host: string; respond: Parameters<LookupFunction>[2] }[] = [];
  const lookup = shareLookups((host, _, respond) => void queries.push({ host, respond }));
  const results: unknown[] = [];
  const resolve = (host: string) => lookup(host, {}, (_, address) => results.push(address));
  for (const host of ["a", "a", "b"]) resolve(host);
  queries[0]?.respond(null, "10.0.0.1", 4);
  expect(results).toEqual(["10.0.0.1", "10.0.0.1"]);
  resolve("a");
  expect(queries.map(({ host }) => host)).toEqual(["a", "b", "a"]);
});
