/** Builds notification configurations and parses event messages. */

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
