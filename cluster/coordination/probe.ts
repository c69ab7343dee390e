/** Liveness probe of a daemon, used by its peers and by the controller (invariant C4). */
import type { Clock } from "../base/clock.ts";
import { isClusterError } from "../base/error.ts";
import type { Epoch, PeerName } from "../base/ids.ts";
import type { Principal } from "../base/principal.ts";
import type { ControllerMessage } from "../message/controller.ts";
import { isPortClosed, type StreamNetwork } from "../net/stream.ts";
import type { Transport } from "../net/transport.ts";

/** "refused" means that the process has exited: its port is closed or used by another process. */
export type ProbeOutcome = "ok" | "refused" | "timeout";

export const PROBE_TIMEOUT_MS = 2_000;

export interface ProbeOptions {
  readonly peer: PeerName;
  readonly address: string;
  /** Boot nonce of the expected process. */
  readonly nonce: number;
  /** The sender's map epoch. */
  readonly epoch: Epoch;
  /** Called with any response, including one from a process with another nonce. */
  readonly onResponse?: (
    response: Extract<ControllerMessage, { type: "probed" }>,
    principal: Principal | undefined,
  ) => void;
  readonly network: StreamNetwork;
  readonly clock: Clock;
  readonly transport: Transport<ControllerMessage>;
}

/**
 * Sends a probe request, since a TCP connect succeeds even if the process is hung. If the request
 * fails, tries a plain connect: a closed port proves that the process has exited.
 */
export async function probe({
  peer,
  address,
  nonce,
  epoch,
  onResponse,
  network,
  clock,
  transport,
}: ProbeOptions): Promise<ProbeOutcome> {
  transport.route(peer, address);
  try {
    const outgoing = { message: { type: "probe", epoch } } as const;
    const options = { timeoutMs: PROBE_TIMEOUT_MS };
    const { message, principal } = await transport.request(peer, outgoing, options);
    if (message.type !== "probed") return "timeout";
    onResponse?.(message, principal);
    return message.nonce === nonce ? "ok" : "refused";
  } catch (error) {
    if (!isClusterError(error)) throw error;
  }
  const abort = new AbortController();
  const timer = clock.after(PROBE_TIMEOUT_MS, () => abort.abort());
  try {
    const stream = await network.connect(address, abort.signal);
    stream.destroy();
    return "timeout";
  } catch (error) {
    if (!isClusterError(error)) throw error;
    if (!isPortClosed(error)) return "timeout";
    // Stop redialing. A restarted daemon will have a new address.
    transport.route(peer, undefined);
    return "refused";
  } finally {
    timer.cancel();
  }
}
