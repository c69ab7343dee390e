/**
 * node build/bench/load/main.js JSON: runs a ZooKeeper workload and prints the result as JSON.
 * bench/cluster/paxos.ts starts it.
 *
 *   {"load":"steady","mode":"create","servers":[{"host":"127.0.0.1","port":2181}],...}
 *   {"load":"watch",...}     see SteadyOptions and WatchOptions for the fields
 */
import { type SteadyOptions, steadyLoad } from "./steady-load.ts";
import { type WatchOptions, watchLoad } from "./watch-load.ts";

export type LoadRequest =
  ({ readonly load: "steady" } & SteadyOptions) | ({ readonly load: "watch" } & WatchOptions);

const request: LoadRequest = JSON.parse(process.argv[2] ?? "null");
const result = await (request.load === "steady" ? steadyLoad(request) : watchLoad(request));
process.stdout.write(`${JSON.stringify(result)}\n`);
