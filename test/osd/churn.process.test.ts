/**
 * Kills and adds OSDs of a default `kelp up` cluster at random, under S3 load. Needs KELP_LONG=1.
 * KELP_CHURN_STEPS sets the number of steps, and KELP_PROPERTY_SEED replays a run.
 */
import { setTimeout as delay } from "node:timers/promises";
import { expect, test } from "vitest";
import type { OperationContext } from "../../admin/core/context.ts";
import { withLocalContext } from "../../bench/load/local-context.ts";
import { withLocalKelp } from "../../bench/load/local-kelp.ts";
import { expectStatus, S3Connection } from "../../bench/s3-load/connection.ts";
import type { S3Endpoint } from "../../client/s3/s3-client.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import { createPrng, randomInt } from "../../cluster/base/prng.ts";
import { countPgKinds } from "../../cluster/map/pg-state.ts";
import { drawVictim } from "../harness/churn.ts";
import { waitFor } from "../harness/cluster/wait.ts";
import { IS_LONG_RUN, RANDOM_SEED } from "../sim/engine/seeds.ts";

const { KELP_CHURN_STEPS = "20" } = process.env;
const STEPS = Number(KELP_CHURN_STEPS);
const MAX_STEP_MS = 180_000;

/** Writes new objects and reads old ones, without retries. Rejects at the first failed request. */
async function runClient(endpoint: S3Endpoint, signal: AbortSignal): Promise<void> {
  const connection = await S3Connection.open(endpoint);
  const prng = createPrng(RANDOM_SEED);
  const contentOf = (index: number) => Buffer.alloc(20_000, `${index} `);
  const verify = async (index: number) => {
    // The connection keeps only XML bodies.
    const { status, text } = await connection.send(
      "GET",
      `/churn/${index}?response-content-type=xml`,
    );
    expect([index, status, text]).toEqual([index, 200, contentOf(index).toString()]);
  };
  let count = 0;
  try {
    while (!signal.aborted) {
      expect((await connection.send("PUT", `/churn/${count}`, contentOf(count))).status).toBe(200);
      count += 1;
      await verify(randomInt(prng, count));
      await delay(200);
    }
    for (let index = 0; index < count; index++) await verify(index);
  } finally {
    connection.close();
  }
}

async function waitUntilHealthy(context: OperationContext, osdCount: number): Promise<void> {
  let checks = "";
  const isHealthy = async () => {
    const { status } = await context.request({ type: "queryStatus" }, "status");
    const { health, osds, pgStates, pgCount } = status;
    checks = health.checks.map(({ summary }) => summary).join("; ");
    const isClean = countPgKinds(pgStates).clean === pgCount;
    return checks === "" && isClean && osds.up === osdCount && osds.in === osdCount;
  };
  // Just after a change of the map, the PGs still have their previous states.
  const staysHealthy = async () => (await isHealthy()) && (await delay(2_000).then(isHealthy));
  const options = { timeoutMs: MAX_STEP_MS, intervalMs: 500, details: () => checks };
  await waitFor(`the cluster is healthy with ${osdCount} OSDs`, staysHealthy, options);
}

test.runIf(IS_LONG_RUN)(
  `${STEPS} kills and additions each end healthy, with no failed request (seed ${RANDOM_SEED})`,
  { timeout: (STEPS + 1) * MAX_STEP_MS },
  () =>
    withLocalKelp(async (kelp) => {
      const endpoint = await kelp.up();
      const connection = await S3Connection.open(endpoint);
      expectStatus(await connection.send("PUT", "/churn").finally(() => connection.close()), 200);
      const [prng, done] = [createPrng(RANDOM_SEED), new AbortController()];
      const churn = withLocalContext(kelp.directory, async (context) => {
        await waitUntilHealthy(context, 4);
        for (let step = 0; step < STEPS && !done.signal.aborted; step++) {
          const running = [...(await context.map()).osds].filter(([, { up }]) => up);
          const victim = drawVictim(prng, new Map(running.map(([osd, { host }]) => [osd, host])));
          await kelp.run(
            ...(victim === undefined ? ["disk", "add"] : ["osd", "kill", `${victim}`]),
          );
          await waitUntilHealthy(context, running.length + (victim === undefined ? 1 : -1));
        }
      });
      const tasks = [churn, runClient(endpoint, done.signal)];
      await waitForAll(tasks.map((task) => task.finally(() => done.abort())));
    }),
);
