/** Serving on an IP address that moves between hosts. */
import { createServer, type Server, type ServerOpts } from "node:net";
import { networkInterfaces } from "node:os";
import type { Log } from "../base/log.ts";
import { isLoopbackHost, LISTEN_BACKLOG } from "./tcp.ts";

export const FLOATING_IP_POLL_MS = 250;

export interface FloatingIp {
  /** Undefined if the cluster has no floating address. */
  readonly current: string | undefined;
}

/** Lists the addresses of the interfaces that are up, except loopback. */
export function listLocalAddresses() {
  return Object.entries(networkInterfaces()).flatMap(([label, entries = []]) =>
    entries
      .filter(({ internal }) => !internal)
      .map(({ address, cidr }) => ({ device: label.split(":", 1).join(), ip: address, cidr })),
  );
}

export function holdsIp(ip: string | undefined): boolean {
  return ip !== undefined && listLocalAddresses().some((each) => each.ip === ip);
}

/**
 * Passes the connections to `server`'s port on the floating IP to `server`. Unlike a wildcard, this
 * exposes the port on no other address. Returns a function that stops listening, and resolves once
 * those connections have ended.
 */
export function listenOnFloatingIp(
  server: Server,
  floatingIp: FloatingIp | undefined,
  { log, ...socketOptions }: ServerOpts & { readonly log: Log },
): (() => Promise<void>) | undefined {
  const bound = server.address();
  if (floatingIp === undefined || bound === null || typeof bound === "string") return undefined;
  if (["0.0.0.0", "::"].includes(bound.address) || isLoopbackHost(bound.address)) return undefined;
  let host: string | undefined;
  let lastError: string | undefined;
  const listener = createServer(socketOptions, (socket) => server.emit("connection", socket));
  listener.on("error", ({ code, message }: NodeJS.ErrnoException) => {
    // Without ip_nonlocal_bind, binding fails until the address first arrives.
    if (code !== "EADDRNOTAVAIL" && message !== lastError)
      log.warn(`cannot serve the floating address: ${message}`);
    lastError = message;
  });
  const update = (): void => {
    if (listener.listening && host !== floatingIp.current) listener.close();
    host = floatingIp.current;
    if (host !== undefined && !listener.listening)
      listener.listen({ host, port: bound.port, backlog: LISTEN_BACKLOG });
  };
  const timer = setInterval(update, FLOATING_IP_POLL_MS).unref();
  update();
  return () => {
    clearInterval(timer);
    return new Promise((resolve) => listener.close(() => resolve()));
  };
}
