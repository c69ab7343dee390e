import type { Mutant } from "../mutant.ts";

const test = "test/gateway/jobs/notifier.test.ts";

export const NOTIFICATION_MUTANTS: readonly Mutant[] = [
  {
    name: "notifications/removed-before-accepted",
    invariant: "G17: an event is removed only after its webhook has accepted it.",
    file: "gateway/jobs/notifier.ts",
    find: "const webhook = await this.#getWebhook();",
    replace: "sequences.push(event.sequence); const webhook = await this.#getWebhook();",
    killedBy: { test, title: "retries with backoff" },
  },
  {
    name: "notifications/rules-not-fenced",
    invariant: "G17: a mutation records the event that the current rules require.",
    file: "gateway/store/buckets.ts",
    find: '["cors", "tags",',
    replace: '["notification", "cors", "tags",',
    killedBy: { test, title: "cached settings" },
  },
  {
    name: "notifications/split-leaves-events",
    invariant: "G17: a split moves the undelivered events with their keys.",
    file: "osd/class/bucket-index/splitting.ts",
    find: "if (after !== undefined && compareBytes(after, end) >= 0) continue;",
    replace:
      'if (kind === "n" || (after !== undefined && compareBytes(after, end) >= 0)) continue;',
    killedBy: { test, title: "a split moves" },
  },
  {
    name: "notifications/deleted-bucket-skipped",
    invariant: "G17: the events of a deleted bucket are still delivered.",
    file: "osd/class/bucket-index/shard.ts",
    find: 'if (shard.header.state === "filling") failWith(context, "BUSY");',
    replace: 'if (shard.header.state !== "open") failWith(context, "NO_KEY");',
    killedBy: { test, title: "deleted bucket" },
  },
  {
    name: "notifications/name-inherits-events",
    invariant: "G17: an event goes only to the webhook that its rule was validated against.",
    file: "gateway/jobs/notifier.ts",
    find: "found?.webhook.id === this.#ref.id ? found : undefined",
    replace: "found",
    killedBy: { test, title: "name is used again" },
  },
];
