import { randomBytes } from "node:crypto";
import { beforeEach, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { createAlertPublisher } from "../../../cluster/coordination/alert-publisher.ts";
import { registerDaemon } from "../../../cluster/coordination/registration.ts";
import { jobReport } from "../../../cluster/message/job-report.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import type { ControllerEvent } from "../../../controller/core/controller-state.ts";
import { ControllerTerm } from "../../../controller/daemon/controller-term.ts";
import { startGatewayJobs } from "../../../gateway/jobs/gateway-jobs.ts";
import {
  ACL,
  type Controller,
  changeHost,
  MapFixture,
  publicationOf,
} from "../../cluster/coordination/map-fixture.ts";
import { ADDRESSES } from "../../cluster/zookeeper/client/client-fixture.ts";

let fixture: MapFixture;
beforeEach(async () => {
  fixture = await MapFixture.start();
});

interface RunningTerm {
  readonly term: ControllerTerm;
  readonly elected: Controller;
  readonly events: ControllerEvent[];
  readonly failures: unknown[];
  lostCount: number;
}

/** Starts a term for an elected candidate. */
async function startTerm(elected?: Controller): Promise<RunningTerm> {
  const winner = elected ?? (await fixture.controller());
  const events: ControllerEvent[] = [];
  const failures: unknown[] = [];
  const term = new ControllerTerm({
    client: winner.client,
    check: assertDefined(winner.election.check(), "the election check"),
    log: fixture.log,
    randomBytes,
    submit: (event) => events.push(event),
    onLost: () => {
      running.lostCount += 1;
    },
    fail: (error) => failures.push(error),
  });
  const running: RunningTerm = { term, elected: winner, events, failures, lostCount: 0 };
  return running;
}

async function startLoadedTerm(elected?: Controller): Promise<RunningTerm> {
  const running = await startTerm(elected);
  await fixture.untilTrue(() => eventsOf(running, "registrationsListed").length > 0);
  return running;
}

type EventOf<Type> = Extract<ControllerEvent, { readonly type: Type }>;

function eventsOf<Type extends ControllerEvent["type"]>(
  { events }: RunningTerm,
  type: Type,
): EventOf<Type>[] {
  return events.filter((event): event is EventOf<Type> => event.type === type);
}

function publish(running: RunningTerm): void {
  const { elected } = running;
  const { map, record, undo } = changeHost(elected.map, { host: `h${elected.map.epoch}` });
  running.term.perform({ type: "publish", map, record, undoEntries: undo.undoEntries });
  running.elected.map = map;
}

async function register(id: number, nonce: number): Promise<{ stop(): Promise<void> }> {
  const registration = registerDaemon({
    client: fixture.connect(),
    kind: "osd",
    name: `${id}`,
    daemon: { address: "a:1", nonce, host: "h", version: "0", uuid: `u${id}` },
    onFailure: () => {},
  });
  await fixture.untilTrue(() => fixture.server.nodes.has(`/kelp/osd/${id}`));
  return registration;
}

const nodeText = (path: string): string =>
  Buffer.from(fixture.server.nodes.get(path)?.data ?? []).toString("utf8");

describe("a new controller term", () => {
  test("loads the newest map, the request history and the mutes", async () => {
    const before = await fixture.controller();
    await fixture.publish(before, 2);
    const third = changeHost(before.map);
    const record = { ...third.record, requests: ["r1", "r2"] };
    await fixture.until(before.publisher.publish({ ...third, record }));
    const mute = { code: "OSD_DOWN", isSticky: true };
    fixture.server.change("/kelp/mutes", utf8(JSON.stringify([mute])));
    await fixture.depose(before);
    const running = await startLoadedTerm();
    const [elected] = eventsOf(running, "elected");
    expect(elected).toMatchObject({ map: { epoch: 3, digest: third.map.digest }, oldestEpoch: 1 });
    expect(elected?.requests.at(-1)).toEqual({ requests: ["r1", "r2"], epoch: 3 });
    expect(elected?.mutes).toMatchObject([mute]);
  });

  test("refuses a map without the baseline features", async () => {
    const elected = await fixture.controller();
    const old = publicationOf(elected.map, { ...elected.map, features: new Set(["pg-split"]) }, "");
    await fixture.until(elected.publisher.publish(old));
    const running = await startTerm(elected);
    await fixture.untilTrue(() => running.failures.length > 0);
    expect(running).toMatchObject({ events: [], failures: [{ code: "UPGRADE_UNFINISHED" }] });
  });

  test("warns about and ignores unreadable mutes", async () => {
    fixture.server.change("/kelp/mutes", utf8("{"));
    const running = await startLoadedTerm();
    expect(eventsOf(running, "elected")).toMatchObject([{ mutes: [] }]);
    expect(fixture.logLines).toEqual([expect.stringMatching(/^warn: .*mutes/)]);
  });

  test("lists all registrations before reporting changes", async () => {
    await register(3, 33);
    const five = await register(5, 55);
    const running = await startLoadedTerm();
    await register(7, 77);
    await fixture.untilTrue(() => eventsOf(running, "sessionChanged").length === 1);
    await fixture.until(five.stop());
    await fixture.untilTrue(() => eventsOf(running, "sessionChanged").length === 2);
    expect(running.events.map(({ type }) => type)).toEqual([
      "elected",
      "registrationsListed",
      "jobAlertsChanged",
      "sessionChanged",
      "sessionChanged",
    ]);
    expect(eventsOf(running, "registrationsListed")[0]?.registrations).toEqual(
      new Map([
        [osdId(3), { nonce: 33 }],
        [osdId(5), { nonce: 55 }],
      ]),
    );
    expect(eventsOf(running, "sessionChanged")).toEqual([
      { type: "sessionChanged", osd: 7, registration: { nonce: 77 } },
      { type: "sessionChanged", osd: 5, registration: undefined },
    ]);
  });

  test("ignores registrations that are not OSD IDs", async () => {
    await fixture.until(fixture.connect().create("/kelp/osd/x", utf8("?"), { acl: ACL }));
    const running = await startLoadedTerm();
    expect(eventsOf(running, "registrationsListed")).toEqual([
      { type: "registrationsListed", registrations: new Map() },
    ]);
  });
});

describe("an active controller term", () => {
  test("publishes epochs and reports each one", async () => {
    const running = await startLoadedTerm();
    publish(running);
    await fixture.untilTrue(() => eventsOf(running, "published").length === 1);
    publish(running);
    await fixture.untilTrue(() => eventsOf(running, "published").length === 2);
    expect(fixture.server.nodes.has("/kelp/map/inc/2")).toBe(true);
    expect(running.lostCount).toBe(0);
  });

  test("trims old epochs and reports the oldest remaining one", async () => {
    const elected = await fixture.controller({ checkpointEpochs: 5 });
    await fixture.publish(elected, 20);
    const running = await startLoadedTerm(elected);
    running.term.perform({ type: "trim", below: epoch(11) });
    await fixture.untilTrue(() => eventsOf(running, "trimmed").length === 1);
    const [trimmed] = eventsOf(running, "trimmed");
    expect(trimmed?.oldestEpoch).toBeGreaterThan(1);
    expect(trimmed?.oldestEpoch).toBeLessThanOrEqual(11);
    expect(fixture.server.nodes.has("/kelp/map/inc/1")).toBe(false);
  });

  test("stores the newest mutes despite lost responses", async () => {
    const running = await startLoadedTerm();
    let count = 0;
    fixture.server.losesReply = ({ op }) => {
      if (op !== "multi") return false;
      count += 1;
      return count <= 2;
    };
    const mutes = (code: string) => [
      { code, isSticky: false, untilWallMs: undefined, count: undefined, severity: undefined },
    ];
    for (const code of ["A", "B", "C", "D"]) {
      running.term.perform({ type: "storeMutes", mutes: mutes(code) });
    }
    await fixture.advanceClock(10_000);
    expect(JSON.parse(nodeText("/kelp/mutes"))).toEqual([{ code: "D", isSticky: false }]);
    expect(count).toBeLessThan(6);
  });

  test("writes events to the cluster log", async () => {
    const running = await startLoadedTerm();
    running.term.perform({ type: "event", level: "info", text: "hello", wallMs: 5 });
    await fixture.untilTrue(() => fixture.server.children("/kelp/event").length === 1);
  });
});

describe("a controller term ends", () => {
  test("when a publish finds its election znode gone", async () => {
    const running = await startLoadedTerm();
    fixture.server.change(running.elected.election.ownPath ?? "", undefined);
    publish(running);
    await fixture.untilTrue(() => running.lostCount > 0);
    expect(fixture.server.nodes.has("/kelp/map/inc/1")).toBe(false);
    expect(eventsOf(running, "published")).toEqual([]);
  });

  test("when storing mutes or trimming finds its election znode gone", async () => {
    const elected = await fixture.controller({ checkpointEpochs: 5 });
    await fixture.publish(elected, 20);
    const running = await startLoadedTerm(elected);
    fixture.server.change(elected.election.ownPath ?? "", undefined);
    running.term.perform({ type: "storeMutes", mutes: [] });
    await fixture.untilTrue(() => running.lostCount === 1);
    running.term.perform({ type: "trim", below: epoch(11) });
    await fixture.untilTrue(() => running.lostCount === 2);
    expect(fixture.server.nodes.has("/kelp/map/inc/1")).toBe(true);
    expect(running.failures).toEqual([]);
  });

  test("on request, after which it reports and writes nothing", async () => {
    const running = await startLoadedTerm();
    running.term.end();
    const eventCount = running.events.length;
    publish(running);
    await register(3, 33);
    await fixture.advanceClock(3_000);
    expect([running.term.isOver, running.events.length, running.lostCount]).toEqual([
      true,
      eventCount,
      0,
    ]);
    expect(fixture.server.nodes.has("/kelp/map/inc/1")).toBe(false);
  });

  test("on request, even before it has loaded the map", async () => {
    const running = await startTerm();
    running.term.end();
    await fixture.advanceClock(3_000);
    expect(running.events).toEqual([]);
  });
});

describe("losing the coordinator for longer than the session timeout", () => {
  const OUTAGE_MS = 30_000;

  test("during startup ends the term but not the process", async () => {
    const running = await startTerm();
    for (const address of ADDRESSES) await fixture.kill(address);
    await fixture.advanceClock(OUTAGE_MS);
    expect(running.failures).toEqual([]);
    expect(eventsOf(running, "elected")).toEqual([]);
    expect(running.lostCount).toBe(1);
  });

  test("during a trim ends the term but not the process", async () => {
    const elected = await fixture.controller({ checkpointEpochs: 5 });
    await fixture.publish(elected, 20);
    const running = await startLoadedTerm(elected);
    running.term.perform({ type: "trim", below: epoch(11) });
    for (const address of ADDRESSES) await fixture.kill(address);
    await fixture.advanceClock(OUTAGE_MS);
    expect(running.failures).toEqual([]);
    expect(running.lostCount).toBe(1);
  });
});

test("a corrupt map history is fatal", async () => {
  const before = await fixture.controller();
  await fixture.publish(before, 3);
  await fixture.depose(before);
  const elected = await fixture.controller();
  fixture.server.nodes.delete("/kelp/map/inc/2");
  const running = await startTerm(elected);
  await fixture.untilTrue(() => running.failures.length > 0);
  expect(running.failures).toMatchObject([{ code: "MAP_CORRUPT" }]);
});

test("S2: ignores a disk alert in a server's report", async () => {
  const running = await startLoadedTerm();
  const { client } = running.elected;
  const alert = { code: "DISK_FAILED", count: 1, details: ["osd.1"] } as const;
  const forged = encode(jobReport, { alerts: [{ ...alert, details: ["osd.2"] }] });
  await fixture.until(client.create("/kelp/job"));
  await fixture.until(client.create("/kelp/job/controller.a", forged));
  for (const path of ["/kelp/alert", "/kelp/job", "/kelp/metrics-nbd", "/kelp/metrics-nfs"])
    createAlertPublisher({ client, log: fixture.log }, "b", path)([alert]);
  await fixture.advanceClock(1_000);
  expect(eventsOf(running, "jobAlertsChanged").at(-1)?.alerts).toEqual([alert]);
});

test.each(["alert", "job", "metrics-nbd", "metrics-nfs"])(
  "reports any number of failing jobs in /kelp/%s",
  async (directory) => {
    const running = await startLoadedTerm();
    const session = { client: running.elected.client, log: fixture.log };
    const alert = { code: "JOB_FAILED", count: 1, details: ["timeout"] };
    createAlertPublisher(session, "a", `/kelp/${directory}`)(Array(1_000).fill(alert));
    await fixture.advanceClock(1_000);
    expect(eventsOf(running, "jobAlertsChanged").at(-1)?.alerts).toMatchObject([
      { code: "JOB_FAILED", count: 1_000 },
    ]);
  },
);

test("logs each undecodable alert once, however often the others change", async () => {
  const { client } = (await startLoadedTerm()).elected;
  await fixture.until(client.create("/kelp/job"));
  for (const name of ["a", "b", "c"]) {
    await fixture.until(client.create(`/kelp/job/${name}`, utf8("?")));
    await fixture.advanceClock(1_000);
  }
  expect(fixture.logLines).toHaveLength(3);
});

test("reports a failing gateway job until a retry succeeds", async () => {
  const running = await startLoadedTerm();
  const alerts = () => eventsOf(running, "jobAlertsChanged").at(-1)?.alerts;
  let isBroken = true;
  const run = async () => {
    if (isBroken) throw new Error("corrupt");
  };
  const fail = (error: unknown) => running.failures.push(error);
  const jobRunner = startGatewayJobs(
    { client: running.elected.client, log: fixture.log, name: "a", label: "h1", fail },
    [{ name: "gc", deletesData: false, intervalMs: 3_600_000, failureCode: "GC_FAILED", run }],
  );
  await fixture.advanceClock(1_000);
  expect(alerts()).toEqual([{ code: "GC_FAILED", count: 1, details: ["gc (h1): corrupt"] }]);
  isBroken = false;
  await fixture.advanceClock(6_000);
  expect([alerts(), running.failures]).toEqual([[], []]);
  await fixture.until(jobRunner.stop());
});

test("reports gateways, block servers and active NFS servers to the controller", async () => {
  const running = await startLoadedTerm();
  const client = fixture.connect();
  for (const [kind, name, group] of [
    ["gateway", "s3", undefined],
    ["nbd", "block", undefined],
    ["nfs", "active", { name: "g", isActive: true, failedIds: [] }],
    ["nfs", "standby", { name: "g", isActive: false, failedIds: [] }],
  ] as const) {
    const daemon = { address: "a:1", nonce: 1, host: name, version: "0", uuid: name, group };
    registerDaemon({ client, kind, name, daemon, onFailure: () => {} });
  }
  await fixture.advanceClock(1_000);
  const servers = eventsOf(running, "serversChanged").at(-1)?.servers;
  expect(servers?.map(({ host }) => host)).toEqual(["s3", "block", "active"]);
});
