/**
 * Admin API routes for webhooks. No route sets a URL: that would let an S3 admin make the gateways
 * send requests to any address in their network. Only `kelp webhook create` can.
 */
import { Type } from "typebox";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { isWebhookName, summarizeWebhook } from "../../gateway/webhooks/webhook.ts";
import { webhookView } from "../view/schemas.ts";
import { NO_CONTENT, type RouteContext } from "./routing.ts";

export function addWebhookRoutes({ app, context, audit }: RouteContext): void {
  const openStore = async () => (await context.openStorage()).webhooks;
  app.get(
    "/v1/webhooks",
    { schema: { summary: "List webhooks", response: { 200: Type.Array(webhookView) } } },
    async () => {
      const states = (await (await openStore()).list()) ?? [];
      return states.map(({ webhook, backlog }) => summarizeWebhook(webhook, backlog));
    },
  );
  const summary = "Remove a webhook and discard its undelivered events";
  app.delete(
    "/v1/webhooks/:name",
    { schema: { summary, params: Type.Object({ name: Type.String() }), response: NO_CONTENT } },
    async (request, reply) => {
      const { name } = request.params;
      if (!isWebhookName(name) || !(await (await openStore()).remove(name))) {
        throw new OperationError("NOT_FOUND", `webhook ${name} not found`);
      }
      await audit(request, `removed webhook ${name}`);
      return reply.status(204).send(null);
    },
  );
}
