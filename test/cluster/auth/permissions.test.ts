/** Every role against every message type (invariant S2). A new message type needs a row here. */
import { describe, expect, test } from "vitest";
import { deriveRoleSecrets } from "../../../cluster/auth/secrets.ts";
import { osdId, peerName } from "../../../cluster/base/ids.ts";
import { mayUseName, type Principal, ROLES, type Role } from "../../../cluster/base/principal.ts";
import { agentRegistry } from "../../../cluster/message/agent.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { controllerRegistry } from "../../../cluster/message/controller.ts";
import { clientRegistry } from "../../../cluster/message/osd-op.ts";
import type { CodecError } from "../../../cluster/wire/codec-error.ts";
import { FIRST_MESSAGE_ID, type Registry } from "../../../cluster/wire/registry.ts";
import { backupRegistry } from "../../../monitor/backup/backup-service.ts";
import { monitorRegistry } from "../../../monitor/message/registry.ts";
import { osdRegistry } from "../../../osd/pg/message/peer-messages.ts";

/** Message types, separated by white space, under the roles that may send them. */
type Table = Readonly<Record<string, string>>;

const CONTROLLER: Table = {
  "monitor admin osd gateway client nbd nfs": "renewCertificate",
  "monitor admin osd gateway nbd nfs": "reportLoad",
  "monitor admin osd": "probe connectBack queryPgs",
  "monitor admin gateway": "queryHealth audit",
  "monitor admin nbd nfs": "queryPoolDf",
  "monitor admin nfs": "queryProgress",
  "monitor osd": "osdCreate boot failure alive upThru pgTemp pgsCreated stats stopping",
  "monitor admin": `
    command preview mute unmute
    queryStatus queryOsdDf queryQuorum queryPgMap queryEpisode episode
    queryLoad load loadRecorded
    ack osdCreated rejected notController probed connectedBack commandDone impact certificate
    status health pgs osdDf poolDf progress quorum pgMap`,
};
const OBJECT_RESPONSES =
  "operationResult failed retarget backoff pgActive pgDescription pgCommandDone objectList fragment";
const OSD: Table = {
  "monitor admin gateway client nbd nfs": "operate listObjects waitForPg readFragment readReplica",
  "monitor admin": `describePg pgCommand ${OBJECT_RESPONSES}`,
  "monitor osd": `
    queryInfo info queryLog log activate activated queryMissing missing history notify notifyAck
    staleInterval replicate replicated requestAck pull pulled push pushBatch pushOmap pushed scan scanned backfillProgress discard done
    scrub scrubbed reserve reserved release lease leased failsafeFull querySpace space
    queryVersion storedVersion repairing scrubWanted scrubStatus acceptLostLog
    pullFragment pulledFragment requestVerification verification`,
};
const CLIENT: Table = {
  monitor: `operate listObjects waitForPg readFragment readReplica describePg pgCommand ${OBJECT_RESPONSES}`,
};
const MONITOR: Table = {
  monitor: `
    hello form preVote preVoteReply prepare promise nack accept accepted heartbeat heartbeatAck
    fetch chosen takeOver snapshotChunk snapshotAck
    forward forwardRejected touchSessions syncRequest syncResponse`,
};
const AGENT: Table = {
  "monitor admin": `
    queryClock inspectHost probePorts readHostFiles hostClock hostReport portOutcomes hostFiles
    startOsd killOsd addOsd shutdown queryAgent removeOsd stopOsd corruptReplica
    queryDaemons restartDaemon checkDisk addDisk leaveCluster checkServer addServer removeServer
    queryDisks disks checkReplacement newDisk replaceDisk forgetOsd resetOsd
    checkAddress checkMounts setDemoLoad queryDemoLoad demoLoad
    identifyDisk diskIdentity adoptDisk queryExposures exposures
    queryKeys installKeys advanceKeys keyStatus agentDone agentError agent daemons`,
};
const BACKUP: Table = { "monitor admin": "readBackup backupChunk" };

const MAX_SCANNED_ID = 0x0800;

function principalOf(role: Role, name = "any"): Principal {
  return { role, name, pools: [], keyId: "", isSelfIssued: false };
}

/** The error for an empty body names the message type, if the ID has one. */
function listTypes(registry: Registry<unknown>): string[] {
  const types: string[] = [];
  for (let id = FIRST_MESSAGE_ID; id < MAX_SCANNED_ID; id++) {
    try {
      registry.decode(id, new Uint8Array());
    } catch (error) {
      const { code, path } = error as CodecError;
      if (code !== "UNKNOWN_TYPE") types.push(path);
    }
  }
  return types;
}

function permittedRoles<Message>(registry: Registry<Message>, message: Message): string {
  return ROLES.filter((role) => registry.permits(principalOf(role), message)).join(" ");
}

test.each<[string, Registry<unknown>, Table]>([
  ["the controller", controllerRegistry, CONTROLLER],
  ["an OSD", osdRegistry, OSD],
  ["a client", clientRegistry, CLIENT],
  ["a monitor's peer port", monitorRegistry, MONITOR],
  ["an agent", agentRegistry, AGENT],
  ["the backup service", backupRegistry, BACKUP],
])("each role may send only its own messages to %s", (_, registry, table) => {
  const expected = Object.entries(table).flatMap(([roles, types]) =>
    (types.match(/\w+/g) ?? []).map((type) => [type, roles]),
  );
  const fields = { object: "name", steps: [], command: { type: "poolDelete" } };
  const actual = listTypes(registry).map((type) => [
    type,
    permittedRoles(registry, { type, ...fields }),
  ]);
  expect(Object.fromEntries(actual)).toEqual(Object.fromEntries(expected));
});

test("N32: an agent's credential may also read the states of the PGs", () => {
  const agent = principalOf("client", "agent.host1");
  const registry: Registry<unknown> = controllerRegistry;
  const permitted = listTypes(registry).filter((type) => registry.permits(agent, { type }));
  expect(permitted.toSorted()).toEqual(["queryPgMap", "renewCertificate"]);
});

describe("commands", () => {
  const toMessage = (command: Command, force = false) =>
    ({ type: "command", requestId: "1", author: "test", command, force }) as const;
  const pool = { name: "gateway.data", application: "s3", confirm: true };

  test.each<[Command, string]>([
    [{ type: "osdNew", uuid: "a" }, "monitor admin osd"],
    [{ type: "osdOut", osds: [osdId(1)] }, "monitor admin"],
    [{ type: "poolCreate", ...pool }, "monitor admin gateway"],
    [{ type: "poolSet", ...pool }, "monitor admin gateway"],
    [{ type: "poolSet", ...pool, name: "other" }, "monitor admin"],
    [{ type: "poolSet", ...pool, application: "" }, "monitor admin"],
    [{ type: "poolSet", ...pool, size: 1 }, "monitor admin"],
    [{ type: "poolDelete", ...pool, nameAgain: pool.name }, "monitor admin"],
    [{ type: "poolCreate", ...pool, name: "volumes", application: "block" }, "monitor admin"],
    [{ type: "blocklistAdd", address: "client.lock-1" }, "monitor admin nbd nfs"],
    [{ type: "blocklistAdd", address: "client.lock-1", durationMs: 1 }, "monitor admin"],
    [{ type: "blocklistAdd", address: "gateway.a" }, "monitor admin"],
    [{ type: "blocklistRemove", address: "client.lock-1" }, "monitor admin"],
  ])("%j is allowed for: %s", (command, roles) => {
    expect(permittedRoles(controllerRegistry, toMessage(command))).toBe(roles);
    expect(permittedRoles(controllerRegistry, toMessage(command, true))).toBe("monitor admin");
  });

  test("a credential named osd.N can claim only that ID", () => {
    const pinned = principalOf("osd", "osd.3");
    const claims = [osdId(3), osdId(4), undefined].map((osd) =>
      controllerRegistry.permits(pinned, toMessage({ type: "osdNew", uuid: "a", osd })),
    );
    expect(claims).toEqual([true, false, false]);
    const create = { type: "osdCreate", uuid: "a", host: "a", deviceClass: "", bytes: 1 } as const;
    expect(controllerRegistry.permits(pinned, create)).toBe(false);
  });
});

test.each<[Role, string, string]>([
  ["monitor", "any", "mon.1 controller.a osd.3 osd.4 gateway.a client.a"],
  ["admin", "any", "client.a"],
  ["osd", "any", "osd.3 osd.4 client.a"],
  ["osd", "osd.3", "osd.3 client.a"],
  ["gateway", "any", "gateway.a client.a"],
  ["client", "osd.3", "client.a"],
  ["nbd", "any", "client.a"],
  ["nfs", "any", "client.a"],
])("the %s credential %s may use the peer names %s", (role, name, expected) => {
  const names = ["mon.1", "controller.a", "osd.3", "osd.4", "gateway.a", "client.a"];
  const allowed = names.filter((each) => mayUseName(principalOf(role, name), peerName(each)));
  expect(allowed.join(" ")).toBe(expected);
});

test.each<[Role, string]>([
  ["monitor", "readerPassword"],
  ["admin", "readerPassword"],
  ["osd", "readerPassword osdPassword"],
  ["gateway", "userRecords userClaims customerKeys dashboardOrigin readerPassword gatewayPassword"],
  ["client", "readerPassword"],
  ["nbd", "readerPassword nbdPassword"],
  ["nfs", "readerPassword nfsPassword"],
])("the file of the %s role holds only these secrets: %s", (role, expected) => {
  expect([...deriveRoleSecrets(new Uint8Array(32), role).keys()].join(" ")).toBe(expected);
});
