import { setTimeout as delay } from "node:timers/promises";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import type { PgCommand } from "../../../cluster/message/osd-op.ts";

const MAX_POLLS = 1_200;
const POLL_MS = 100;

/** The fields of a `describePg` response that this module uses. */
interface PgQueryResult {
  readonly intervalSince: number;
  readonly lastScrub: { readonly deepMs: number };
  readonly inconsistent: readonly unknown[];
}

/** Deep-scrubs every PG of the pool and checks that no inconsistency remains. */
export async function deepScrub(
  client: ClusterClient,
  pool: PoolId,
  command: PgCommand = "deep-scrub",
): Promise<void> {
  const { pools } = await client.ready();
  const { pgNum } = assertDefined(pools.get(pool), "the pool");
  const seeds = Array.from({ length: pgNum }, (_, seed) => seed);
  await Promise.all(seeds.map((seed) => deepScrubPg(client, { pool, seed }, command)));
}

async function deepScrubPg(client: ClusterClient, pg: PgId, command: PgCommand): Promise<void> {
  const queryPg = async () => JSON.parse(await client.describePg(pg)) as PgQueryResult;
  const before = await queryPg();
  let requestedIn: number | undefined;
  for (let polls = 0; polls < MAX_POLLS; polls++) {
    const { lastScrub, inconsistent, intervalSince } = await queryPg();
    if (lastScrub.deepMs > before.lastScrub.deepMs) {
      if (inconsistent.length === 0) return;
      throw new Error(`PG ${formatPgId(pg)} is inconsistent: ${JSON.stringify(inconsistent)}`);
    }
    // A new primary does not know about the request, so repeat it in each interval.
    if (requestedIn !== intervalSince) await client.commandPg(pg, command);
    requestedIn = intervalSince;
    await delay(POLL_MS);
  }
  const state = await client.describePg(pg);
  throw new Error(`PG ${formatPgId(pg)} was not scrubbed in time: ${state}`);
}
