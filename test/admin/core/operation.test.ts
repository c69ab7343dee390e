import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { changeMap } from "../../../admin/cluster/cluster.ts";
import { type CallerRole, OperationContext } from "../../../admin/core/context.ts";
import { previewOperation, runOperation } from "../../../admin/core/operation.ts";
import { createUser } from "../../../admin/s3/users.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { ROLES } from "../../../cluster/base/principal.ts";
import { readClusterLog } from "../../../cluster/coordination/cluster-log.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { ALL_OPERATIONS } from "./all-operations.ts";

const cluster = KelpCluster.use(beforeAll);

/** The operations that each role may run. */
const PERMITTED: Record<Exclude<CallerRole, "apiReadOnly">, RegExp> = {
  admin: /./,
  monitor: /./,
  apiAdmin:
    /^(?:user\.(?!reveal|sign-in|provisioner|bucket-key|keyless|declared-key)|volume\.(?!grant|import|initiator\.grant)|alert\.(?!remove)|(?:kms|remote|oidc|endpoint|config|diagnosis|health|map|account|protection|capacity|demo|reminder|space|plan|load)\.|fs\.(?!change)|bucket\.(?!failback|replication\.verify)|backup\.(?:enable|disable|status|kept)|webhook\.(?:list|remove)|host\.(?:list|drain|maintenance)|disk\.list|history\.(?!purge|entry)|osd\.(?:add|control|drain|replace|remove))/,
  rgwAdmin: /^rgw\./,
  apiProvisioner: /^(?:volume\.(?!grant|import)|fs\.(?!client|file|change)|capacity\.)/,
  apiUser:
    /^(?:account\.|space\.scan|history\.(?:list|browse|timeline|restore)|bucket\.(?!usage|replication|fail))/,
  gateway:
    /^(?:user\.(?:list|get|reveal)|(?:kms|webhook|remote|gateway|map)\.|data\.check|credential\.list|space\.get)/,
  nbd: /^(?:volume\.|map\.|data\.check|credential\.list|space\.get)/,
  nfs: /^(?:fs\.(?!client|snapshot|file|change)|map\.|data\.check|credential\.list|space\.get)/,
  osd: /^(?:map\.|credential\.list|space\.get)/,
  client: /^(?:volume\.|credential\.list|space\.get)/,
};

test.each([...ROLES, "apiAdmin", "apiReadOnly", "apiUser", "apiProvisioner", "rgwAdmin"] as const)(
  "authorizes and validates every operation for the role %s",
  (role) =>
    withContext({}, async ({ session }) => {
      const context = new OperationContext(session, { role, author: "eve" });
      const run = vi.fn();
      for (const operation of ALL_OPERATIONS) {
        const { name } = operation;
        const isPermitted =
          role === "apiReadOnly"
            ? PERMITTED.apiAdmin.test(name) && /\.(?:list|get)$/.test(name)
            : PERMITTED[role].test(name);
        const code = isPermitted ? "INVALID" : "DENIED";
        for (const call of [runOperation, previewOperation] as (typeof previewOperation)[]) {
          const result = call(context, { ...operation, run, dryRun: run }, { unknown: 1 });
          await expect(result, operation.name).rejects.toMatchObject({ code });
        }
      }
      expect(run).not.toHaveBeenCalled();
    }),
);

test("only queries and map changes write no audit record themselves", () => {
  const select = (audit: string) =>
    ALL_OPERATIONS.filter((each) => each.audit === audit)
      .map(({ name }) => name)
      .toSorted();
  expect(select("read-only").filter((name) => !/\.(?:list|get)$/.test(name))).toEqual([
    "data.check",
    "user.reveal",
    "webhook.test",
  ]);
  expect(select("controller")).toEqual([
    "host.drain.cancel",
    "host.maintenance.enter",
    "host.maintenance.exit",
    "map.change",
    "plan.apply",
    "plan.pause",
  ]);
});

test("records a change, but not a rejected one", async () => {
  const records: string[] = [];
  await withContext({}, async ({ session }) => {
    const context = new OperationContext(session, {
      role: "admin",
      author: "eve",
      onAudit: (text) => records.push(text),
    });
    await runOperation(context, createUser, { name: "ann" });
    await expect(runOperation(context, createUser, { name: "ann" })).rejects.toThrow();
  });
  expect(records).toHaveLength(1);
  await expect
    .poll(() => readClusterLog(cluster.client, 10), { timeout: 10_000 })
    .toContainEqual(expect.objectContaining({ text: `${records[0]}, by eve` }));
});

test("retries a deferred map change for an API caller, with the same request ID", () =>
  withContext({}, async ({ session }) => {
    const context = new OperationContext(session, { role: "apiAdmin", author: "eve" });
    const request = vi
      .spyOn(context, "request")
      .mockRejectedValueOnce(new OperationError("REJECTED", "peering", { reason: "LATER" }));
    await runOperation(context, changeMap, { command: { type: "flagSet", flags: ["noout"] } });
    expect(request.mock.calls[1]).toEqual(request.mock.calls[0]);
    expect(cluster.map.flags).toContain("noout");
  }));

test("makes a change without a controller, and warns that it is not recorded", async () => {
  const headless = await KelpCluster.start({ withController: false });
  onTestFinished(() => headless.stop());
  const result = await headless.run("config", "set", "controller", "balancer", "off");
  expect(result).toMatchObject({ exitCode: 0, err: expect.stringContaining("balancer") });
  expect(await headless.out("config", "get", "controller", "balancer")).toBe("off\n");
});
