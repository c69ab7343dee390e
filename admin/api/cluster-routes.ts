/** Admin API routes that the controller and the host agents serve. */
import type { Epoch } from "../../cluster/base/ids.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { AGENT_TIMEOUT_MS } from "../../cluster/coordination/agent-requests.ts";
import { readEpoch } from "../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementMapOf, poolRuleIdOf } from "../../cluster/map/osd-map-placement.ts";
import { HEALTH_STATUSES, healthCheck } from "../../cluster/message/query.ts";
import { withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { encodeBinary } from "../../crush/format/binary.ts";
import { changeMap } from "../cluster/cluster.ts";
import { runDemoAction } from "../cluster/demo.ts";
import { addOsd, controlOsd, drainOsd, removeOsd, requireOsd } from "../cluster/osds.ts";
import { replaceOsd } from "../cluster/replace-osd.ts";
import { previewOperation, runOperation } from "../core/operation.ts";
import { readHealth } from "../incidents/operations.ts";
import { incidentCodec } from "../view/incidents.ts";
import { json } from "../view/json-schema.ts";
import { listPools } from "../view/pools.ts";
import * as views from "../view/schemas.ts";
import type { AdminContext } from "./context.ts";
import { decimal, defineQuery, defineRoute, describeOperation, serve } from "./routing.ts";

/** For routes that call a host's agent. Its timeout expires first, and has the better error. */
const AGENT_ROUTE = { handlerTimeout: 2 * AGENT_TIMEOUT_MS };

const incidentsView = json.object({
  status: json.enum(HEALTH_STATUSES),
  checks: json.array(json.fromCodec(healthCheck)),
  incidents: json.array(json.fromCodec(incidentCodec)),
});
const osdParameter = decimal("OSD ID.");
const commandFields = {
  body: views.commandBody,
  // The field is accepted so that `guardCommand` can refuse it with advice to use the CLI.
  force: json.optional(
    json.enum(["true"], { description: "Refused: only the CLI can force a change." }),
  ),
};

export const CLUSTER_ROUTES = {
  "GET /status": defineQuery("Get health, capacity and activity", views.statusView, (context) =>
    context.request({ type: "queryStatus" }, "status").then(({ status }) => status),
  ),
  "GET /health": defineQuery("Get cluster health", incidentsView, (context) => readHealth(context)),
  "GET /osds": defineQuery("List OSDs with their usage", views.osdDfView, (context) =>
    context.request({ type: "queryOsdDf" }, "osdDf").then(({ df }) => df),
  ),
  "GET /pools": defineQuery("List pools with their usage", views.poolsView, async (context) => {
    const map = await context.map();
    const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
    const usage = new Map(rows.map((row) => [row.pool, row]));
    const pools = listPools(map).map((pool) => ({ ...pool, usage: usage.get(pool.pool) }));
    return { pools, rules: [...map.crush.ruleNames.values()] };
  }),
  "GET /placement": defineQuery("Get the inputs of CRUSH", views.placementView, async (context) =>
    describePlacement(await context.map()),
  ),
  "GET /pools/:pool/pgs/:seed": defineRoute({
    summary: "Get a PG",
    input: { pool: decimal("Pool ID."), seed: decimal("PG number, in decimal.") },
    output: views.pgView,
    async handle(input, { context }) {
      const pool = Number(input.pool);
      const seed = Number(input.seed);
      const missing = new OperationError("NOT_FOUND", `pool ${pool} has no PG ${seed}`);
      const { pools } = await context.map();
      const entry = [...pools].find(([each]) => each === pool);
      if (entry === undefined) throw missing;
      const [id, { pgNum }] = entry;
      if (seed >= pgNum) throw missing;
      // List the pool's PGs in any state, and take only the one that follows `seed - 1`.
      const filter = { pool: id, states: 0, unknown: false };
      const after = seed === 0 ? undefined : { pool: id, seed: seed - 1 };
      const { rows } = await context.request({ type: "queryPgs", filter, after, limit: 1 }, "pgs");
      if (rows[0] === undefined) throw missing;
      return rows[0];
    },
  }),
  "GET /metrics": defineRoute({
    summary: "Get the metrics of the gateway that serves this port, in Prometheus format",
    input: {},
    output: json.string(),
    async handle(_, { context, reply }) {
      const page = await context.options.readMetrics();
      if (page === undefined)
        throw new OperationError("NOT_FOUND", "A monitor serves its metrics on kelp.httpPort.");
      reply.type(page.contentType);
      return page.text;
    },
  }),
  "POST /commands": defineRoute({
    ...describeOperation(changeMap),
    input: commandFields,
    output: views.commandResultView,
    async handle({ body, force }, { context, contextOf, request }) {
      const input = { command: body, force: force === "true" };
      const { epoch, text, requestId } = await runOperation(contextOf(request), changeMap, input);
      return { epoch, text, isChanged: await hasCreatedEpoch(context, epoch, requestId) };
    },
  }),
  "POST /previews/command": defineRoute({
    summary: "Predict the effect of a map change",
    input: commandFields,
    output: views.impactView,
    handle: ({ body, force }, { contextOf, request }) =>
      previewOperation(contextOf(request), changeMap, { command: body, force: force === "true" }),
  }),
  "POST /previews/new-osd": defineRoute({
    summary: "Predict the effect of adding an OSD",
    input: addOsd.input,
    output: views.impactView,
    handle: (input, { context }) => context.preview({ commands: [], addOsd: input }),
  }),
  "POST /previews/failed-osd/:osd": defineRoute({
    summary: "Predict the effect of an OSD that stays down",
    input: { osd: osdParameter },
    output: views.impactView,
    async handle({ osd }, { context }) {
      const osds = [requireOsd(await context.map(), Number(osd)).osd];
      const commands = (["osdDown", "osdOut"] as const).map((type) => ({ type, osds }));
      // `force` is harmless here, because a preview changes nothing.
      return await context.preview({ commands, force: true });
    },
  }),
  "POST /previews/removed-osd/:osd": defineRoute({
    summary: "Predict the effect of draining and removing an OSD",
    input: { osd: osdParameter },
    output: views.impactView,
    async handle(input, { context, contextOf, request }) {
      const { osd } = requireOsd(await context.map(), Number(input.osd));
      return await previewOperation(contextOf(request), removeOsd, { osd, drain: true });
    },
  }),
  "POST /demo": serve(runDemoAction, { options: AGENT_ROUTE }),
  "POST /osds": serve(addOsd, { options: AGENT_ROUTE }),
  "DELETE /osds/:osd": defineRoute({
    ...describeOperation(removeOsd),
    options: AGENT_ROUTE,
    input: { osd: osdParameter },
    async handle(input, { context, contextOf, request }) {
      const { osd } = requireOsd(await context.map(), Number(input.osd));
      return await runOperation(contextOf(request), removeOsd, { osd });
    },
  }),
  "PUT /osds/:osd/drain": defineRoute({
    ...describeOperation(drainOsd),
    input: { osd: osdParameter },
    handle: ({ osd }, { contextOf, request }) =>
      runOperation(contextOf(request), drainOsd, { osd: Number(osd) }),
  }),
  "POST /osds/:osd/replace": defineRoute({
    ...describeOperation(replaceOsd),
    options: AGENT_ROUTE,
    input: { ...replaceOsd.input, osd: osdParameter },
    handle: (input, { contextOf, request }) =>
      runOperation(contextOf(request), replaceOsd, { ...input, osd: Number(input.osd) }),
  }),
  "POST /osds/:osd/:action": defineRoute({
    ...describeOperation(controlOsd),
    options: AGENT_ROUTE,
    input: { ...controlOsd.input, osd: osdParameter },
    handle: ({ osd, action }, { contextOf, request }) =>
      runOperation(contextOf(request), controlOsd, { osd: Number(osd), action }),
  }),
};

/** Whether the request created `epoch`. A no-op command returns an existing epoch. */
async function hasCreatedEpoch({ zookeeper }: AdminContext, epoch: Epoch, requestId: string) {
  await withRetries(zookeeper, () => zookeeper.sync(PATHS.mapEpoch));
  return (await readEpoch(zookeeper, epoch))?.requests.includes(requestId) ?? false;
}

function describePlacement(map: OsdMap): views.PlacementView {
  return {
    // The text format rounds weights, which would change the placement.
    crush: Buffer.from(encodeBinary(map.crush)).toString("base64"),
    reweights: placementMapOf(map).osds.map(({ weight }) => weight),
    pools: listPools(map).map(({ pool, name, pgNum, size }) => ({
      pool,
      name,
      pgNum,
      size,
      ruleId: poolRuleIdOf(map, pool),
    })),
  };
}
