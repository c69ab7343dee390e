/** The OSDs' settings. */
import { type ConfigValues, defineConfig } from "../../cluster/config/config.ts";
import { duration, integer, ratio, size } from "../../cluster/config/config-value.ts";

export const osdConfig = defineConfig({
  heartbeatGrace: duration({
    about: "How long a peer is silent before its failure is reported.",
    default: "5s",
    min: "1s",
    max: "10m",
    runtime: true,
  }),
  pgLogEntries: integer({
    about:
      "How many writes a PG remembers. An OSD that missed no more gets only what it missed; one that missed more is compared object by object.",
    default: 1_000,
    min: 50,
    max: 100_000,
    runtime: true,
  }),
  backfillsMax: integer({
    about: "Between how many PGs an OSD compares and moves objects at once, and likewise onto it.",
    default: 1,
    min: 1,
    max: 100,
    runtime: true,
  }),
  recoveriesMax: integer({
    about: "How many objects of a PG are recovered at once.",
    default: 4,
    min: 1,
    max: 100,
    runtime: true,
  }),
  backgroundShare: ratio({
    about:
      "The part of an OSD that recovery, backfill, scrubs and trimming may have while clients keep it busy. What clients leave free they have as well.",
    default: 0.1,
    min: 0.01,
    max: 0.9,
    runtime: true,
  }),
  recoveryBandwidthMin: size({
    about:
      "Bytes a second that recovery and the like may move in any case, however busy clients are.",
    default: "4MiB",
    min: "64KiB",
    runtime: true,
  }),
  scrubBandwidthMax: size({
    about: "Bytes a second that scrubs read at most, also while nobody else does; 0 for no limit.",
    default: "32MiB",
    runtime: true,
  }),
  scrubInterval: duration({
    about: "How often the objects of a PG are compared between its OSDs; 0s for never.",
    default: "1d",
    min: "0s",
    max: "365d",
    runtime: true,
  }),
  deepScrubInterval: duration({
    about: "How often their data is read for that, too; 0s for never.",
    default: "7d",
    min: "0s",
    max: "365d",
    runtime: true,
  }),
  slowOperation: duration({
    about: "An operation that takes longer is listed as slow.",
    default: "5s",
    min: "10ms",
    max: "10m",
    runtime: true,
  }),
});
export type OsdSettings = ConfigValues<typeof osdConfig>;
