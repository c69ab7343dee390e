/** Records the damage that a daemon encounters in its service's damage list. */
import type { Log } from "../cluster/base/log.ts";
import { MAX_DAMAGE_ENTRIES, updateDamageList } from "../cluster/coordination/damage-list.ts";
import type { ServiceRole } from "../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../cluster/zookeeper/client/client.ts";
import { formatSubject, type ReportDamage } from "./damage.ts";

/** A subject is reported again after this time, in case the write failed or a check removed it. */
const REPEAT_INTERVAL_MS = 10_000;

export interface DamageReporterOptions {
  readonly client: ZooKeeperClient;
  readonly role: ServiceRole;
  readonly log: Log;
}

/** `flush` resolves once the queued reports are recorded. A command calls it before it exits. */
export type DamageReporter = ReportDamage & { flush(): Promise<void> };

export function createDamageReporter({ client, role, log }: DamageReporterOptions): DamageReporter {
  /** When each subject may be reported again. Infinite while its report is queued. */
  const repeatAtMs = new Map<string, number>();
  let queue = Promise.resolve();
  const report: ReportDamage = (damaged, message) => {
    const subject = formatSubject(damaged);
    const nowMs = client.clock.nowMs();
    for (const [name, atMs] of repeatAtMs) if (atMs <= nowMs) repeatAtMs.delete(name);
    if (repeatAtMs.has(subject) || repeatAtMs.size >= MAX_DAMAGE_ENTRIES) return;
    repeatAtMs.set(subject, Number.POSITIVE_INFINITY);
    queue = queue.then(async () => {
      try {
        await updateDamageList(client, role, (entries) => [...entries, { subject, message }]);
      } catch (error) {
        log.warn("cannot record damage for kelp health", { subject, error });
      }
      repeatAtMs.set(subject, client.clock.nowMs() + REPEAT_INTERVAL_MS);
    });
  };
  return Object.assign(report, { flush: () => queue });
}
