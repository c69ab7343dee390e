/** OSD configuration settings. */
import { type ConfigValues, defineConfig } from "../../cluster/config/config.ts";
import { duration, integer, ratio, size } from "../../cluster/config/config-value.ts";

export const osdConfig = defineConfig({
  heartbeatGrace: duration({
    about: "How long a peer may be silent before it is reported as failed.",
    default: "5s",
    min: "1s",
    max: "10m",
    runtime: true,
  }),
  pgLogEntries: integer({
    about:
      "Number of entries normally kept in each PG log. An OSD that missed more writes than the log holds is backfilled.",
    default: 1_000,
    min: 50,
    max: 100_000,
    runtime: true,
  }),
  pgLogExtraEntries: integer({
    about:
      "Further log entries per OSD for PGs that are missing a replica, at most 9,000 for each PG. An entry takes 0.5 to 1 KB of memory, or a few KB for a batch of S3 writes.",
    default: 50_000,
    min: 0,
    max: 1_000_000,
    runtime: true,
  }),
  backfillsMax: integer({
    about: "Maximum concurrent backfills from an OSD, and separately onto it.",
    default: 2,
    min: 1,
    max: 100,
    runtime: true,
  }),
  recoveriesMax: integer({
    about: "Maximum objects recovered concurrently per PG.",
    default: 4,
    min: 1,
    max: 100,
    runtime: true,
  }),
  unfoundMax: integer({
    about: "Number of unfound objects, which are kept in memory, at which a PG's backfill pauses.",
    default: 50_000,
    min: 1,
    max: 10_000_000,
    runtime: true,
  }),
  backgroundShare: ratio({
    about:
      "Share of a busy OSD's time in which scrub runs, and likewise cleaning. Rebalancing and recovery get larger shares, which rise and fall with this one.",
    default: 0.2,
    min: 0.01,
    max: 0.9,
    runtime: true,
  }),
  scrubBandwidthMax: size({
    about:
      "Maximum bytes per second read by scrubs, even on an idle OSD; 0 for no limit. The data of an object counts as at least 64 KiB.",
    default: "32MiB",
    runtime: true,
  }),
  scrubInterval: duration({
    about: "Time between scrubs of a PG; 0s disables them.",
    default: "1d",
    min: "0s",
    max: "365d",
    runtime: true,
  }),
  deepScrubInterval: duration({
    about:
      "Time between deep scrubs, which also read object data and omap entries; 0s disables them.",
    default: "7d",
    min: "0s",
    max: "365d",
    runtime: true,
  }),
  slowOperation: duration({
    about: "Operations that take longer than this are reported as slow.",
    default: "5s",
    min: "10ms",
    max: "10m",
    runtime: true,
  }),
});
export type OsdSettings = ConfigValues<typeof osdConfig>;
