/**
 * Name resolution for outgoing connections. Nothing is cached, so every dial sees the current
 * address of a name.
 *
 * getaddrinfo cannot be cancelled, and Node runs only two calls at a time. If each retry started a
 * new call, one name whose DNS server does not respond would delay the lookups of all other names.
 */
import type { LookupFunction } from "node:net";

type LookupCallback = Parameters<LookupFunction>[2];

/** Returns a lookup function whose concurrent calls for one name share a single query. */
export function shareLookups(lookup: LookupFunction): LookupFunction {
  const inFlight = new Map<string, LookupCallback[]>();
  return (host, options, callback) => {
    const key = JSON.stringify([host, options]);
    const waiting = inFlight.get(key);
    if (waiting !== undefined) {
      waiting.push(callback);
      return;
    }
    const callbacks = [callback];
    lookup(host, options, (...result) => {
      inFlight.delete(key);
      for (const each of callbacks) each(...result);
    });
    inFlight.set(key, callbacks);
  };
}
