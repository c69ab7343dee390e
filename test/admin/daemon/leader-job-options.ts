import { sendMessage } from "../../../admin/alerts/send.ts";
import type { LeaderJobOptions } from "../../../admin/daemon/leader-jobs.ts";

/** A scheduled backup would start at any time, in a process that does not see a test's skipped time. */
export const NO_SCHEDULED_BACKUPS: LeaderJobOptions = {
  startBackup: () => ({ isRunning: () => false, stop() {} }),
  sendMessage,
};
