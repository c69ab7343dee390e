/**
 * A daemon's messenger before there is the daemon: what it says of itself includes the address that was taken, so it listens
 * first. Whoever asks meanwhile waits for the answer.
 */
import { randomBytes } from "node:crypto";
import type { PeerName } from "../base/ids.ts";
import type { Log } from "../base/log.ts";
import { createPrng } from "../base/prng.ts";
import { type Machine, THIS_MACHINE } from "../runtime/machine.ts";
import { SPOKEN } from "../wire/handshake.ts";
import { Messenger, type MessengerOptions } from "./messenger.ts";
import type { TransportHandler } from "./transport.ts";

export interface EarlyMessengerOptions<Message> {
  /** This one, if no other is given. */
  readonly machine?: Machine;
  readonly name: PeerName;
  readonly clusterKey: Uint8Array;
  readonly registry: MessengerOptions<Message>["registry"];
  readonly log: Log;
  /** Ends the process. */
  readonly fail: (error: unknown) => void;
}

export interface EarlyMessenger<Message> {
  readonly messenger: Messenger<Message>;
  /** Who is there to serve from now on. Called once. */
  readonly attach: (handler: TransportHandler<Message>) => Messenger<Message>;
}

export function earlyMessenger<Message>({
  machine = THIS_MACHINE,
  name,
  clusterKey,
  registry,
  log,
  fail,
}: EarlyMessengerOptions<Message>): EarlyMessenger<Message> {
  let handler: TransportHandler<Message> | undefined;
  let attached: (handler: TransportHandler<Message>) => void = () => {};
  const attachment = new Promise<TransportHandler<Message>>((resolve) => {
    attached = resolve;
  });
  const messenger = new Messenger<Message>({
    identity: {
      name,
      clusterKey,
      ...SPOKEN,
    },
    registry,
    ...machine,
    log,
    prng: createPrng(randomBytes(8).readBigUInt64LE()),
    randomBytes: (size) => randomBytes(size),
    handler: {
      receive: (received) =>
        handler === undefined
          ? attachment.then((given) => given.receive(received))
          : handler.receive(received),
      answer: (received, context) =>
        handler === undefined
          ? attachment.then((given) => given.answer(received, context))
          : handler.answer(received, context),
      connectionChanged: (...change) => handler?.connectionChanged?.(...change),
    },
    fail,
  });
  return {
    messenger,
    attach: (given) => {
      handler = given;
      attached(given);
      return messenger;
    },
  };
}
