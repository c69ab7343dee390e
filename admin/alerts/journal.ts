/**
 * Writes incidents to the systemd journal. A daemon's own output goes to its log file, so this uses
 * systemd-cat. The active controller publishes the lines of its latest message in a znode, and
 * every controller copies them to the journal of its own host.
 */
import { execFile } from "node:child_process";
import { utf8 } from "../../cluster/base/bytes.ts";
import { truncate } from "../../cluster/base/format.ts";
import type { Log } from "../../cluster/base/log.ts";
import { ALERT_JOURNAL_PATH } from "../../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { Reconciler } from "../../cluster/zookeeper/recipe/reconciler.ts";
import type { Notice } from "./alert-state.ts";
import { describeNotice } from "./send.ts";

/** The priorities err, warning and notice of syslog(3). */
const PRIORITIES = { HEALTH_ERR: 3, HEALTH_WARN: 4, resolved: 5 };
const MAX_LINE_LENGTH = 1_000;
const TIMEOUT_MS = 10_000;

/** Whether the environment is that of a systemd service, whose daemons inherit JOURNAL_STREAM. */
export const hasJournal = (variables: object = {}): boolean => "JOURNAL_STREAM" in variables;

export function formatJournalLines(notices: readonly Notice[]): Uint8Array {
  const lines = notices.map((notice) => {
    const priority = PRIORITIES[notice.event === "resolved" ? "resolved" : notice.severity];
    return `<${priority}>${truncate(describeNotice(notice).join(" "), MAX_LINE_LENGTH)}\n`;
  });
  return utf8(lines.join(""));
}

export function writeJournal(lines: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    const done = (error: Error | null) => (error ? reject(error) : resolve());
    const child = execFile("systemd-cat", ["--identifier=kelp"], { timeout: TIMEOUT_MS }, done);
    child.stdin?.on("error", reject).end(lines);
  });
}

/** Copies the lines that are published from now on, until the client is closed. */
export function followJournal(client: ZooKeeperClient, log: Log): void {
  if (!hasJournal(process.env)) return;
  const warn = (error: unknown) => log.warn("cannot write incidents to the journal", { error });
  // The znode's last `mzxid`: undefined before the first read, and 0 while it does not exist.
  let copiedZxid: number | undefined;
  const reconciler: Reconciler = new Reconciler({
    client,
    async reconcile() {
      const stat = await client.exists(ALERT_JOURNAL_PATH, { watch: reconciler.trigger });
      // Lines that were published before the first call are not copied.
      const isFirstCall = copiedZxid === undefined;
      const hasNewLines = stat !== undefined && stat.mzxid !== copiedZxid;
      if (isFirstCall || !hasNewLines) {
        copiedZxid = stat?.mzxid ?? 0;
        return;
      }
      const published = await client.getData(ALERT_JOURNAL_PATH);
      await writeJournal(published.data).catch(warn);
      copiedZxid = published.stat.mzxid;
    },
    onStatus({ status }) {
      if (status === "closed") reconciler.stop();
    },
    onFailure: warn,
  });
}
