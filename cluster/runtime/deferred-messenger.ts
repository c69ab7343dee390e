/**
 * Creates a daemon's messenger before its handler exists. A daemon must listen first because it
 * advertises the bound address. Messages that arrive early wait until the handler is attached.
 */
import type { Keyring } from "../auth/keyring.ts";
import { MessengerTlsPolicy } from "../auth/tls-policy.ts";
import type { PeerName } from "../base/ids.ts";
import type { Log } from "../base/log.ts";
import { createPrng } from "../base/prng.ts";
import { Messenger, type MessengerOptions } from "../net/messenger.ts";
import { withTls } from "../net/stream.ts";
import type { TransportHandler } from "../net/transport.ts";
import { SUPPORTED_PROTOCOL } from "../wire/handshake.ts";
import type { Machine } from "./machine.ts";

export interface DeferredMessengerOptions<Message> {
  readonly machine: Machine;
  readonly name: PeerName;
  readonly keyring: Keyring;
  readonly registry: MessengerOptions<Message>["registry"];
  readonly log: Log;
  /** Terminates the process. */
  readonly fail: (error: unknown) => void;
}

export interface DeferredMessenger<Message> {
  readonly messenger: Messenger<Message>;
  /** Sets the handler. Call it once. */
  readonly attach: (handler: TransportHandler<Message>) => Messenger<Message>;
}

export function createDeferredMessenger<Message>({
  machine,
  name,
  keyring,
  registry,
  log,
  fail,
}: DeferredMessengerOptions<Message>): DeferredMessenger<Message> {
  let handler: TransportHandler<Message> | undefined;
  let resolveHandler: (handler: TransportHandler<Message>) => void = () => {};
  const handlerReady = new Promise<TransportHandler<Message>>((resolve) => {
    resolveHandler = resolve;
  });
  const clusterKey = keyring.credential === undefined ? keyring.clusterKey : undefined;
  const otherKey = clusterKey && keyring.generations[1]?.clusterKey;
  const tls = new MessengerTlsPolicy(keyring, machine.system?.localSocketProtocols);
  const messenger = new Messenger<Message>({
    identity: { name, clusterKey, otherKey, ...SUPPORTED_PROTOCOL },
    registry,
    clock: machine.clock,
    network: withTls(machine.network, tls),
    log,
    prng: createPrng(machine.randomBytes(8).readBigUInt64LE()),
    randomBytes: machine.randomBytes,
    handler: {
      receive: (received) =>
        handler === undefined
          ? handlerReady.then((target) => target.receive(received))
          : handler.receive(received),
      handleRequest: (received, context) =>
        handler === undefined
          ? handlerReady.then((target) => target.handleRequest(received, context))
          : handler.handleRequest(received, context),
      connectionChanged: (...change) => handler?.connectionChanged?.(...change),
    },
    interceptor: machine.intercept?.(registry, name),
    fail,
  });
  return {
    messenger,
    attach: (target) => {
      handler = target;
      resolveHandler(target);
      return messenger;
    },
  };
}
