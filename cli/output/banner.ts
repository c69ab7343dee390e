/**
 * The banner that `kelp up` prints when the cluster is ready: endpoints, keys and example commands.
 */

import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import type { Paint } from "./text.ts";

export interface BannerOptions {
  readonly paint: Paint;
  readonly tookMs: number;
  /** Environment assignment to put before example commands; empty for the default directory. */
  readonly prefix: string;
  /** The OSD used in the `kelp osd kill` example. */
  readonly osd: number;
  /** True if the cluster runs in the background. */
  readonly isDetached: boolean;
}

/** The banner must fit an 80x24 terminal. */
export function formatBanner(info: ConnectionInfo, options: BannerOptions): string[] {
  const { dashboard, s3, swift, nbd, nfs, zookeeper, caFile } = info;
  const { paint, tookMs, prefix, osd, isDetached } = options;
  const { endpoint, accessKey, secretKey } = s3;
  const seconds = (tookMs / 1_000).toFixed(1);
  const end = isDetached
    ? `Stop with ${prefix}npx kelp down.`
    : "Press Ctrl-C to stop; data is kept.";
  return [
    `${paint("good", "Ready")} after ${seconds} s. ${end}`,
    `  S3          ${paint("strong", endpoint)}`,
    `  Swift auth  ${swift.authUrl}`,
    `  access key  ${accessKey}`,
    `  secret key  ${secretKey}`,
    ...(nbd === undefined ? [] : [`  NBD         ${nbd}`]),
    ...(nfs === undefined ? [] : [`  NFS         ${nfs}`]),
    `  ZooKeeper   ${zookeeper}`,
    ...(caFile === undefined ? [] : [`  CA          ${caFile}`]),
    "",
    ...(caFile === undefined ? [] : ["Import the CA certificate into your browser first."]),
    "Open the dashboard. The link works once; kelp dashboard prints another.",
    `  ${paint("strong", dashboard)}`,
    "",
    "Or try it from another terminal:",
    `  ${prefix}npx kelp s3 mb s3://photos`,
    `  ${prefix}npx kelp s3 cp README.md s3://photos/`,
    "",
    "Use the AWS CLI or an SDK:",
    `  eval "$(${prefix}npx kelp env)"`,
    // Older versions ignore AWS_ENDPOINT_URL and would send the request to Amazon.
    `  aws --endpoint-url ${endpoint} s3 ls`,
    "",
    "Watch the cluster recover from a failure:",
    `  ${prefix}npx kelp watch`,
    `  ${prefix}npx kelp osd kill ${osd}`,
  ].map((line) => `${line}\n`);
}

/** Quotes text as a single POSIX shell word. */
export function shellQuote(text: string): string {
  return /^[\w%+,./:=@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
