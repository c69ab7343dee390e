/** The changes that need the cluster key or an admin credential (invariant A5). */
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { createAlert, removeAlert } from "../../../admin/alerts/operations.ts";
import { toErrorResponse } from "../../../admin/api/errors.ts";
import { changeMap } from "../../../admin/cluster/cluster.ts";
import { removeEndpoint, setEndpoint } from "../../../admin/cluster/endpoint.ts";
import { drainHost, enterMaintenance } from "../../../admin/cluster/hosts.ts";
import { removeOsd } from "../../../admin/cluster/osds.ts";
import { OperationContext } from "../../../admin/core/context.ts";
import { type Operation, previewOperation, runOperation } from "../../../admin/core/operation.ts";
import { removeSetting, setSetting } from "../../../admin/s3/config.ts";
import { createUser } from "../../../admin/s3/users.ts";
import type { Fields, Shape } from "../../../admin/view/json-schema.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { readAnnouncements } from "../../../cluster/coordination/announcements.ts";
import { readEndpoint } from "../../../cluster/coordination/endpoint.ts";
import { readSecurityLog } from "../../../cluster/coordination/security-log.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";

const cluster = KelpCluster.use(beforeAll, { osds: 3 });
const DENIED = { code: "DENIED" };

function callApi<F extends Fields, T>(operation: Operation<F, T>, input: Shape<F>): Promise<T> {
  return withContext({}, ({ session }) =>
    runOperation(
      new OperationContext(session, { role: "apiAdmin", author: "eve" }),
      operation,
      input,
    ),
  );
}

const send = (command: object, force = false) =>
  callApi(changeMap, { command: command as Command, force });

test("the admin API cannot allow pool deletion", async () => {
  const name = "pool-delete-allowed";
  await expect(callApi(setSetting, { who: "global", name, text: "true" })).rejects.toMatchObject(
    DENIED,
  );
  await expect(callApi(removeSetting, { who: "controller", name })).rejects.toMatchObject(DENIED);
  expect(await cluster.out("config", "get", "controller", name)).toBe("false\n");
});

test("the admin API cannot raise the limit of PGs", async () => {
  const name = "pgs-per-osd-max";
  const raised = callApi(setSetting, { who: "controller", name, text: "100000" });
  await expect(raised).rejects.toMatchObject(DENIED);
  expect(await cluster.out("config", "get", "controller", name)).toBe("250\n");
});

test("the admin API cannot change the trusted proxies through the endpoint", async () => {
  const endpoint = { name: "s3.test", port: 443 };
  const everyone = { ...endpoint, proxies: ["0.0.0.0/0"] };
  await expect(callApi(setEndpoint, everyone)).rejects.toMatchObject(DENIED);
  await callApi(setEndpoint, { ...endpoint, proxies: [] });
  await cluster.out("endpoint", "set", "--proxy", "192.0.2.1");
  onTestFinished(async () => void (await cluster.out("endpoint", "rm", "--yes")));
  expect(JSON.stringify(await readAnnouncements(cluster.client))).toContain("192.0.2.1");
  for (const proxies of [[], ["192.0.2.1", "192.0.2.2"]])
    await expect(callApi(setEndpoint, { proxies, port: 443 })).rejects.toMatchObject(DENIED);
  await expect(callApi(removeEndpoint, {})).rejects.toMatchObject(DENIED);
  await callApi(setEndpoint, { port: 8443, proxies: ["192.0.2.1"] });
  expect(await readEndpoint(cluster.client)).toMatchObject({ port: 8443, proxies: ["192.0.2.1"] });
});

test("the admin API checks no map change while another is in flight", async () => {
  const command = { type: "osdIn", osds: [0] };
  const { execute } = OperationContext.prototype;
  const spy = vi.spyOn(OperationContext.prototype, "execute");
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementationOnce(async function (this: OperationContext, ...args) {
    await expect(send(command)).rejects.toMatchObject({ code: "BUSY" });
    return await execute.apply(this, args);
  });
  await send(command);
  expect(spy).toHaveBeenCalledOnce();
});

test("the admin API cannot lower the default history", async () => {
  const name = "default-history";
  await cluster.out("config", "set", "global", name, "7d");
  await expect(callApi(setSetting, { who: "gateway", name, text: "off" })).rejects.toMatchObject(
    DENIED,
  );
  await expect(callApi(removeSetting, { who: "global", name })).rejects.toMatchObject(DENIED);
  expect(await cluster.out("config", "get", "gateway", name)).toBe("7d\n");
});

test("the admin API can protect a pool, but cannot unprotect it or give up data", async () => {
  const pool = { name: "data", confirm: true };
  await send({ type: "poolCreate", ...pool, application: "gateway" });
  const { epoch } = await send({ type: "poolSet", ...pool, nodelete: true });
  const before = cluster.map.poolSettings;
  for (const command of [
    { type: "poolSet", ...pool, nodelete: false },
    { type: "poolSet", ...pool, application: "" },
    { type: "undo", epoch },
    { type: "poolDelete", ...pool, nameAgain: pool.name },
    { type: "pgRecreate", pg: { pool: 1, seed: 0 }, confirm: true },
    ...["osdLost", "osdDestroy", "osdPurge"].map((type) => ({ type, osd: 0, confirm: true })),
  ]) {
    await expect(send(command, command.type === "poolDelete"), command.type).rejects.toMatchObject(
      DENIED,
    );
  }
  expect(cluster.map.poolSettings).toEqual(before);
});

test("the admin API cannot remove an OSD that may hold data", async () => {
  await send({ type: "poolCreate", name: "kept", application: "", confirm: true });
  await expect(callApi(removeOsd, { osd: osdId(0) })).rejects.toThrow("not safe to destroy");
  expect(cluster.map.osds.size).toBe(3);
});

test("the admin API cannot lower redundancy, directly or indirectly", async () => {
  const pool = { name: "index", confirm: true };
  await cluster.out("pool", "create", pool.name, "--size", "2", "--application", "block", "--yes");
  const { epoch } = await send({ type: "poolSet", ...pool, size: 3 });
  const { crush, poolSettings, reweights, flags } = cluster.map;
  for (const command of [
    ...[{ size: 2 }, { minSize: 1 }, { rule: "auto" }, { failureDomain: "osd" }].map((change) => ({
      type: "poolSet",
      ...pool,
      ...change,
    })),
    { type: "undo", epoch },
    { type: "poolCreate", name: "volumes", size: 1, application: "", confirm: true },
    { type: "poolRename", from: pool.name, to: "other" },
    { type: "crushAddBucket", name: "other", bucketType: "root" },
    { type: "crushReweight", item: "osd.0", weight: 0 },
    { type: "upmapSet", pg: { pool: 1, seed: 0 }, osds: [0] },
    { type: "osdOut", osds: [0] },
    { type: "osdOut", osds: [0], reduceRedundancy: true },
    { type: "osdReweight", osd: 0, weight: 0 },
    { type: "flagSet", flags: ["noout", "norecover"] },
  ])
    await expect(send(command), JSON.stringify(command)).rejects.toMatchObject(DENIED);
  expect(cluster.map).toMatchObject({ crush, poolSettings, reweights, flags });

  await cluster.out("pool", "set", pool.name, "rule", "auto");
  const drain = { host: `${cluster.map.osds.get(osdId(0))?.host}`, reduceRedundancy: true };
  await expect(callApi(drainHost, drain)).rejects.toMatchObject(DENIED);
  const reweighted = JSON.parse(
    await cluster.out("osd", "set", "0", "--reweight", "0.9", "--json"),
  );
  await send({ type: "undo", epoch: reweighted.epoch });
  expect(cluster.map.reweights).toEqual(reweights);
});

test("the admin API cannot force a host into maintenance, and does not suggest it", async () => {
  await cluster.out("pool", "create", "spread", "--size", "3");
  const [first = "", second = ""] = [0, 1].map((osd) => cluster.map.osds.get(osdId(osd))?.host);
  const forced = callApi(enterMaintenance, { host: first, force: true });
  await expect(forced).rejects.toMatchObject(DENIED);
  expect(cluster.map.maintenance.size).toBe(0);
  await cluster.out("host", "maintenance", "enter", first, "--force");
  onTestFinished(async () => void (await cluster.out("host", "maintenance", "exit", first)));
  const error = await withContext({}, (context) =>
    previewOperation(context, enterMaintenance, { host: second }).catch((thrown) => thrown),
  );
  expect(error).toMatchObject({ code: "REJECTED", message: expect.stringContaining("--force") });
  expect(toErrorResponse(error).message).not.toContain("--force");
});

test("the admin API cannot take further OSDs from PGs that are already undersized", async () => {
  await cluster.out("osd", "out", "1");
  const { epoch } = await send({ type: "osdIn", osds: [1] });
  await cluster.out("osd", "out", "0");
  onTestFinished(async () => void (await cluster.out("osd", "in", "0", "1")));
  for (const command of [
    { type: "osdOut", osds: [1] },
    { type: "osdReweight", osd: 1, weight: 0.01 },
    { type: "undo", epoch },
  ])
    await expect(send(command), command.type).rejects.toMatchObject(DENIED);
});

test.each([
  "pool-default-size",
  "retention-max",
  "scrub-interval",
  "snapshot-pool",
  "storage-classes",
])("the admin API cannot change %s", async (name) => {
  const key = { who: "global", name };
  await expect(callApi(setSetting, { ...key, text: "1" })).rejects.toMatchObject(DENIED);
  await expect(callApi(removeSetting, key)).rejects.toMatchObject(DENIED);
});

test("A15: the admin API cannot remove or replace an alert destination", async () => {
  const replacement = { name: "owner", url: "http://127.0.0.1:1", replace: true };
  await expect(callApi(createAlert, replacement)).rejects.toMatchObject(DENIED);
  await expect(callApi(removeAlert, { name: "owner" })).rejects.toMatchObject(DENIED);
});

test("A15: announces new admins, mutes and reduced protection, but no routine change", async () => {
  const steps: [command: string, topic?: string][] = [
    ["user create ann"],
    ["user key create ann --api"],
    ["user set ann --role admin", "access"],
    ["user key create ann --api", "access"],
    ["user set ann --suspend"],
    ["user set ann --no-suspend", "access"],
    ["user create bob --admin", "access"],
    [`auth create carol --role admin --out ${cluster.keyFile}.carol`, "access"],
    ["health mute OSD_DOWN --sticky", "mute"],
    ["config set osd backfills-max 3"],
    ["config set osd scrub-interval 0s", "protection"],
    ["pool create watched --size 3"],
    ["osd out 0", "protection"],
    ["osd in 0"],
    ["pool set watched size 2 --yes", "protection"],
  ];
  for (const [command, ...topics] of steps) {
    const { length } = (await readAnnouncements(cluster.client)).entries;
    await cluster.out(...command.split(" "));
    const { entries } = await readAnnouncements(cluster.client);
    expect(
      entries.slice(length).map(({ topic }) => topic),
      command,
    ).toEqual(topics);
  }
}, 60_000);

test("A14: the security log shows a new admin after its author has used up the budget", async () => {
  await withContext({}, async ({ session }) => {
    const context = new OperationContext(session, { role: "apiAdmin", author: "eve" });
    for (let index = 0; index < 300; index++) await context.audit("x".repeat(1_000));
  });
  await callApi(createUser, { name: "backdoor", role: "admin" });
  const events = await readSecurityLog(cluster.client);
  expect(events.filter(({ text }) => text.includes("backdoor"))).toMatchObject([{ level: "warn" }]);
}, 60_000);
