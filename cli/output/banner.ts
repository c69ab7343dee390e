/**
 * The banner that `kelp up` prints when the cluster is ready: endpoints, keys and example commands.
 */

import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import type { Paint } from "./text.ts";

export interface BannerOptions {
  readonly paint: Paint;
  readonly tookMs: number;
  /** The start of each example command, such as "KELP_DIR=/data npx kelp". */
  readonly kelp: string;
  /** The OSD used in the `kelp osd kill` example. Undefined omits all examples. */
  readonly osd: number | undefined;
  /** Keeps a secret key that the operator has chosen out of logs. */
  readonly hidesSecret?: boolean;
  /** Keeps the sign-in link, which gives admin access, out of logs. */
  readonly hidesLink?: boolean;
  /** True if the cluster runs in the background. */
  readonly isDetached: boolean;
}

/** The banner must fit an 80x24 terminal. */
export function formatBanner(info: ConnectionInfo, options: BannerOptions): string[] {
  const { dashboard, s3, swift, nbd, nfs, zookeeper, caFile } = info;
  const { paint, tookMs, kelp, osd, isDetached, hidesSecret, hidesLink } = options;
  const { endpoint, accessKey, secretKey } = s3;
  const seconds = (tookMs / 1_000).toFixed(1);
  const end = isDetached ? `Stop with ${kelp} down.` : "Press Ctrl-C to stop; data is kept.";
  const gateway = [
    `  S3          ${paint("strong", endpoint)}`,
    `  Swift auth  ${swift.authUrl}`,
    `  access key  ${accessKey}`,
    `  secret key  ${hidesSecret ? "(from the environment)" : secretKey}`,
  ];
  const summary = [
    `${paint("good", "Ready")} after ${seconds} s. ${end}`,
    ...(endpoint ? gateway : []),
    ...(nbd === undefined ? [] : [`  NBD         ${nbd}`]),
    ...(nfs === undefined ? [] : [`  NFS         ${nfs}`]),
    `  ZooKeeper   ${zookeeper}`,
    ...(caFile === undefined ? [] : [`  CA          ${caFile}`]),
    "",
    ...(caFile === undefined ? [] : ["Import the CA certificate into your browser first."]),
    hidesLink
      ? "Run kelp dashboard for a sign-in link to the dashboard at"
      : "Open the dashboard. The link works once; kelp dashboard prints another.",
    `  ${paint("strong", hidesLink ? new URL(dashboard).origin : dashboard)}`,
  ];
  const examples = [
    "",
    "Or try it from another terminal in this directory:",
    `  ${kelp} bucket create photos`,
    `  ${kelp} s3 cp README.md s3://photos/`,
    "",
    "Use the AWS CLI or an SDK:",
    `  eval "$(${kelp} env)"`,
    // Older versions ignore AWS_ENDPOINT_URL and would send the request to Amazon.
    `  aws --endpoint-url ${endpoint} s3 ls`,
    "",
    "Watch the cluster recover from a failure:",
    `  ${kelp} watch`,
    `  ${kelp} osd kill ${osd}`,
  ];
  return [...summary, ...(endpoint && osd !== undefined ? examples : [])].map(
    (line) => `${line}\n`,
  );
}
