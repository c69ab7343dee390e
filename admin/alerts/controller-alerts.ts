/**
 * Runs the alert dispatcher (dispatcher.ts) on the active controller. The delivery records are
 * znodes, so the next controller continues where this one stopped (invariant A12).
 */
import { markAnnounced, readAnnouncements } from "../../cluster/coordination/announcements.ts";
import {
  ALERT_DELIVERY_PATH,
  ALERT_DESTINATIONS_PATH,
  ALERT_JOURNAL_PATH,
} from "../../cluster/coordination/paths.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import { readNode, updateNode } from "../../cluster/zookeeper/recipe/update-node.ts";
import type { LeaderJobContext } from "../../controller/daemon/start-controller.ts";
import { readDestinations } from "./destination-store.ts";
import { type DispatcherOptions, JOURNAL, startDispatcher } from "./dispatcher.ts";

export function startAlerts(
  options: Pick<LeaderJobContext, "client" | "keyring" | "jobs"> &
    Pick<DispatcherOptions, "observe" | "sendMessage" | "hasJournal">,
): void {
  const { client, jobs } = options;
  const pathOf = (id: string) => childPath(ALERT_DELIVERY_PATH, id);
  const setDestinations = startDispatcher({
    ...options,
    clock: client.clock,
    reportsMissed: true,
    async observe() {
      const view = await options.observe();
      // Ignore what a controller observes while it is cut off from the quorum: its map is outdated.
      return client.status === "connected" ? view : { ...view, isComplete: false };
    },
    announcements: {
      async listUnsent(id) {
        if (client.status !== "connected") return [];
        const { entries, cursors } = await readAnnouncements(client);
        return entries.filter(({ number }) => number > (cursors.get(id) ?? 0));
      },
      markSent: (id, number) => markAnnounced(client, id, number),
    },
    writeJournal: (lines) => updateNode(client, ALERT_JOURNAL_PATH, () => lines),
    load: async (id) => (await readNode(client, pathOf(id)))?.data,
    async save(id, record) {
      await ensurePath(client, ALERT_DELIVERY_PATH);
      await updateNode(client, pathOf(id), () => record);
    },
  });
  const watch = (): void => job.wake();
  const job = jobs.start({
    name: "alert destinations",
    deletesData: false,
    intervalMs: Infinity,
    failureCode: "ALERT_FAILED",
    graceMs: 10_000,
    async run() {
      // Only sets the watch, which runs this job again when the destinations change.
      await client.exists(ALERT_DESTINATIONS_PATH, { watch });
      // This throws if the list is damaged. The known destinations then keep running, and learn of
      // the damage through the health check ALERT_FAILED.
      const destinations = await readDestinations(options);
      setDestinations(destinations);
      // Delete the delivery records of removed destinations.
      const ids = [JOURNAL, ...destinations.map(({ id }) => id)];
      const stored = await ignoreError("NONODE", client.getChildren(ALERT_DELIVERY_PATH));
      for (const id of stored?.children ?? [])
        if (!ids.includes(id)) await client.delete(pathOf(id));
    },
  });
}
