import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import type { CheckContext } from "../../../client/damage.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { S3Checker } from "../../../gateway/check/checker.ts";
import { LOOKUPS_BEFORE_LISTING, StripeListing } from "../../../gateway/check/stripe-listing.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { KEYRING } from "../http/assembled-gateway.ts";
import { DATA_POOL, INDEX_POOL } from "../store/fake-cluster.ts";
import { start } from "./check-fixture.ts";

const BODY = Buffer.alloc(17_000);

test("a large check looks up only the stripes that its own listing does not confirm", async () => {
  const { fixture, client, alice } = await start();
  const listStripes = async () => (await client.list(DATA_POOL)).objects.map(({ name }) => name);
  for (const key of ["y", "z"]) await alice.put(`/bucket/${key}`, BODY);
  const [lost = "", truncated = ""] = await listStripes();
  for (let key = 0; key < LOOKUPS_BEFORE_LISTING + 20; key++)
    await alice.put(`/bucket/${key}`, BODY);
  const checker = new S3Checker({
    client,
    pools: { index: INDEX_POOL, data: DATA_POOL },
    marker: fixture.cluster.marker,
    clock: fixture.clock,
    keyring: KEYRING,
    randomBytes,
  });
  const runPass = async () => {
    let lookups = 0;
    const context = createCheckContext({
      list: (...args) => client.list(...args),
      operate(address, steps) {
        if (address.pool === DATA_POOL) lookups += 1;
        return client.operate(address, steps);
      },
    });
    for await (const subject of checker.listSubjects(context))
      await checker.check(subject, context);
    return { lookups, damaged: context.findings.map(({ location }) => location) };
  };
  expect(await runPass()).toEqual({ lookups: LOOKUPS_BEFORE_LISTING, damaged: [] });

  await client.operate({ pool: DATA_POOL, object: lost }, [{ type: "remove" }]);
  await client.operate({ pool: DATA_POOL, object: truncated }, [{ type: "truncate", size: 1 }]);
  const damaged = ["y", "z"].map((key) => ({ type: "key", key }));
  expect(await runPass()).toEqual({ lookups: LOOKUPS_BEFORE_LISTING + 2, damaged });
});

/** Lists an endless pool of stripes with numbers as names, and counts those that are confirmed. */
async function countConfirmed(listing: StripeListing, failsAt = Infinity): Promise<number> {
  const list: CheckContext["client"]["list"] = async (_, options) => {
    const first = options?.cursor?.start ?? 0;
    if (first >= failsAt) throw new ClusterError("POOL_MISSING", "the pool was deleted");
    const objects = Array.from({ length: 100 }, (_, at) => ({ name: `${first + at}`, size: 1 }));
    return { objects, cursor: { start: first + objects.length, pgCursor: undefined } };
  };
  const context = createCheckContext({ list, operate: () => expect.unreachable() });
  let count = 0;
  for (let name = -LOOKUPS_BEFORE_LISTING; name < 6_000; name++)
    if (await listing.has(context, { pool: DATA_POOL, object: `${name}` }, 1)) count += 1;
  return count;
}

test("a listing stops at a quarter of the memory", async () => {
  expect(await countConfirmed(new StripeListing(200_000))).toBe(5_000);
});

test("a failed listing confirms its earlier pages", async () => {
  expect(await countConfirmed(new StripeListing(), 300)).toBe(300);
});
