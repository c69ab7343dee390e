/** Admin API routes for block volumes. Their data never passes through the admin API. */
import type { FastifyRequest } from "fastify";
import { Type } from "typebox";
import type { VolumeRecord } from "../../block/volume/record.ts";
import type { Volumes } from "../../block/volume/volumes.ts";
import {
  nameBody,
  newVolume,
  volumeDetail,
  volumeEntry,
  volumePage,
  volumeResize,
  volumeUsage,
} from "../view/volume-schemas.ts";
import type { RouteContext } from "./routing.ts";
import { listUrls } from "./session-routes.ts";

const name = Type.String({ minLength: 1, maxLength: 128 });
const params = Type.Object({ volume: name });
const snapshotParams = Type.Object({ volume: name, snapshot: name });
const listQuery = Type.Object({
  prefix: Type.Optional(Type.String({ maxLength: 128 })),
  after: Type.Optional(Type.String({ maxLength: 128 })),
});

export function addVolumeRoutes(routes: RouteContext): void {
  addQueryRoutes(routes);
  addChangeRoutes(routes);
  addSnapshotRoutes(routes);
  addWorkRoutes(routes);
}

/** Makes a change, starts the work that it leaves, and records `text` in the cluster log. */
async function change(
  { context, audit }: RouteContext,
  request: FastifyRequest,
  text: string,
  operation: (volumes: Volumes) => Promise<VolumeRecord>,
) {
  const entry = await (await context.openVolumes()).change(operation);
  await audit(request, text);
  return entry;
}

function addQueryRoutes({ app, context }: RouteContext): void {
  app.get(
    "/v1/volumes",
    { schema: { summary: "List volumes", querystring: listQuery, response: { 200: volumePage } } },
    async ({ query }) => await (await context.openVolumes()).list(query),
  );
  app.get(
    "/v1/volumes/:volume",
    { schema: { summary: "Get a volume", params, response: { 200: volumeDetail } } },
    async ({ params: { volume }, headers }) => {
      const service = await context.openVolumes();
      const detail = await service.describe(volume);
      const servers = listUrls(service.servers, headers.host);
      return { ...detail, urls: [...new Set(servers.map(({ url }) => `${url}/${volume}`))] };
    },
  );
  const summary = "Measure the space that a volume and its snapshots use";
  app.get(
    "/v1/volumes/:volume/usage",
    { schema: { summary, params, response: { 200: volumeUsage } } },
    async (request) => await (await context.openVolumes()).measure(request.params.volume),
  );
}

function addChangeRoutes(routes: RouteContext): void {
  const { app, context, access, audit } = routes;
  app.post(
    "/v1/volumes",
    { schema: { summary: "Create a volume", body: newVolume, response: { 201: volumeEntry } } },
    async (request, reply) => {
      const { name, size } = request.body;
      const { author } = access.callerOf(request);
      const entry = await (await context.openVolumes()).create(name, size, author);
      await audit(request, `created volume ${name} of ${size} bytes`);
      reply.status(201);
      return entry;
    },
  );
  const response = { 200: volumeEntry };
  app.patch(
    "/v1/volumes/:volume",
    { schema: { summary: "Resize a volume", params, body: volumeResize, response } },
    async (request) => {
      const { volume } = request.params;
      const entry = await (await context.openVolumes()).resize(volume, request.body);
      await audit(request, `resized volume ${volume} to ${entry.size} bytes`);
      return entry;
    },
  );
}

function addSnapshotRoutes(routes: RouteContext): void {
  const { app } = routes;
  const creation = { body: nameBody, response: { 201: volumeEntry } };
  const schema = { params: snapshotParams, response: { 200: volumeEntry } };
  app.post(
    "/v1/volumes/:volume/snapshots",
    { schema: { summary: "Take a snapshot", params, ...creation } },
    (request, reply) => {
      const [{ volume }, { name }] = [request.params, request.body];
      reply.status(201);
      return change(routes, request, `created snapshot ${volume}@${name}`, (volumes) =>
        volumes.snapshot(volume, name),
      );
    },
  );
  app.delete(
    "/v1/volumes/:volume/snapshots/:snapshot",
    { schema: { summary: "Remove a snapshot", ...schema } },
    (request) => {
      const { volume, snapshot } = request.params;
      return change(routes, request, `removed snapshot ${volume}@${snapshot}`, (volumes) =>
        volumes.removeSnapshot(volume, snapshot),
      );
    },
  );
  app.post(
    "/v1/volumes/:volume/snapshots/:snapshot/rollback",
    { schema: { summary: "Return a volume to a snapshot's data and size", ...schema } },
    (request) => {
      const { volume, snapshot } = request.params;
      return change(routes, request, `rolled volume ${volume} back to ${snapshot}`, (volumes) =>
        volumes.rollback(volume, snapshot),
      );
    },
  );
  app.post(
    "/v1/volumes/:volume/snapshots/:snapshot/clones",
    { schema: { summary: "Clone a snapshot", params: snapshotParams, ...creation } },
    (request, reply) => {
      const [{ volume, snapshot }, { name }] = [request.params, request.body];
      reply.status(201);
      return change(routes, request, `cloned ${volume}@${snapshot} to volume ${name}`, (volumes) =>
        volumes.clone(volume, snapshot, name),
      );
    },
  );
}

/** These routes respond before their work is done. */
function addWorkRoutes(routes: RouteContext): void {
  const { app, context, audit } = routes;
  const schema = { params, response: { 202: volumeEntry } };
  app.delete(
    "/v1/volumes/:volume",
    { schema: { summary: "Start removing a volume with its snapshots", ...schema } },
    (request, reply) => {
      const { volume } = request.params;
      reply.status(202);
      return change(routes, request, `removed volume ${volume}`, (volumes) =>
        volumes.remove(volume),
      );
    },
  );
  app.post(
    "/v1/volumes/:volume/flatten",
    {
      schema: { summary: "Start copying the data that a clone shares with its parent", ...schema },
    },
    (request, reply) => {
      const { volume } = request.params;
      reply.status(202);
      return change(routes, request, `started flattening volume ${volume}`, (volumes) =>
        volumes.flatten(volume),
      );
    },
  );
  app.post(
    "/v1/volumes/:volume/resume",
    { schema: { summary: "Continue a volume's pending work", ...schema } },
    async (request, reply) => {
      const entry = await (await context.openVolumes()).resume(request.params.volume);
      if (entry.pendingWork)
        await audit(request, `resumed the pending work of volume ${entry.name}`);
      reply.status(202);
      return entry;
    },
  );
}
