/** An HTTP server that stands in for a webhook, and the documents that tests of webhooks share. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { onTestFinished } from "vitest";

export interface EventRecord {
  readonly eventName: string;
  readonly s3: {
    readonly configurationId: string;
    readonly object: {
      readonly key: string;
      readonly eTag?: string;
      readonly versionId?: string;
      readonly sequencer: string;
    };
  };
}

export function parseEvent(body: string): EventRecord {
  return JSON.parse(body).Records[0];
}

export function ruleXml(webhook: string, events = "ObjectCreated:*", more = ""): string {
  const elements = events.split(" ").map((event) => `<Event>s3:${event}</Event>`);
  const topic = `<Topic>arn:aws:sns:::${webhook}</Topic>`;
  return `<TopicConfiguration>${topic}${elements.join("")}${more}</TopicConfiguration>`;
}

export function filterXml(filters: Readonly<Record<string, string>>): string {
  const rules = Object.entries(filters).map(
    ([name, value]) => `<FilterRule><Name>${name}</Name><Value>${value}</Value></FilterRule>`,
  );
  return `<Filter><S3Key>${rules.join("")}</S3Key></Filter>`;
}

export function configurationXml(...rules: readonly string[]): string {
  return `<NotificationConfiguration>${rules.join("")}</NotificationConfiguration>`;
}

/** Returns the server's URL. With `pem`, a key and its certificate, it serves HTTPS. */
export async function startReceiver(
  handle: (body: string, response: ServerResponse, request: IncomingMessage) => void,
  pem?: string,
): Promise<string> {
  const listener = (request: IncomingMessage, response: ServerResponse): void => {
    // A sender that was killed leaves an incomplete request.
    text(request).then(
      (body) => handle(body, response, request),
      () => {},
    );
  };
  const server =
    pem === undefined ? createServer(listener) : createTlsServer({ key: pem, cert: pem }, listener);
  onTestFinished(() => void server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  return `${pem === undefined ? "http" : "https"}://127.0.0.1:${port}`;
}
