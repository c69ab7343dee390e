import { beforeEach, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { epoch, osdId, peerName } from "../../../cluster/base/ids.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import { MAX_OUTSTANDING_REQUESTS } from "../../../controller/daemon/controller.ts";
import { SETTINGS } from "../core/controller-harness.ts";
import { addressOf, ControllerFixture } from "./controller-fixture.ts";

const NOOUT = { type: "flagSet", flags: ["noout"] } as const;
const UNSET = { type: "flagUnset", flags: ["noout"] } as const;
const [FIRST, SECOND] = [peerName("mon.1"), peerName("mon.2")];

let fixture: ControllerFixture;
beforeEach(async () => {
  fixture = await ControllerFixture.open();
});

describe("a controller", () => {
  test("creates the initial map and executes commands when it leads", async () => {
    const { controller } = await fixture.leader();
    const response = await fixture.sendCommand(fixture.createClient(), NOOUT);
    expect(response).toMatchObject({ type: "commandDone", epoch: 2 });
    expect(controller.state.leader?.pipeline.published.epoch).toBe(2);
    expect(fixture.server.nodes.has("/kelp/map/inc/2")).toBe(true);
  });

  test("responds notController when it does not lead", async () => {
    await fixture.leader();
    const { controller } = await fixture.run(SECOND);
    const transport = fixture.messenger(peerName("client.1"));
    transport.route(SECOND, addressOf(SECOND));
    const message = { type: "queryHealth" } as const;
    const response = await fixture.until(transport.request(SECOND, { message }));
    expect([controller.isLeading, response.message.type]).toEqual([false, "notController"]);
  });

  test("takes over after session expiry with all acknowledged changes", async () => {
    const first = await fixture.leader();
    const second = await fixture.run(SECOND);
    const operator = fixture.createClient();
    const command = {
      type: "command",
      requestId: "mine",
      author: "ops",
      command: { type: "osdNew", uuid: "a" },
    } as const;
    const done = await fixture.until(operator.request(command));
    expect(done).toMatchObject({ epoch: 2, json: '{"osd":0}' });
    expect(await fixture.until(operator.request(command))).toEqual(done);
    fixture.networkOf(first.client).close();
    fixture.server.expire(first.client.sessionId);
    await fixture.untilTrue(() => second.controller.isLeading);
    expect(await fixture.until(operator.request(command))).toEqual(done);
    expect(await fixture.sendCommand(operator, NOOUT)).toMatchObject({ epoch: 3 });
    fixture.networkOf(first.client).open();
    await fixture.untilTrue(() => !first.controller.isLeading);
    // The deposed controller may have answered the earlier retry from its memory.
    expect(await fixture.until(operator.request(command))).toEqual(done);
    expect([first.failures, second.failures]).toEqual([[], []]);
  });

  test("can undo any retained command that its predecessor executed", async () => {
    const first = await fixture.leader();
    const second = await fixture.run(SECOND);
    const operator = fixture.createClient();
    await fixture.sendCommand(operator, NOOUT);
    for (let count = 0; count < 40; count++) {
      const type = count % 2 === 0 ? "flagSet" : "flagUnset";
      await fixture.sendCommand(operator, { type, flags: ["noin"] });
    }
    fixture.networkOf(first.client).close();
    fixture.server.expire(first.client.sessionId);
    await fixture.untilTrue(() => second.controller.isLeading);
    const undo = (of: number) => fixture.sendCommand(operator, { type: "undo", epoch: epoch(of) });
    expect(await undo(2)).toMatchObject({ type: "commandDone", text: "undid epoch 2" });
    expect(second.controller.state.leader?.pipeline.published.flags.size).toBe(0);
    expect(await undo(99)).toMatchObject({ type: "rejected", code: "NOT_FOUND" });
  });

  test("that is deposed while publishing lets its successor answer the retried command", async () => {
    const first = await fixture.leader();
    const second = await fixture.run(SECOND);
    const operator = fixture.createClient();
    await fixture.sendCommand(operator, UNSET);
    await fixture.advanceClock(2_000); // The cluster log is written with multi requests too.
    let isLost = false;
    fixture.server.losesReply = ({ op }) => {
      if (op !== "multi" || isLost) return false;
      isLost = true;
      fixture.server.expire(first.client.sessionId);
      fixture.networkOf(first.client).close();
      return true;
    };
    const response = await fixture.sendCommand(operator, NOOUT);
    expect(response).toMatchObject({ epoch: 2, text: expect.stringContaining("noout") });
    expect(second.controller.isLeading).toBe(true);
    expect(second.controller.state.leader?.pipeline.published.flags).toEqual(new Set(["noout"]));
  });

  test("continues its term after a reconnect", async () => {
    const { controller, client } = await fixture.leader();
    const { leader: term } = controller.state;
    fixture.server.dropConnections();
    await fixture.untilTrue(() => client.status !== "connected");
    await fixture.untilTrue(() => client.status === "connected");
    await fixture.advanceClock(1_000);
    expect(controller.state.leader).toBe(term);
    expect(await fixture.sendCommand(fixture.createClient(), NOOUT)).toMatchObject({ epoch: 2 });
  });

  test("resumes publishing when the coordinator is back", async () => {
    await fixture.leader();
    const operator = fixture.createClient();
    await fixture.sendCommand(operator, UNSET);
    fixture.server.rejectsSessions = true;
    fixture.server.dropConnections();
    const command = { type: "command", requestId: "a", author: "ops", command: NOOUT } as const;
    const requesting = operator.request(command);
    requesting.catch(() => {});
    await fixture.advanceClock(3_000);
    expect(fixture.server.nodes.has("/kelp/map/inc/2")).toBe(false);
    fixture.server.rejectsSessions = false;
    expect(await fixture.until(requesting)).toMatchObject({ type: "commandDone", epoch: 2 });
  });

  test("hands over immediately when it is closed", async () => {
    const first = await fixture.leader();
    const second = await fixture.run(SECOND);
    const fromMs = fixture.clock.nowMs();
    await fixture.until(first.controller.close());
    await fixture.untilTrue(() => second.controller.isLeading);
    expect(fixture.clock.nowMs() - fromMs).toBeLessThan(500);
    expect(await fixture.sendCommand(fixture.createClient(), NOOUT)).toMatchObject({ epoch: 2 });
  });

  test("calls onLeading when its term starts and ends", async () => {
    const calls: boolean[] = [];
    const { controller } = await fixture.leader({
      onLeading: (isLeading) => calls.push(isLeading),
    });
    expect(calls).toEqual([true]);
    await fixture.until(controller.close());
    expect(calls).toEqual([true, false]);
  });

  test("limits outstanding requests while it cannot publish", async () => {
    let handler: TransportHandler<ControllerMessage> | undefined;
    const { controller } = await fixture.leader({
      attach: (given) => {
        handler = given;
        return fixture.messenger(FIRST);
      },
    });
    await fixture.untilTrue(() => controller.state.leader?.pipeline.published.epoch === 1);
    fixture.server.rejectsSessions = true;
    fixture.server.dropConnections();
    const command = { type: "command", requestId: "a", author: "ops", command: NOOUT } as const;
    const outcomes = new Map<string, number>();
    const count = (key: string) => outcomes.set(key, (outcomes.get(key) ?? 0) + 1);
    const request = () =>
      assertDefined(handler, "a handler")
        .handleRequest(
          { from: peerName("client.1"), message: command, payload: EMPTY_BYTES },
          { signal: new AbortController().signal, deadlineMs: 1e9 },
        )
        .then(
          ({ message }) => count(message.type),
          (error: unknown) => count(error instanceof ClusterError ? error.code : "?"),
        );
    for (let index = 0; index < MAX_OUTSTANDING_REQUESTS + 10; index++) void request();
    await fixture.advanceClock(1_000);
    expect(outcomes).toEqual(new Map([["OVERLOADED", 10]]));
    fixture.server.rejectsSessions = false;
    await fixture.untilTrue(() => outcomes.get("commandDone") === MAX_OUTSTANDING_REQUESTS);
    await fixture.until(request());
    expect(outcomes.get("commandDone")).toBe(MAX_OUTSTANDING_REQUESTS + 1);
  });

  test("processes events in order when its queue overflows", async () => {
    const { controller } = await fixture.run(SECOND);
    const { state } = controller;
    const submit = (id: number) =>
      controller.submit({ type: "damageChanged", damage: [`${id}`], losses: [] });
    for (let id = 1; id <= 3 * MAX_OUTSTANDING_REQUESTS; id++) submit(id);
    const ids: number[] = [];
    await fixture.untilTrue(() => {
      const id = Number(state.damage[0] ?? 0);
      if (ids.at(-1) !== id) {
        ids.push(id);
        // Keep submitting while it catches up.
        if (ids.length < 30) submit(100_000 + ids.length);
      }
      return id === 100_029;
    });
    expect(ids).toEqual(ids.toSorted((left, right) => left - right));
  });

  test("marks an OSD down if it has no session and refuses a probe", async () => {
    const { controller } = await fixture.leader();
    await fixture.createOsds(fixture.createClient(), 0);
    const osd = await fixture.osd(0);
    await fixture.untilTrue(() => osd.member.isUp);
    await fixture.until(osd.messenger.close(0));
    fixture.server.expire(osd.client.sessionId);
    fixture.networkOf(osd.client).close();
    const fromMs = fixture.clock.nowMs();
    const isUp = () => controller.state.leader?.pipeline.published.osds.get(osdId(0))?.up;
    await fixture.untilTrue(() => isUp() === false, 20_000);
    expect(fixture.clock.nowMs() - fromMs).toBeLessThan(6_000);
  });

  test("drops the route to an OSD after each probe", async () => {
    const routes: (string | undefined)[] = [];
    await fixture.leader({
      attach: (handler) => {
        const messenger = fixture.messenger(FIRST, handler);
        fixture.until(messenger.listen(addressOf(FIRST))).catch(() => {});
        const route = messenger.route.bind(messenger);
        messenger.route = (peer, address) => {
          routes.push(address);
          route(peer, address);
        };
        return messenger;
      },
    });
    await fixture.createOsds(fixture.createClient(), 0);
    const osd = await fixture.osd(0);
    await fixture.untilTrue(() => osd.member.isUp);
    routes.length = 0;
    fixture.server.expire(osd.client.sessionId);
    fixture.networkOf(osd.client).close();
    await fixture.untilTrue(() => routes.length >= 4);
    const address = addressOf(peerName("osd.0"));
    expect(routes.slice(0, 4)).toEqual([address, undefined, address, undefined]);
  });

  test("survives balancer failures", async () => {
    let planCount = 0;
    const { failures } = await fixture.leader({
      settings: { ...SETTINGS, balancerInterval: 1_000, maxMisplacedRatio: 1 },
      balance: () => {
        planCount += 1;
        return Promise.reject(new ClusterError("INTERRUPTED", "no"));
      },
    });
    const operator = fixture.createClient();
    await fixture.createOsds(operator, 0);
    await fixture.sendCommand(operator, { type: "osdIn", osds: [osdId(0)] });
    const pool = { name: "rbd", pgNum: 1, size: 1, minSize: 1, application: "", confirm: true };
    await fixture.sendCommand(operator, { type: "poolCreate", ...pool });
    await fixture.advanceClock(10_000);
    expect(planCount).toBeGreaterThan(2);
    expect(failures).toEqual([]);
    expect(fixture.logLines).toContain("warn: the balancer failed");
  });
});
