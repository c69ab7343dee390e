/** Recognizes the OSDs on this host. A wrong answer costs only a network hop. */
import { networkInterfaces } from "node:os";
import type { OsdFilter } from "../../client/local-reader.ts";
import { isLoopbackHost } from "../../cluster/net/address.ts";

/** Containers on one host have different addresses, and match by their CRUSH host instead. */
export function matchLocalOsds(hostName: string, env = process.env): OsdFilter {
  const { KELP_CRUSH_HOST: crushHost = hostName } = env;
  const interfaces = Object.values(networkInterfaces()).flat();
  const ownIps = new Set(interfaces.map((each) => each?.address));
  return ({ host, address }) => {
    // `parseAddress` would throw, and one OSD's malformed address must not fail reads.
    const ip = address.slice(0, address.lastIndexOf(":")).replaceAll(/[[\]]/g, "");
    return host === crushHost || ownIps.has(ip) || isLoopbackHost(ip);
  };
}
