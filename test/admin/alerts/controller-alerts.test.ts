/** The alerts of a controller, in virtual time (invariant A12). */
import { expect, test, vi } from "vitest";
import { AlertState, EMPTY_RECORD } from "../../../admin/alerts/alert-state.ts";
import { startAlerts } from "../../../admin/alerts/controller-alerts.ts";
import { parseDestination } from "../../../admin/alerts/destination.ts";
import { updateDestinations } from "../../../admin/alerts/destination-store.ts";
import { type Incident, NO_ACTION, quorumIncident } from "../../../admin/view/incidents.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import {
  announce,
  MAX_ANNOUNCEMENTS_PER_TOPIC,
  type Topic,
} from "../../../cluster/coordination/announcements.ts";
import {
  ALERT_DELIVERY_PATH,
  ALERT_DESTINATIONS_PATH,
  ANNOUNCEMENTS_PATH,
} from "../../../cluster/coordination/paths.ts";
import { JobRunner } from "../../../cluster/jobs/job-runner.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { KEYRING, MapFixture } from "../../cluster/coordination/map-fixture.ts";

function incident(id: string, fields: Partial<Incident> = {}): Incident {
  return { ...quorumIncident([]), id, severity: "HEALTH_WARN", ...fields };
}

const DISK = incident("osd:1", { codes: ["DISK_FAILING"] });

/** Starts a controller with the destinations a and b. */
async function setUp(url = "https://example.com") {
  const fixture = await MapFixture.start();
  const session = { client: fixture.connect(), keyring: KEYRING, machine: REAL_MACHINE };
  const setDestinations = (...ids: string[]) =>
    fixture.until(
      updateDestinations(session, () => ids.map((id) => parseDestination({ id, name: id, url }))),
    );
  await setDestinations("a", "b");
  const view = { incidents: [] as Incident[], isComplete: true, pendingCodes: [] as string[] };
  const receivers = new Map<string, "fails" | "hangs">();
  let attempts: string[] = [];
  /** The announcements that b has accepted. */
  const announced: string[] = [];
  let jobs: JobRunner | undefined;
  const failOver = () => {
    jobs?.stop();
    jobs = new JobRunner({ clock: fixture.clock, log: fixture.log, label: "controller" });
    startAlerts({
      hasJournal: false,
      ...session,
      jobs,
      observe: async () => view,
      async sendMessage({ name }, { incidents, announcements = [] }) {
        if (name === "a") attempts.push(incidents.map(({ event, id }) => `${event} ${id}`).join());
        if (receivers.get(name) === "fails") throw new Error("refused");
        if (receivers.get(name) === "hangs") await new Promise(() => {});
        if (name === "b") announced.push(...announcements.map(({ headline }) => headline));
      },
    });
  };
  failOver();
  /** Returns the messages that were sent to a. */
  const pass = async (seconds: number, ...incidents: Incident[]) => {
    view.incidents = incidents;
    attempts = [];
    await fixture.advanceClock(seconds * 1_000);
    return attempts;
  };
  const codes = () => jobs?.alerts.map(({ code }) => code);
  const damage = (path: string) => fixture.until(session.client.setData(path, utf8("damaged")));
  const listRecords = () => fixture.until(session.client.getChildren(ALERT_DELIVERY_PATH));
  const publish = (topic: Topic, text: string) =>
    fixture.until(announce(session.client, topic, text));
  return {
    publish,
    announced,
    session,
    network: fixture.networkOf(session.client),
    view,
    receivers,
    failOver,
    pass,
    codes,
    damage,
    setDestinations,
    listRecords,
  };
}

test("sends one message when an incident opens, worsens and ends", async () => {
  const { pass } = await setUp();
  const critical = { ...DISK, severity: "HEALTH_ERR" } as const;
  expect(await pass(60, DISK)).toEqual(["opened osd:1"]);
  expect(await pass(20, critical)).toEqual([]);
  expect(await pass(60, { ...DISK, codes: ["DISK_FAILED"] })).toEqual(["worsened osd:1"]);
  expect(await pass(60, critical)).toEqual(["worsened osd:1"]);
  expect([await pass(90, DISK), await pass(90, critical)]).toEqual([[], []]);
  expect(await pass(200)).toEqual(["resolved osd:1"]);
});

test("reports each stage of a filling cluster once", async () => {
  const { pass } = await setUp();
  const reach = (code: string) => pass(60, incident("capacity", { codes: [code] }));
  expect(await reach("CAPACITY_FORECAST")).toEqual(["opened capacity"]);
  expect(await reach("OSD_NEARFULL")).toEqual(["worsened capacity"]);
  expect(await reach("OSD_BACKFILLFULL")).toEqual(["worsened capacity"]);
  expect([await reach("OSD_NEARFULL"), await reach("OSD_BACKFILLFULL")]).toEqual([[], []]);
});

test("ignores brief incidents", async () => {
  const { pass } = await setUp();
  for (let round = 0; round < 3; round++)
    expect([await pass(30, DISK), await pass(70)]).toEqual([[], []]);
});

test.each([{ isMuted: true }, { isExpected: true }, { nextStep: NO_ACTION }])(
  "%o neither opens nor ends an incident",
  async (fields) => {
    const { pass } = await setUp();
    expect(await pass(120, { ...DISK, ...fields })).toEqual([]);
    expect(await pass(60, DISK)).toHaveLength(1);
    expect(await pass(120, { ...DISK, ...fields })).toEqual([]);
  },
);

test("reports fast flapping once, and dampens slow flapping", async () => {
  const { pass } = await setUp();
  const flap = async (seconds: number) => {
    const sent = [];
    for (let round = 0; round < 6; round++)
      sent.push(...(await pass(seconds, DISK)), ...(await pass(seconds)));
    return sent;
  };
  expect(await flap(20)).toEqual(["opened osd:1"]);
  expect(await flap(90)).toEqual(["resolved osd:1", "opened osd:1"]);
});

test("puts simultaneous incidents in one message", async () => {
  const { pass } = await setUp();
  await pass(10, DISK);
  const many = Array.from({ length: 300 }, (_, index) => incident(`${index}`));
  expect(await pass(120, DISK, ...many)).toHaveLength(1);
  expect(await pass(120)).toHaveLength(1);
});

test("does not end the incident of a disk that a dead host may hide", async () => {
  const { pass } = await setUp();
  await pass(60, DISK);
  expect(await pass(200, incident("host:h1"))).toEqual(["opened host:h1"]);
  expect(await pass(200, DISK)).toEqual(["resolved host:h1,ongoing osd:1"]);
});

test("reminds daily, although each controller's clock has another origin", () => {
  const observation = { incidents: [DISK], isComplete: true, pendingCodes: [] };
  let state = new AlertState(EMPTY_RECORD);
  let originMs = 0;
  const days = [];
  for (let timeMs = 0; timeMs < 2.5 * DAY_MS; timeMs += 20_000) {
    if (timeMs % (DAY_MS / 4) === 0) {
      state = new AlertState(state.record);
      originMs = 100 * DAY_MS - originMs;
    }
    state.observe(observation, originMs + timeMs);
    if (!state.isDue) continue;
    state.markDelivered(state.listNotices());
    days.push((timeMs / DAY_MS).toFixed(1));
  }
  expect(days).toEqual(["0.0", "1.0", "2.0"]);
});

test("reminds of a lost quorum, but not of an OSD whose data is rebuilt", () => {
  const isReminded = (open: Incident) => {
    const state = new AlertState(EMPTY_RECORD);
    state.markDelivered([{ ...open, event: "opened" }]);
    state.record = { ...state.record, quietMs: DAY_MS };
    state.observe({ incidents: [open], isComplete: true, pendingCodes: [] }, 0);
    return state.isDue;
  };
  expect([quorumIncident([]), incident("osd:1")].map(isReminded)).toEqual([true, false]);
});

test("a failover repeats only the message in flight", async () => {
  const { pass, failOver, receivers } = await setUp();
  receivers.set("a", "hangs");
  expect(await pass(60, DISK)).toEqual(["opened osd:1"]);
  receivers.clear();
  failOver();
  expect(await pass(10, DISK)).toEqual(["opened osd:1"]);
  failOver();
  expect(await pass(120, DISK)).toEqual([]);
});

test("a new controller ends nothing that it cannot know yet", async () => {
  const { pass, failOver, view } = await setUp();
  await pass(60, DISK);
  failOver();
  view.isComplete = false;
  expect(await pass(120)).toEqual([]);
  view.isComplete = true;
  expect(await pass(20)).toEqual([]);
  view.pendingCodes = [...DISK.codes];
  expect(await pass(120)).toEqual([]);
  view.pendingCodes = [];
  expect(await pass(120)).toEqual(["resolved osd:1"]);
});

test("a controller without a quorum neither opens nor ends an incident", async () => {
  const { pass, session } = await setUp();
  await pass(60, DISK);
  const status = vi.spyOn(session.client, "status", "get").mockReturnValue("disconnected");
  expect(await pass(120, incident("slow_ops"))).toEqual([]);
  status.mockRestore();
  expect(await pass(120, DISK)).toEqual([]);
});

test("retries with backoff, and reports an incident that ended during the outage", async () => {
  const { pass, failOver, receivers, codes } = await setUp();
  const failure = incident("alert_failed", { codes: ["ALERT_FAILED"] });
  receivers.set("a", "fails");
  await pass(50, DISK);
  expect(await pass(400, DISK, failure)).toHaveLength(5);
  failOver();
  await pass(100, failure);
  expect(codes()).toEqual(["ALERT_FAILED"]);
  receivers.clear();
  expect(await pass(300)).toEqual(["resolved osd:1"]);
  expect(codes()).toEqual([]);
});

test("a receiver that hangs delays no other, and can be removed", async () => {
  const { pass, receivers, setDestinations, listRecords } = await setUp();
  receivers.set("b", "hangs");
  expect([await pass(60, DISK), await pass(70)]).toEqual([["opened osd:1"], ["resolved osd:1"]]);
  await setDestinations();
  expect(await pass(200, DISK)).toEqual([]);
  expect((await listRecords()).children).toEqual([]);
});

test("reports damaged records, and keeps sending", async () => {
  const { pass, failOver, damage, codes } = await setUp();
  await pass(60, DISK);
  await damage(`${ALERT_DELIVERY_PATH}/a`);
  failOver();
  expect((await pass(120, DISK)).join()).toMatch(/opened osd:1.*alert-record/);
  await damage(ALERT_DESTINATIONS_PATH);
  expect(await pass(120)).toEqual(["resolved osd:1"]);
  expect(codes()).toEqual(["ALERT_FAILED"]);
});

test("sends a heartbeat every minute, without incidents", async () => {
  const { pass } = await setUp("heartbeat+https://example.com");
  expect(await pass(170, DISK)).toEqual(["", "", ""]);
});

test("sends no heartbeat while the controller is cut off from the quorum", async () => {
  const { pass, network } = await setUp("heartbeat+https://example.com");
  await pass(10);
  network.close();
  expect(await pass(170)).toEqual([]);
  network.open();
  expect(await pass(50)).toEqual([""]);
});

test("sends an announcement once, across an outage of the receiver and failovers", async () => {
  const { pass, failOver, receivers, publish, announced } = await setUp();
  receivers.set("b", "fails");
  await publish("access", "new admin");
  expect(await pass(60)).toHaveLength(1);
  receivers.clear();
  for (let round = 0; round < 2; round++) {
    failOver();
    expect(await pass(60)).toEqual([]);
    expect(announced).toEqual(["new admin"]);
  }
});

test("a flood of announcements displaces neither an earlier one nor another topic", async () => {
  const { pass, receivers, publish, announced } = await setUp();
  receivers.set("b", "fails");
  await publish("mute", "first");
  for (let index = 0; index < 70; index++) {
    await publish("mute", `noise ${index}`);
    if (index === 60) await publish("access", "new admin");
  }
  receivers.clear();
  await pass(700);
  expect(announced).toHaveLength(MAX_ANNOUNCEMENTS_PER_TOPIC + 1);
  expect(announced).toEqual(expect.arrayContaining(["first", "new admin"]));
  expect(announced.at(-1)).toMatch(/noise 69\D+21/);
});

test("reports damaged announcements once, and sends later ones", async () => {
  const { pass, damage, publish, announced } = await setUp();
  await publish("mute", "before");
  await pass(40);
  await damage(ANNOUNCEMENTS_PATH);
  await pass(80);
  await publish("mute", "after");
  await pass(40);
  expect(announced).toEqual(["before", expect.stringContaining("damaged"), "after"]);
});
