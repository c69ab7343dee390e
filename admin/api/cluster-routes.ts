/** Admin API routes that the controller and the host agents serve. */
import { randomUUID } from "node:crypto";
import type { FastifyRequest } from "fastify";
import { Type } from "typebox";
import { AssertionError } from "../../cluster/base/assert.ts";
import type { Epoch } from "../../cluster/base/ids.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import {
  AGENT_TIMEOUT_MS,
  type AgentEndpoint,
  readAgents,
  requestAgent,
  selectAgent,
} from "../../cluster/coordination/agent-requests.ts";
import { addDisk } from "../../cluster/coordination/host-osds.ts";
import { readJoinedHosts } from "../../cluster/coordination/host-store.ts";
import { readHistory, readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import type { AgentMessage } from "../../cluster/message/agent.ts";
import { type Command, commandCodec } from "../../cluster/message/command.ts";
import type { ControllerMessageOf } from "../../cluster/message/controller.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { describePlacement } from "../view/placement.ts";
import { listPools } from "../view/pools.ts";
import {
  commandBody,
  commandResultView,
  healthView,
  impactView,
  muteBody,
  OSD_ACTIONS,
  osdDfView,
  osdResultView,
  pgView,
  placementView,
  poolsView,
  statusView,
} from "../view/schemas.ts";
import type { AdminContext } from "./context.ts";
import { decimal, type RouteContext } from "./routing.ts";

const AGENT_MESSAGES = {
  start: "startOsd",
  stop: "stopOsd",
  kill: "killOsd",
  corrupt: "corruptReplica",
} as const;
/** Lets the agent's own timeout expire first, because its error is more specific. */
const AGENT_ROUTE = { handlerTimeout: 2 * AGENT_TIMEOUT_MS };

const osdParameter = decimal("OSD ID.");
const newOsd = Type.Object(
  {
    host: Type.Optional(Type.String({ description: "By default, the one with the fewest OSDs." })),
    disk: Type.Optional(
      Type.String({
        maxLength: 1024,
        description: "An empty directory on the host. Not for kelp up.",
      }),
    ),
  },
  { additionalProperties: false },
);
const forceQuery = Type.Object({
  force: Type.Optional(
    Type.Enum(["true"], { description: "Proceed even if a pool could become unavailable." }),
  ),
});

export function addClusterRoutes(routes: RouteContext): void {
  addQueryRoutes(routes);
  addHealthRoutes(routes);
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
  const params = Type.Object({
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
    { schema: { summary, response: { 200: Type.String() } } },
    async (_request, reply) => {
      const page = await context.options.readMetrics();
      if (page !== undefined) return reply.type(page.contentType).send(page.text);
      throw new OperationError("NOT_FOUND", "A monitor serves its metrics on kelp.httpPort.");
    },
  );
}

function addHealthRoutes({ app, context, audit }: RouteContext): void {
  const response = { 200: healthView };
  const params = Type.Object({ code: Type.String({ pattern: "^[A-Z_]{1,64}$" }) });
  app.get(
    "/v1/health",
    { schema: { summary: "Get cluster health", response } },
    async () => (await context.request({ type: "queryHealth" }, "health")).health,
  );
  app.put(
    "/v1/health/mutes/:code",
    { schema: { summary: "Mute a health check", params, body: muteBody, response } },
    async (request) => {
      const { code } = request.params;
      const mute = { type: "mute", code, isSticky: false, ...request.body } as const;
      const { health } = await context.request(mute, "health");
      await audit(request, `muted health check ${code}`);
      return health;
    },
  );
  app.delete(
    "/v1/health/mutes/:code",
    { schema: { summary: "Unmute a health check", params, response } },
    async (request) => {
      const { code } = request.params;
      const { health } = await context.request({ type: "unmute", code }, "health");
      await audit(request, `unmuted health check ${code}`);
      return health;
    },
  );
}

function addCommandRoutes({ app, context, access }: RouteContext): void {
  const schema = { body: commandBody, querystring: forceQuery };
  const response = { 200: impactView };
  const preview = async (request: Omit<ControllerMessageOf<"preview">, "type">) =>
    (await context.request({ type: "preview", ...request }, "impact")).impact;
  app.post(
    "/v1/commands",
    {
      schema: {
        summary: "Change the cluster map",
        ...schema,
        response: { 200: commandResultView },
      },
    },
    async (request) => {
      const requestId = `api-${randomUUID()}`;
      const { epoch, text } = await context.request(
        {
          type: "command",
          requestId,
          author: access.callerOf(request).author,
          command: toCommand(request.body),
          force: request.query.force !== undefined,
        },
        "commandDone",
      );
      return { epoch, text, isChanged: await isRecorded(context, epoch, requestId) };
    },
  );
  app.post(
    "/v1/previews/command",
    { schema: { summary: "Predict the effect of a map change", ...schema, response } },
    ({ body, query }) => preview({ commands: [toCommand(body)], force: query.force !== undefined }),
  );
  app.post(
    "/v1/previews/new-osd",
    { schema: { summary: "Predict the effect of adding an OSD", body: newOsd, response } },
    ({ body }) => preview({ commands: [], addOsd: body }),
  );
  const params = Type.Object({ osd: osdParameter });
  app.post(
    "/v1/previews/failed-osd/:osd",
    { schema: { summary: "Predict the effect of an OSD that stays down", params, response } },
    async (request) => {
      const osds = [(await findOsd(context, request.params.osd)).osd];
      const commands = (["osdDown", "osdOut"] as const).map((type) => ({ type, osds }));
      return await preview({ commands, force: true });
    },
  );
}

function addOsdRoutes(routes: RouteContext): void {
  const { app, context } = routes;
  const response = { 200: osdResultView };
  app.post(
    "/v1/osds",
    { ...AGENT_ROUTE, schema: { summary: "Add an OSD through an agent", body: newOsd, response } },
    async (request) => {
      const { host, disk } = request.body;
      if (disk === undefined)
        return runOnAgent(routes, request, host, send({ type: "addOsd", host }));
      if (host === undefined) throw usageError("host is required if disk is given");
      if (!(await readJoinedHosts(context.zookeeper)).has(host)) {
        throw new OperationError("NOT_FOUND", `host ${host} has not joined the cluster`);
      }
      const access = { client: context.zookeeper, keyring: context.options.keyring };
      return runOnAgent(routes, request, host, (agent) => addDisk(access, agent, { host, disk }));
    },
  );
  const params = Type.Object({ osd: osdParameter, action: Type.Enum([...OSD_ACTIONS]) });
  const summary = "Start, stop or kill an OSD, or under kelp up corrupt one of its replicas";
  app.post(
    "/v1/osds/:osd/:action",
    { ...AGENT_ROUTE, schema: { summary, params, response } },
    async (request) => {
      const { osd, host } = await findOsd(context, request.params.osd);
      const type = AGENT_MESSAGES[request.params.action];
      return await runOnAgent(routes, request, host, send({ type, osd }));
    },
  );
}

/** Whether the request created `epoch`. A no-op command returns an existing epoch. */
async function isRecorded({ zookeeper }: AdminContext, epoch: Epoch, requestId: string) {
  await withRetries(zookeeper, () => zookeeper.sync(PATHS.mapEpoch));
  for await (const { requests } of readHistory(zookeeper, { from: epoch, to: epoch })) {
    return requests.includes(requestId);
  }
  return false;
}

async function findOsd(context: AdminContext, id: string) {
  const found = [...(await readLatestMap(context.zookeeper)).osds].find(
    ([osd]) => osd === Number(id),
  );
  if (found === undefined) throw new OperationError("NOT_FOUND", `osd.${id} does not exist`);
  return { osd: found[0], host: found[1].host };
}

type AgentCall = (agent: AgentEndpoint) => Promise<AgentMessage | undefined>;

function send(message: AgentMessage): AgentCall {
  return (agent) => requestAgent(agent, message, AGENT_TIMEOUT_MS);
}

async function runOnAgent(
  { context, audit }: RouteContext,
  request: FastifyRequest,
  host: string | undefined,
  call: AgentCall,
) {
  const agent = selectAgent(host, await readAgents(context.zookeeper));
  if (agent === undefined) {
    const advice =
      "This needs kelp up or kelp join. Otherwise, start and stop kelp osd run yourself.";
    throw new OperationError("REJECTED", advice);
  }
  const response = await call({ ...agent, keyring: context.options.keyring });
  if (response?.type === "agentError") throw new OperationError("REJECTED", response.message);
  if (response?.type !== "agentDone") {
    throw new OperationError("TIMEOUT", `The agent at ${agent.address} did not respond.`);
  }
  await audit(request, response.text);
  return { osd: response.osd, text: response.text };
}

/** Converts a JSON command. Encoding it checks the ID ranges, which the JSON schema omits. */
function toCommand(json: Command): Command {
  const command =
    json.type === "crushSetMap" ? { ...json, map: Buffer.from(`${json.map}`, "base64") } : json;
  try {
    encode(commandCodec, command);
    return command;
  } catch (cause) {
    if (!(cause instanceof AssertionError)) throw cause;
    throw usageError(`invalid ${json.type} command: ${cause.message}`, cause);
  }
}
