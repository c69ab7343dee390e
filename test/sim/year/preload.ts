/**
 * The modules that the daemons and operations of the year load on first use. Reading a file takes
 * real time, so they must be loaded before a run starts. The structure test checks this list.
 */
import "../../../admin/history/buckets.ts";
import "../../../admin/history/file-systems.ts";
import "../../../admin/history/file-timeline.ts";
import "../../../admin/history/jobs.ts";
import "../../../admin/history/volume-schedule.ts";
import "../../../admin/history/volumes.ts";
import "../../../admin/incidents/disk-checks.ts";
import "../../../admin/incidents/incident-tracker.ts";
import "../../../admin/incidents/server-checks.ts";
import "../../../admin/load/recorder.ts";
import "../../../admin/plan/plan-job.ts";
import "../../../admin/space/layout-check.ts";
import "../../../admin/recovery/catalog-copier.ts";
