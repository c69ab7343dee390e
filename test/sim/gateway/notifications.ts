/**
 * A webhook for the versioned bucket of the gateway scenarios. The workload never removes a version
 * there, so the events must match the final versions exactly (invariant G17).
 */
import { randomChance } from "../../../cluster/base/prng.ts";
import type { WebhookMessage } from "../../../gateway/webhooks/webhook-client.ts";
import { configurationXml, parseEvent, ruleXml } from "../../gateway/webhooks/events.ts";
import { type SimEnv, sleepRandom } from "../engine/process.ts";

const LATENCY_MS_MEAN = 5;
const LOSS_CHANCE = 0.05;

export const WEBHOOK = { name: "hook", url: "http://hook", owners: ["*"] };
export const NOTIFICATION_RULES = configurationXml(
  ruleXml(WEBHOOK.name, "ObjectCreated:* ObjectRemoved:DeleteMarkerCreated", "<Id>all</Id>"),
);

export class SimulatedWebhook {
  readonly #reportViolation: (reason: string) => void;
  /** Message IDs by "key versionId". */
  readonly #ids = new Map<string, string>();
  /** The sequencer of the last new event, by key. */
  readonly #sequencers = new Map<string, string>();

  constructor(reportViolation: (reason: string) => void) {
    this.#reportViolation = reportViolation;
  }

  /** The request and the response take time, and either can be lost. */
  async post(env: SimEnv<never>, message: WebhookMessage): Promise<void> {
    const travel = async (): Promise<void> => {
      await sleepRandom(env, LATENCY_MS_MEAN);
      if (randomChance(env.prng, LOSS_CHANCE)) throw new Error("the connection was reset");
    };
    await travel();
    this.#receive(message);
    await travel();
  }

  /** `versions` has "key versionId" for each version and delete marker of the bucket. */
  check(versions: readonly string[]): void {
    const lost = versions.filter((version) => !this.#ids.has(version));
    const extra = [...this.#ids.keys()].filter((version) => !versions.includes(version));
    if (lost.length > 0) this.#reportViolation(`no notification of ${lost}`);
    if (extra.length > 0) this.#reportViolation(`notification of the missing versions ${extra}`);
  }

  #receive({ id, body }: WebhookMessage): void {
    const { key, versionId, sequencer } = parseEvent(body).s3.object;
    const version = `${key} ${versionId}`;
    const knownId = this.#ids.get(version);
    if (knownId === id) return;
    if (knownId !== undefined) this.#reportViolation(`${version} has two different events`);
    if (sequencer <= (this.#sequencers.get(key) ?? "")) {
      this.#reportViolation(`the event of ${version} first arrived after a newer one`);
    }
    this.#ids.set(version, id);
    this.#sequencers.set(key, sequencer);
  }
}
