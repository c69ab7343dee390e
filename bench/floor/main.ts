/**
 * One process of the floor, a minimal S3 server that is the baseline for Kelp's throughput in
 * Node. The floor has the same HTTP server, hashes, network hops and synced writes, but no
 * PGs, peering, recovery, journal replay, bucket index or access control. It is not a usable store.
 *
 *   main.js gateway PORT OSD_PORT...
 *   main.js osd PORT PEER_PORT PEER_PORT PATH
 */
import { runGateway } from "./gateway.ts";
import { runOsd } from "./osd.ts";

const [role, port, ...rest] = process.argv.slice(2);
if (role === "gateway") await runGateway(Number(port), rest.map(Number));
else await runOsd(`${rest.pop()}`, Number(port), rest.map(Number));
console.log("listening");
