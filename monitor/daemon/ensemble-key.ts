/**
 * The peer key for `kelp.allowUnauthenticatedPeers`. It is derived from the server lines, which are
 * not secret, so it only prevents accidental connections between ensembles.
 */
import { createHash } from "node:crypto";
import { formatServer, type ServerLine } from "../config/zoo-cfg-server.ts";

/** The key does not depend on the order or formatting of the lines. */
export function deriveKeyFromServers(servers: readonly Omit<ServerLine, "text">[]): Uint8Array {
  const lines = servers.map((server) => `server.${server.id}=${formatServer(server)}`);
  const hash = createHash("sha256").update("kelp ensemble key 1\n");
  for (const line of lines.sort()) hash.update(`${line.length}:${line}\n`);
  return hash.digest();
}
