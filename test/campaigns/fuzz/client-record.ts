/**
 * Takes over a floating address with mutated contents of /kelp/connections, which any gateway can
 * write. The holder must keep listening and record its own clients. It connects to the hosts in the
 * record, so floating-ip.process.test.ts runs this program in a network namespace.
 */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { createPrng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { openClientRecord } from "../../../cluster/coordination/floating-address.ts";
import { listenOnFloatingIp, MAX_RECORDED_CLIENTS } from "../../../cluster/net/floating-ip.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { mutateBinary, mutateText } from "./mutate.ts";

const [ownIp = "", floatingIp = "", count] = process.argv.slice(2);
const HOSTS = [
  ...[ownIp, floatingIp, `${ownIp}9`, `::ffff:${ownIp}`, "localhost", ""],
  ...["0.0.0.0", "127.0.0.1", "224.0.0.1", "255.255.255.255", "::", "::1", "fe80::1%none"],
];
const FIRST_PORT = 10_000;
const CONCURRENCY = 100;

async function takeOver(seed: number): Promise<void> {
  const [prng, port] = [createPrng(seed), FIRST_PORT + seed];
  let data: Uint8Array = new Uint8Array();
  const clients = openClientRecord({
    getData: async () => ({ data }),
    setData: async (_: string, written: Uint8Array) => (data = written),
  } as unknown as ZooKeeperClient);
  const createClient = () => {
    const host = randomPick(prng, HOSTS);
    return {
      host: randomChance(prng, 0.2)
        ? `${Buffer.from(mutateText(prng, host)).subarray(0, 200)}`
        : host,
      port: randomPick(prng, [0, 1, port, 65_535]),
    };
  };
  const length = seed % CONCURRENCY === 0 ? MAX_RECORDED_CLIENTS : randomPick(prng, [1, 2, 8]);
  await clients.write(Array.from({ length }, createClient));
  if (randomChance(prng, 0.5)) data = mutateBinary(prng, data);

  const server = createServer((socket) => socket.on("error", () => {}).resume());
  await once(server.listen(port, ownIp), "listening");
  const stop = listenOnFloatingIp(server, { current: floatingIp, clients }, { log: SILENT_LOG });
  const dial = () => connect(port, floatingIp).on("error", () => {});
  let client = dial();
  await waitFor(`a recorded client with seed ${seed}`, async () => {
    if (client.destroyed) client = dial();
    return (await clients.read()).some((each) => each.port === client.localPort);
  });
  client.destroy();
  server.close();
  await stop?.();
}

for (let first = 0; first < Number(count); first += CONCURRENCY)
  await Promise.all(Array.from({ length: CONCURRENCY }, (_, index) => takeOver(first + index)));
