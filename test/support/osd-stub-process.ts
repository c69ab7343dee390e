/**
 * An OSD process that stores no data: `node osd-stub-process.js COORDINATOR KEY_FILE UUID HOST`. It
 * allocates an id, registers, boots and sends heartbeats like a real OSD. It prints "osd.N up"
 * whenever it is marked up, and "epoch E" for every map.
 */
import { randomBytes } from "node:crypto";
import { assert } from "../../cluster/base/assert.ts";
import { type PeerName, peerName } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { createPrng } from "../../cluster/base/prng.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { readClusterKey } from "../../cluster/coordination/key-file.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { type ControllerMessage, controllerRegistry } from "../../cluster/message/controller.ts";
import { Messenger } from "../../cluster/net/messenger.ts";
import { tcpNetwork } from "../../cluster/net/tcp.ts";
import type { TransportHandler } from "../../cluster/net/transport.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { SUPPORTED_PROTOCOL } from "../../cluster/wire/handshake.ts";
import { randomNumber } from "../../monitor/daemon/monitor-process.ts";
import { OsdMembership } from "../../osd/daemon/membership.ts";

const [coordinator = "", keyFile = "", uuid = "", host = ""] = process.argv.slice(2);
const { STUB_SESSION_TIMEOUT_MS: timeoutText = "4000" } = process.env;
const SESSION_TIMEOUT_MS = Number(timeoutText);
const BYTES = 2 ** 40;

const key = await readClusterKey(keyFile);
const fail = (error: unknown): never => {
  process.stderr.write(`${error instanceof Error ? error.stack : String(error)}\n`);
  process.exit(1);
};

function createMessenger(
  name: PeerName,
  handler: TransportHandler<ControllerMessage>,
): Messenger<ControllerMessage> {
  return new Messenger({
    identity: {
      name,
      clusterKey: key,
      ...SUPPORTED_PROTOCOL,
    },
    registry: controllerRegistry,
    network: tcpNetwork,
    clock: realClock,
    log: SILENT_LOG,
    prng: createPrng(randomNumber()),
    randomBytes: (size) => randomBytes(size),
    handler,
    fail,
  });
}

const client = openCoordinator({
  coordinator,
  key,
  clock: realClock,
  network: tcpNetwork,
  sessionTimeoutMs: SESSION_TIMEOUT_MS,
});
const clientMessenger = createMessenger(peerName(`client.${randomBytes(4).toString("hex")}`), {
  receive: () => {},
  handleRequest: () => Promise.reject(new Error("unexpected request to a client")),
});
const controller = new ControllerClient({
  client,
  transport: clientMessenger,
  path: PATHS.controller,
  clock: realClock,
});
const created = await controller.request({
  type: "osdCreate",
  uuid,
  host,
  deviceClass: "",
  bytes: BYTES,
});
assert(created.type === "osdCreated", `osdCreate failed: ${JSON.stringify(created)}`);
await clientMessenger.close(0);

const { osd } = created;
const name = peerName(`osd.${osd}`);
// OsdMembership needs the messenger's address, and the messenger needs its handler from
// OsdMembership.
let attached: (handler: TransportHandler<ControllerMessage>) => void = () => {};
const handler = new Promise<TransportHandler<ControllerMessage>>((resolve) => {
  attached = resolve;
});
const messenger = createMessenger(name, {
  receive: async (received) => (await handler).receive(received),
  handleRequest: async (received, context) => (await handler).handleRequest(received, context),
});
const address = await messenger.listen("127.0.0.1:0");
let wasUp = false;
const member: OsdMembership = new OsdMembership({
  osd,
  uuid,
  nonce: randomNumber(),
  host,
  deviceClass: "",
  bytes: BYTES,
  version: "0",
  address,
  heartbeatAddress: address,
  graceMs: 5_000,
  client,
  clock: realClock,
  log: SILENT_LOG,
  network: tcpNetwork,
  attach: (given) => {
    attached(given);
    return messenger;
  },
  connectivity: messenger,
  pgPeers: () => new Set(),
  onMap: (map) => {
    process.stdout.write(`epoch ${map.epoch} ${performance.timeOrigin + performance.now()}\n`);
    const { isUp } = member;
    if (isUp && !wasUp) process.stdout.write(`${name} up\n`);
    wasUp = isUp;
  },
  fail,
});
process.on("SIGTERM", () => {
  member.close().then(() => process.exit(0), fail);
});
