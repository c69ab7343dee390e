/** A client of the cluster scenario that lists the pool in small pages during the faults. */

import { randomPick } from "../../../cluster/base/prng.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import type { OsdMessage } from "../../../osd/pg/message/peer-messages.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { withRetry } from "../controller/daemons.ts";
import { type SimEnv, sleep } from "../engine/process.ts";
import { type ClientOptions, connect, listNames, waitForPool } from "./client.ts";
import type { OsdNode } from "./daemons.ts";
import type { ObjectHistory } from "./object-history.ts";

export const PAGE_SIZES = [1, 2, 3, 5, 100];
const THINK_MS_MEAN = 200;

export async function runLister(
  env: SimEnv<never>,
  options: Omit<ClientOptions, "workerCount" | "thinkMsMean">,
): Promise<void> {
  const { history, objects, isOver, onFinished } = options;
  const cluster = connect(env, options.coordinator);
  const pool = await waitForPool(env, cluster, options.poolName);
  const list = async (): Promise<string[]> => {
    const names = await listNames(cluster, pool, randomPick(env.prng, PAGE_SIZES));
    env.log.debug(`listed ${names.join(" ")}`);
    return names;
  };
  while (!isOver()) {
    await withRetry(env, () => history.recordListing(env.name, objects, list));
    await sleep(env, randomExponential(env.prng, THINK_MS_MEAN));
  }
  onFinished();
}

/** The corrupt head of a deleted object is unfound, and listed, while too few OSDs can vote. */
export function allowUnfoundInListings(
  history: ObjectHistory,
  osdNode: OsdNode,
  handler: TransportHandler<OsdMessage>,
): TransportHandler<OsdMessage> {
  return {
    receive: (received) => handler.receive(received),
    async handleRequest(received, context) {
      const response = await handler.handleRequest(received, context);
      if (received.message.type === "listObjects") {
        const primary = osdNode.running?.osd.pgs.get(received.message.pg)?.primary;
        for (const object of primary?.unfound ?? []) history.allowInListings(object);
      }
      return response;
    },
  };
}
