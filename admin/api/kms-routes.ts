/** Admin API routes for the master keys of server-side encryption. None returns key material. */
import { Type } from "typebox";
import { masterKeyChange, masterKeyView, newMasterKey } from "../view/schemas.ts";
import type { RouteContext } from "./routing.ts";

const params = Type.Object({ key: newMasterKey.properties.name });

export function addKmsRoutes({ app, context, audit }: RouteContext): void {
  app.get(
    "/v1/kms/keys",
    { schema: { summary: "List master keys", response: { 200: Type.Array(masterKeyView) } } },
    async () => await (await context.openStorage()).keys.list(),
  );
  app.post(
    "/v1/kms/keys",
    {
      schema: {
        summary: "Create a master key",
        body: newMasterKey,
        response: { 201: masterKeyView },
      },
    },
    async (request, reply) => {
      const key = await (await context.openStorage()).keys.create(request.body.name);
      await audit(request, `created master key ${key.name}`);
      reply.status(201);
      return key;
    },
  );
  const response = { 200: masterKeyView };
  app.patch(
    "/v1/kms/keys/:key",
    {
      schema: {
        summary: "Enable or disable a master key",
        params,
        body: masterKeyChange,
        response,
      },
    },
    async (request) => {
      const key = await (await context.openStorage()).keys.setEnabled(
        request.params.key,
        request.body.isEnabled,
      );
      await audit(request, `${key.isEnabled ? "enabled" : "disabled"} master key ${key.name}`);
      return key;
    },
  );
  app.post(
    "/v1/kms/keys/:key/versions",
    { schema: { summary: "Rotate a master key", params, response } },
    async (request) => {
      const key = await (await context.openStorage()).keys.rotate(request.params.key);
      await audit(request, `rotated master key ${key.name}`);
      return key;
    },
  );
}
