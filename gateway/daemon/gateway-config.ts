/** The gateway's settings in the central configuration. */
import { type Config, defineConfig } from "../../cluster/config/config.ts";
import {
  boolean,
  duration,
  identifier,
  integer,
  ipRanges,
  type SettingType,
  setting,
  size,
} from "../../cluster/config/config-value.ts";

const MAX_STORAGE_CLASSES = 32;
const CLASS_DEFINITION = /^([A-Z][A-Z0-9_]{0,31})=([\w.-]{1,128})$/;

/** Pool names by storage class. */
const classPools: SettingType<ReadonlyMap<string, string>> = {
  expects: `up to ${MAX_STORAGE_CLASSES} of CLASS=pool, separated by commas, with CLASS in capitals`,
  parse(text) {
    const definitions = text.split(",");
    const pools = new Map<string, string>();
    for (const definition of definitions) {
      const [, name, pool] = CLASS_DEFINITION.exec(definition) ?? [];
      if (name === undefined || pool === undefined || pools.has(name)) return undefined;
      pools.set(name, pool);
    }
    return pools.size <= MAX_STORAGE_CLASSES ? pools : undefined;
  },
  format: (pools) => [...pools].map(([name, pool]) => `${name}=${pool}`).join(","),
};

const period = duration({ about: "", min: "30s", max: "3650d" });
const historyPeriod: SettingType<number> = {
  expects: `off, or ${period.expects}`,
  parse: (text) => (text === "off" ? 0 : period.parse(text)),
  format: (periodMs) => (periodMs === 0 ? "off" : period.format(periodMs)),
};

export const gatewayConfig = defineConfig({
  // The destination is only a command-line option. As a central setting, it would let an S3 admin
  // append to any file on the gateways' hosts.
  accessLog: boolean({
    about:
      "Whether to log every S3 request, to the gateway's --access-log-file or standard output.",
    default: false,
    runtime: true,
  }),
  accessLogSizeMax: size({
    about: "Size at which the access log file is rotated. One old file is kept.",
    default: "256MiB",
    min: "1MiB",
    runtime: true,
  }),
  defaultHistory: setting(historyPeriod, {
    about: "The history period of new buckets, volumes and file systems. kelp bootstrap sets 7d.",
    default: "off",
    runtime: true,
  }),
  gcGracePeriod: duration({
    about: "How long deleted and overwritten S3 data is kept. Reads in progress extend it.",
    default: "10m",
    // Leaves time for a long read to be recorded (invariant G7).
    min: "30s",
    max: "1d",
    runtime: true,
  }),
  retentionMax: duration({
    about: "The longest object lock retention, 100 years by default. Existing locks do not change.",
    default: "36525d",
    min: "1d",
    runtime: true,
  }),
  signatureV2: boolean({
    about: "Whether S3 accepts Signature Version 2, with which boto3 presigns URLs by default.",
    default: true,
    runtime: true,
  }),
  storageClasses: setting(classPools, {
    about: "The data pool of each storage class. Change it with kelp gateway class.",
    runtime: true,
  }),
  swift: boolean({
    about: "Whether to serve the Swift API, including TempAuth, temporary URLs and /info.",
    default: true,
    runtime: true,
  }),
  trustedProxies: ipRanges({
    about:
      "Reverse proxies whose X-Forwarded-For and X-Forwarded-Proto the gateways and the admin API accept.",
    runtime: true,
  }),
  websiteDomain: identifier({
    about: "A request to BUCKET.DOMAIN is served as a static website, and not by the S3 API.",
    default: "s3-website.localhost",
    runtime: true,
  }),
  workers: integer({
    about: "Processes per gateway. Joined hosts and Helm choose it from cores and memory if unset.",
    min: 1,
    max: 32,
    runtime: true,
  }),
});

/** `values` always returns the current settings. */
export type GatewayConfig = Config<typeof gatewayConfig>;
