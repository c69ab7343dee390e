/** Admin API routes that the controller and the host agents serve. */
import type { Epoch } from "../../cluster/base/ids.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { AGENT_TIMEOUT_MS } from "../../cluster/coordination/agent-requests.ts";
import { readEpoch, readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementMapOf, poolRuleIdOf } from "../../cluster/map/osd-map-placement.ts";
import type { Command } from "../../cluster/message/command.ts";
import { withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { encodeBinary } from "../../crush/format/binary.ts";
import { changeMap } from "../operations/cluster.ts";
import { previewOperation, runOperation } from "../operations/operation.ts";
import { addOsd, controlOsd, requireOsd } from "../operations/osds.ts";
import { replacementOptions, replaceOsd } from "../operations/replace-osd.ts";
import { json, noExtraProperties, type View } from "../view/json-schema.ts";
import { listPools } from "../view/pools.ts";
import type { PlacementView } from "../view/schemas.ts";
import {
  commandBody,
  commandResultView,
  healthView,
  impactView,
  osdDfView,
  osdResultView,
  pgView,
  placementView,
  poolsView,
  replacementView,
  statusView,
} from "../view/schemas.ts";
import type { AdminContext } from "./context.ts";
import { decimal, describeOperation, type RouteContext } from "./routing.ts";

/** Lets the agent's own timeout expire first, because its error is more specific. */
const AGENT_ROUTE = { handlerTimeout: 2 * AGENT_TIMEOUT_MS };

const osdParameter = decimal("OSD ID.");
const newOsd = json.object(addOsd.input, noExtraProperties);

const forceQuery = json.object({
  force: json.optional(
    json.enum(["true"], { description: "Proceed even if a pool could become unavailable." }),
  ),
});

export function addClusterRoutes(routes: RouteContext): void {
  addQueryRoutes(routes);
  addCommandRoutes(routes);
  addOsdRoutes(routes);
}

function addQueryRoutes({ app, context }: RouteContext): void {
  app.get(
    "/v1/status",
    { schema: { summary: "Get health, capacity and activity", response: { 200: statusView } } },
    async () => (await context.request({ type: "queryStatus" }, "status")).status,
  );
  app.get(
    "/v1/health",
    { schema: { summary: "Get cluster health", response: { 200: healthView } } },
    async () => (await context.request({ type: "queryHealth" }, "health")).health,
  );
  app.get(
    "/v1/osds",
    { schema: { summary: "List OSDs with their usage", response: { 200: osdDfView } } },
    async () => (await context.request({ type: "queryOsdDf" }, "osdDf")).df,
  );
  app.get(
    "/v1/pools",
    { schema: { summary: "List pools with their usage", response: { 200: poolsView } } },
    async () => {
      const map = await readLatestMap(context.zookeeper);
      const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
      const usage = new Map(rows.map((row) => [row.pool, row]));
      const pools = listPools(map).map((pool) => ({ ...pool, usage: usage.get(pool.pool) }));
      return { pools, rules: [...map.crush.ruleNames.values()] };
    },
  );
  app.get(
    "/v1/placement",
    { schema: { summary: "Get the inputs of CRUSH", response: { 200: placementView } } },
    async () => describePlacement(await readLatestMap(context.zookeeper)),
  );
  const params = json.object({
    pool: decimal("Pool ID."),
    seed: decimal("PG number, in decimal."),
  });
  app.get(
    "/v1/pools/:pool/pgs/:seed",
    { schema: { summary: "Get a PG", params, response: { 200: pgView } } },
    async (request) => {
      const [pool, seed] = [Number(request.params.pool), Number(request.params.seed)];
      const missing = new OperationError("NOT_FOUND", `pool ${pool} has no PG ${seed}`);
      const { pools } = await readLatestMap(context.zookeeper);
      const [id, info] = [...pools].find(([each]) => each === pool) ?? [];
      if (id === undefined || seed >= (info?.pgNum ?? 0)) throw missing;
      const filter = { pool: id, states: 0, unknown: false };
      const after = seed === 0 ? undefined : { pool: id, seed: seed - 1 };
      const { rows } = await context.request({ type: "queryPgs", filter, after, limit: 1 }, "pgs");
      if (rows[0] === undefined) throw missing;
      return rows[0];
    },
  );
  const summary = "Get the metrics of the gateway that serves this port, in Prometheus format";
  app.get(
    "/v1/metrics",
    { schema: { summary, response: { 200: json.string() } } },
    async (_request, reply) => {
      const page = await context.options.readMetrics();
      if (page !== undefined) return reply.type(page.contentType).send(page.text);
      throw new OperationError("NOT_FOUND", "A monitor serves its metrics on kelp.httpPort.");
    },
  );
}

function addCommandRoutes({ app, context, contextOf }: RouteContext): void {
  const schema = { body: commandBody, querystring: forceQuery };
  const response = { 200: impactView };
  const toInput = ({ body, query }: { body: Command; query: View<typeof forceQuery> }) => ({
    command: body,
    force: query.force !== undefined,
  });
  app.post(
    "/v1/commands",
    {
      schema: {
        ...describeOperation(changeMap),
        ...schema,
        response: { 200: commandResultView },
      },
    },
    async (request) => {
      const { epoch, text, requestId } = await runOperation(
        contextOf(request),
        changeMap,
        toInput(request),
      );
      return { epoch, text, isChanged: await isRecorded(context, epoch, requestId) };
    },
  );
  app.post(
    "/v1/previews/command",
    { schema: { summary: "Predict the effect of a map change", ...schema, response } },
    (request) => previewOperation(contextOf(request), changeMap, toInput(request)),
  );
  app.post(
    "/v1/previews/new-osd",
    { schema: { summary: "Predict the effect of adding an OSD", body: newOsd, response } },
    ({ body }) => context.preview({ commands: [], addOsd: body }),
  );
  const params = json.object({ osd: osdParameter });
  app.post(
    "/v1/previews/failed-osd/:osd",
    { schema: { summary: "Predict the effect of an OSD that stays down", params, response } },
    async (request) => {
      const osds = [requireOsd(await context.map(), Number(request.params.osd)).osd];
      const commands = (["osdDown", "osdOut"] as const).map((type) => ({ type, osds }));
      return await context.preview({ commands, force: true });
    },
  );
}

function addOsdRoutes({ app, contextOf }: RouteContext): void {
  const response = { 200: osdResultView };
  app.post(
    "/v1/osds",
    { ...AGENT_ROUTE, schema: { ...describeOperation(addOsd), body: newOsd, response } },
    (request) => runOperation(contextOf(request), addOsd, request.body),
  );
  const schema = {
    ...describeOperation(replaceOsd),
    params: json.object({ osd: osdParameter }),
    body: json.object(replacementOptions, noExtraProperties),
    response: { 200: replacementView },
  };
  app.post("/v1/osds/:osd/replace", { ...AGENT_ROUTE, schema }, (request) =>
    runOperation(contextOf(request), replaceOsd, {
      ...request.body,
      osd: Number(request.params.osd),
    }),
  );
  const params = json.object({ ...controlOsd.input, osd: osdParameter });
  app.post(
    "/v1/osds/:osd/:action",
    { ...AGENT_ROUTE, schema: { ...describeOperation(controlOsd), params, response } },
    (request) => {
      const { osd, action } = request.params;
      return runOperation(contextOf(request), controlOsd, { osd: Number(osd), action });
    },
  );
}

/** Whether the request created `epoch`. A no-op command returns an existing epoch. */
async function isRecorded({ zookeeper }: AdminContext, epoch: Epoch, requestId: string) {
  await withRetries(zookeeper, () => zookeeper.sync(PATHS.mapEpoch));
  return (await readEpoch(zookeeper, epoch))?.requests.includes(requestId) ?? false;
}

function describePlacement(map: OsdMap): PlacementView {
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
