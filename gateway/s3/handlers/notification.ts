/** GetBucketNotificationConfiguration and PutBucketNotificationConfiguration. */

import { invalidArgument } from "../../../client/s3/protocol/s3-error.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { getNotificationRules } from "../../store/buckets.ts";
import { type NotificationRule, storedNotification } from "../../store/notification-rules.ts";
import { allowsOwner, type Webhook } from "../../webhooks/webhook.ts";
import {
  MAX_NOTIFICATION_BYTES,
  notificationXml,
  readNotification,
} from "../protocol/notification-xml.ts";
import { type ApiCall, OK, type S3Response, xmlResponse } from "./call.ts";

export async function getBucketNotification(call: ApiCall): Promise<S3Response> {
  return xmlResponse(notificationXml(getNotificationRules(await call.authorizeBucket())));
}

/** An empty configuration removes all rules. */
export async function putBucketNotification(call: ApiCall): Promise<S3Response> {
  const { objects, buckets, webhooks, newId } = call.gateway;
  const { owner } = await call.authorizeBucket();
  const requested = readNotification(await call.readXml(MAX_NOTIFICATION_BYTES), newId);
  const found = new Map<string, Webhook>();
  const rules: NotificationRule[] = [];
  for (const { webhookName: name, ...rule } of requested) {
    const webhook = found.get(name) ?? (await webhooks.get(name))?.webhook;
    // Both cases get the same error, which hides the names of other users' webhooks.
    if (webhook === undefined || !allowsOwner(webhook, owner)) {
      const message = `Webhook ${name} does not exist, or the bucket's owner may not use it.`;
      throw invalidArgument("Destination", rule.arn, message);
    }
    found.set(name, webhook);
    rules.push({ ...rule, webhook: { id: webhook.id, name } });
  }
  const value = rules.length === 0 ? undefined : encode(storedNotification, rules);
  await objects.commit(call, (bucket) => buckets.set(bucket, "notification", value));
  return OK;
}
