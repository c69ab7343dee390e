/** The CPU time of a request over real TCP connections, which the simulated cluster leaves out. */
import { epoch, osdId, peerName } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { controllerRegistry } from "../../cluster/message/controller.ts";
import { createDeferredMessenger } from "../../cluster/runtime/deferred-messenger.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { KEYRING } from "../../test/cluster/coordination/map-fixture.ts";

const CONNECTION_COUNT = 100;
const CONTROLLER = peerName("controller.a");
const REQUEST = { type: "upThru", osd: osdId(0), nonce: 1, epoch: epoch(1) } as const;
const RESPONSE = { type: "ack", epoch: epoch(1) } as const;

/**
 * Returns microseconds per request, for the client and the server together. Each loopback
 * connection has one small request in flight, without TLS.
 */
export async function measureSocketCost(roundCount: number): Promise<number> {
  const server = createMessenger(CONTROLLER);
  const address = await server.listen("127.0.0.1:0");
  const clients = Array.from({ length: CONNECTION_COUNT }, (_, id) => createMessenger(`osd.${id}`));
  const runRounds = async (): Promise<void> => {
    for (let round = 0; round < roundCount; round++)
      await Promise.all(clients.map((client) => client.request(CONTROLLER, { message: REQUEST })));
  };
  try {
    for (const client of clients) client.route(CONTROLLER, address);
    // The first pass connects and warms up.
    await runRounds();
    const before = process.cpuUsage();
    await runRounds();
    const { user, system } = process.cpuUsage(before);
    return (user + system) / (roundCount * CONNECTION_COUNT);
  } finally {
    await Promise.all([server, ...clients].map((messenger) => messenger.close(0)));
  }
}

function createMessenger(name: string) {
  const { attach } = createDeferredMessenger({
    machine: REAL_MACHINE,
    name: peerName(name),
    keyring: KEYRING,
    registry: controllerRegistry,
    log: SILENT_LOG,
    fail: (error) => {
      throw error;
    },
  });
  return attach({ receive: () => {}, handleRequest: async () => ({ message: RESPONSE }) });
}
