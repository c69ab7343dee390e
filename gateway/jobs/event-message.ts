/** Formats a recorded event as an Amazon S3 event message. */
import { createHash } from "node:crypto";
import type { StoredEvent } from "../../client/class/bucket-index/index-values.ts";
import { encodeUri } from "../../client/s3/protocol/uri.ts";
import { formatVersionId } from "../s3/protocol/names.ts";
import type { WebhookMessage } from "../webhooks/webhook-client.ts";

export interface EventLocation {
  readonly region: string;
  readonly bucketId: string;
  readonly key: string;
}

export function formatEventMessage(
  { region, bucketId, key }: EventLocation,
  { event, sequence, timeMs, size, etag, version }: StoredEvent,
): WebhookMessage {
  const { type, tenant, bucketName } = event;
  const [group] = type.split(":", 1);
  const isCreation = group === "ObjectCreated";
  const isRemoval = group === "ObjectRemoved";
  const isExpiration = group === "LifecycleExpiration";
  const record = {
    eventVersion: isCreation || isRemoval ? "2.1" : "2.3",
    eventSource: "aws:s3",
    awsRegion: region,
    eventTime: new Date(timeMs).toISOString(),
    eventName: type,
    userIdentity: { principalId: isExpiration ? "s3.amazonaws.com" : event.principal },
    requestParameters: { sourceIPAddress: event.sourceAddress },
    responseElements: { "x-amz-request-id": event.requestId, "x-amz-id-2": "" },
    s3: {
      s3SchemaVersion: "1.0",
      configurationId: event.rule,
      bucket: {
        name: bucketName,
        ownerIdentity: { principalId: event.owner },
        arn: `arn:aws:s3::${tenant}:${bucketName}`,
      },
      object: {
        key: encodeUri(key).replaceAll("%20", "+"),
        size: isCreation ? size : undefined,
        eTag: isRemoval || isExpiration ? undefined : etag,
        versionId: version && formatVersionId(version),
        sequencer: sequence.toString(16).toUpperCase().padStart(16, "0"),
      },
    },
  };
  const id = createHash("sha256").update(`${bucketId} ${sequence} ${key}`).digest("hex");
  return { id: id.slice(0, 32), body: JSON.stringify({ Records: [record] }) };
}
