/**
 * A counter client. It issues one operation at a time and retries it until it succeeds. Each
 * incarnation uses a new session.
 */
import { assert } from "../../../cluster/base/assert.ts";
import { ClusterError, isClusterError } from "../../../cluster/base/error.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import { randomChance, randomExponential, randomU32 } from "../../../cluster/base/prng.ts";
import type { Transport } from "../../../cluster/net/transport.ts";
import type { SimEnv } from "../engine/process.ts";
import type { CounterHistory } from "./counter-history.ts";
import type { CounterMessage } from "./protocol.ts";

const REQUEST_TIMEOUT_MS = 200;
const RETRY_MS_MEAN = 50;
const INCREMENT_SHARE = 0.7;

type Env = SimEnv<CounterMessage>;

export async function runClient(
  env: Env,
  options: {
    primary: PeerName;
    thinkMsMean: number;
    history: CounterHistory;
    isOver: () => boolean;
  },
): Promise<void> {
  const { primary, history } = options;
  const transport = env.attach({
    receive: () => {},
    handleRequest: () =>
      Promise.reject(new ClusterError("REMOTE_FAILED", "clients do not serve requests")),
  });
  transport.route(primary, primary);
  const session = randomU32(env.prng);
  for (let request = 1; !options.isOver(); request++) {
    const entry = randomChance(env.prng, INCREMENT_SHARE) ? { session, request } : undefined;
    const message = entry === undefined ? READ : { type: "increment" as const, ...entry };
    const operation = history.begin(entry);
    const count = await requestWithRetry(env, transport, primary, message);
    env.log.debug(message.type, { count });
    history.end(operation, count);
    await sleep(env, options.thinkMsMean);
  }
}

const READ: CounterMessage = { type: "read" };

async function requestWithRetry(
  env: Env,
  transport: Transport<CounterMessage>,
  primary: PeerName,
  message: CounterMessage,
): Promise<number> {
  for (;;) {
    try {
      const options = { timeoutMs: REQUEST_TIMEOUT_MS };
      const response = await transport.request(primary, { message }, options);
      assert(response.message.type === "counted", "expected a counted response");
      return response.message.count;
    } catch (error) {
      if (!isClusterError(error)) throw error;
      await sleep(env, RETRY_MS_MEAN);
    }
  }
}

function sleep(env: Env, msMean: number): Promise<void> {
  return new Promise((resolve) => {
    env.clock.after(randomExponential(env.prng, msMean), resolve);
  });
}
