/** Reports a simulated member's consensus messages to an observer, without changing them. */
import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import type { OutboundMessage } from "../../../cluster/net/transport.ts";
import type { ConsensusMessage, NodeId } from "../../../monitor/paxos/state.ts";
import type { SimEnv } from "../engine/process.ts";
import { isConsensus, nodeOf } from "./member.ts";

export interface Envelope<Type = ConsensusMessage["type"]> {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: Extract<ConsensusMessage, { readonly type: Type }>;
  readonly payload: Uint8Array;
}

export interface MessageObserver {
  sent(envelope: Envelope): void;
  received?(envelope: Envelope): void;
}

/** Returns a replacement for `env.attach`. */
export function tapMessages<Message extends { readonly type: string }>(
  env: SimEnv<Message>,
  observers: readonly MessageObserver[],
): SimEnv<Message>["attach"] {
  function report(
    event: keyof MessageObserver,
    { from, to }: { readonly from: PeerName; readonly to: PeerName },
    { message, payload = [] }: OutboundMessage<{ readonly type: string }>,
  ): void {
    if (!isConsensus(message)) return;
    const copy = concatBytes(...[payload].flat());
    const envelope = { from: nodeOf(from), to: nodeOf(to), message, payload: copy };
    for (const observer of observers) observer[event]?.(envelope);
  }

  return (handler) => {
    const transport = env.attach({
      ...handler,
      receive(received) {
        report("received", { from: received.from, to: env.name }, received);
        return handler.receive(received);
      },
    });
    return {
      ...transport,
      send(to, outgoing) {
        report("sent", { from: env.name, to }, outgoing);
        return transport.send(to, outgoing);
      },
    };
  };
}
