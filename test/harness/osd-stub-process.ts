/**
 * An OSD process that stores no data: `node osd-stub-process.js COORDINATOR KEY_FILE UUID HOST`. It
 * allocates an id, registers, boots and sends heartbeats like a real OSD. It prints "osd.N up"
 * whenever it is marked up, and "epoch E" for every map.
 */

import { readKeyring } from "../../cluster/auth/key-file.ts";
import { assert } from "../../cluster/base/assert.ts";
import { peerName } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { withControllerClient } from "../../cluster/coordination/client-messenger.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { controllerRegistry } from "../../cluster/message/controller.ts";
import { tcpNetwork } from "../../cluster/net/tcp.ts";
import { createDeferredMessenger } from "../../cluster/runtime/deferred-messenger.ts";
import { randomNumber } from "../../cluster/runtime/machine.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { OsdMembership } from "../../osd/daemon/membership.ts";

const [coordinator = "", keyFile = "", uuid = "", host = ""] = process.argv.slice(2);
const { STUB_SESSION_TIMEOUT_MS: timeoutText = "4000" } = process.env;
const SESSION_TIMEOUT_MS = Number(timeoutText);
const BYTES = 2 ** 40;

const keyring = await readKeyring(keyFile);
const fail = (error: unknown): never => {
  process.stderr.write(`${error instanceof Error ? error.stack : String(error)}\n`);
  process.exit(1);
};

const client = openCoordinator({
  randomBytes: REAL_MACHINE.randomBytes,
  coordinator,
  keyring,
  clock: realClock,
  network: tcpNetwork,
  sessionTimeoutMs: SESSION_TIMEOUT_MS,
});
const created = await withControllerClient(
  { machine: REAL_MACHINE, client, keyring },
  (controller) =>
    controller.request({ type: "osdCreate", uuid, host, deviceClass: "", bytes: BYTES }),
);
assert(created.type === "osdCreated", `osdCreate failed: ${JSON.stringify(created)}`);

const { osd } = created;
const name = peerName(`osd.${osd}`);
const { messenger, attach } = createDeferredMessenger({
  machine: REAL_MACHINE,
  name,
  keyring,
  registry: controllerRegistry,
  log: SILENT_LOG,
  fail,
});
const address = await messenger.listen("127.0.0.1:0");
let wasUp = false;
const member: OsdMembership = new OsdMembership({
  osd,
  uuid,
  nonce: randomNumber(REAL_MACHINE),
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
  attach,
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
