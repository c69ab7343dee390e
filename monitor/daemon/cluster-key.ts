/**
 * The peer key used with `kelp.allowUnauthenticatedPeers`, derived from the server lines. These are
 * not secret, so the key only prevents accidental connections between ensembles.
 */
import { createHash } from "node:crypto";
import { formatServer, type ServerLine } from "../config/zoo-cfg-server.ts";

/** The same for all members whose files say the same of the servers, in whatever order and however they spell it. */
export function keyOfServers(servers: readonly Omit<ServerLine, "text">[]): Uint8Array {
  const lines = servers.map((server) => `server.${server.id}=${formatServer(server)}`);
  const hash = createHash("sha256").update("kelp ensemble key 1\n");
  for (const line of lines.sort()) hash.update(`${line.length}:${line}\n`);
  return hash.digest();
}
