/** Client for ZooKeeper's four-letter commands, such as `srvr`. */
import type { Clock } from "../base/clock.ts";
import { isClusterError } from "../base/error.ts";
import { isConnectionRefused, type StreamNetwork } from "../net/stream.ts";

/** Maximum response size. Normal responses are a few hundred bytes. */
export const MAX_RESPONSE_SIZE = 64 << 10;

export type FourLetterResponse =
  { readonly text: string; readonly closeReason?: string } | { readonly problem: string };

export interface FourLetterOptions {
  readonly network: StreamNetwork;
  readonly clock: Clock;
  readonly timeoutMs: number;
}

/**
 * Reads the response until the server disconnects. An empty response has a `closeReason`. Returns
 * network errors as `problem`.
 */
export async function sendFourLetterWord(
  address: string,
  word: string,
  { network, clock, timeoutMs }: FourLetterOptions,
): Promise<FourLetterResponse> {
  const abort = new AbortController();
  const { signal } = abort;
  const timer = clock.after(timeoutMs, () => abort.abort());
  try {
    const stream = await network.connect(address, signal);
    return await new Promise<FourLetterResponse>((resolve) => {
      let text = "";
      signal.addEventListener("abort", () => {
        resolve({ problem: `no response within ${timeoutMs} ms` });
        stream.destroy();
      });
      stream.start({
        data: (chunk) => {
          text += Buffer.from(chunk).toString("latin1");
          if (text.length > MAX_RESPONSE_SIZE) stream.destroy();
        },
        drain: () => {},
        close: (closeReason) => resolve(text === "" ? { text, closeReason } : { text }),
      });
      stream.write([Buffer.from(word)]);
    });
  } catch (error) {
    if (signal.aborted) return { problem: `no connection within ${timeoutMs} ms` };
    if (!isClusterError(error)) throw error;
    if (isConnectionRefused(error)) return { problem: "connection refused" };
    return { problem: error.message.replace(`cannot connect to ${address}: `, "") };
  } finally {
    timer.cancel();
  }
}
