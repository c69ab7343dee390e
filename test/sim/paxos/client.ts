/**
 * Workload of the Paxos scenario. It appends and reads, sometimes with two appends in flight, and
 * retries each request until it succeeds.
 */
import { ClusterError, isClusterError } from "../../../cluster/base/error.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import {
  randomChance,
  randomExponential,
  randomPick,
  randomU32,
} from "../../../cluster/base/prng.ts";
import type { CounterHistory } from "../demo/counter-history.ts";
import type { SimEnv } from "../engine/process.ts";
import type { Entry, LedgerMessage } from "./messages.ts";

const REQUEST_TIMEOUT_MS = 1_000;
const RETRY_MS_MEAN = 30;
const APPEND_SHARE = 0.7;
const PAIR_SHARE = 0.4;

export async function runClient(
  env: SimEnv<LedgerMessage>,
  options: {
    readonly names: readonly PeerName[];
    readonly thinkMsMean: number;
    readonly history: CounterHistory;
    readonly isOver: () => boolean;
    readonly onResponse: () => void;
  },
): Promise<void> {
  const { names, history } = options;
  const transport = env.attach({
    receive: () => {},
    handleRequest: () =>
      Promise.reject(new ClusterError("REMOTE_FAILED", "clients do not serve requests")),
  });
  for (const name of names) transport.route(name, name);
  const session = 1 + (randomU32(env.prng) % (2 ** 32 - 1));
  const sleep = (msMean: number) =>
    new Promise<void>((resolve) => {
      env.clock.after(randomExponential(env.prng, msMean), resolve);
    });
  let target = randomPick(env.prng, names);
  const requestWithRetry = async (message: LedgerMessage): Promise<number> => {
    for (;;) {
      try {
        const response = await transport.request(
          target,
          { message },
          { timeoutMs: REQUEST_TIMEOUT_MS },
        );
        if (response.message.type === "position") return response.message.position;
      } catch (error) {
        if (!isClusterError(error)) throw error;
        target = randomPick(env.prng, names);
        await sleep(RETRY_MS_MEAN);
      }
    }
  };
  const operate = async (entry: Entry | undefined): Promise<void> => {
    const operation = history.begin(entry);
    const position = await requestWithRetry(
      entry === undefined ? { type: "read" } : { type: "append", ...entry },
    );
    env.log.debug(entry === undefined ? "read" : "appended", { position });
    history.end(operation, position);
    options.onResponse();
  };
  let request = 0;
  const appendNext = (): Promise<void> => {
    request += 1;
    return operate({ session, request });
  };
  while (!options.isOver()) {
    if (!randomChance(env.prng, APPEND_SHARE)) await operate(undefined);
    else if (randomChance(env.prng, PAIR_SHARE)) await Promise.all([appendNext(), appendNext()]);
    else await appendNext();
    await sleep(options.thinkMsMean);
  }
  // Verify that the ensemble serves requests after healing.
  await operate(undefined);
}
