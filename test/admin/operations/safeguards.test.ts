/** The changes that need the cluster key or an admin credential (invariant A5). */
import { beforeAll, expect, test } from "vitest";
import { changeMap } from "../../../admin/operations/cluster.ts";
import { removeSetting, setSetting } from "../../../admin/operations/config.ts";
import { OperationContext } from "../../../admin/operations/context.ts";
import { type Operation, runOperation } from "../../../admin/operations/operation.ts";
import { removeOsd } from "../../../admin/operations/osds.ts";
import type { Fields, Shape } from "../../../admin/view/json-schema.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { osdId } from "../../../cluster/base/ids.ts";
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
    await expect(send(command, true), command.type).rejects.toMatchObject(DENIED);
  }
  const harmless = await send({ type: "poolSet", ...pool, quotaObjects: 5 });
  await send({ type: "undo", epoch: harmless.epoch });
  expect(cluster.map.poolSettings).toEqual(before);
});

test("the admin API cannot remove an OSD that may hold data", async () => {
  await send({ type: "poolCreate", name: "kept", application: "", confirm: true });
  await expect(callApi(removeOsd, { osd: osdId(0) })).rejects.toThrow("not safe to destroy");
  expect(cluster.map.osds.size).toBe(3);
});
