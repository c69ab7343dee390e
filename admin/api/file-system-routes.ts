/** Admin API routes for file systems. Their files never pass through the admin API. */
import { Type } from "typebox";
import {
  fileSystemChanges,
  fileSystemEntry,
  fileSystemList,
  newFileSystem,
} from "../view/file-system-schemas.ts";
import type { RouteContext } from "./routing.ts";

const params = Type.Object({ name: Type.String({ minLength: 1, maxLength: 128 }) });
const response = { 200: fileSystemEntry };

export function addFileSystemRoutes(routes: RouteContext): void {
  const { app, context } = routes;
  app.get(
    "/v1/file-systems",
    { schema: { summary: "List file systems", response: { 200: fileSystemList } } },
    async () => ({ fileSystems: await (await context.openFileSystems()).list() }),
  );
  app.get(
    "/v1/file-systems/:name",
    { schema: { summary: "Get a file system", params, response } },
    async ({ params: { name } }) =>
      await (await context.openFileSystems()).run((fileSystems) => fileSystems.require(name)),
  );
  addChangeRoutes(routes);
}

function addChangeRoutes({ app, context, access, audit }: RouteContext): void {
  app.post(
    "/v1/file-systems",
    {
      schema: {
        summary: "Create a file system",
        body: newFileSystem,
        response: { 201: fileSystemEntry },
      },
    },
    async (request, reply) => {
      const { name, ...settings } = request.body;
      const options = { settings, author: access.callerOf(request).author };
      const service = await context.openFileSystems();
      const entry = await service.run((fileSystems) => fileSystems.create(name, options));
      await audit(request, `created file system ${name}`);
      reply.status(201);
      return entry;
    },
  );
  app.patch(
    "/v1/file-systems/:name",
    { schema: { summary: "Change a file system", params, body: fileSystemChanges, response } },
    async (request) => {
      const { name } = request.params;
      const service = await context.openFileSystems();
      const entry = await service.run((fileSystems) => fileSystems.set(name, request.body));
      await audit(request, `changed file system ${name} (${Object.keys(request.body).join(", ")})`);
      return entry;
    },
  );
  const summary = "Start removing a file system with all its files";
  app.delete(
    "/v1/file-systems/:name",
    { schema: { summary, params, response: { 202: fileSystemEntry } } },
    async (request, reply) => {
      const entry = await (await context.openFileSystems()).remove(request.params.name);
      await audit(request, `removed file system ${entry.name}`);
      reply.status(202);
      return entry;
    },
  );
}
