/** What `kelp up` says when the cluster is ready: where it is, and lines to paste. */
import type { Paint } from "../output/color.ts";

export interface Ready {
  readonly s3: {
    readonly endpoint: string;
    readonly accessKey: string;
    readonly secretKey: string;
  };
  /** As a client of ZooKeeper names the monitors. */
  readonly zookeeper: string;
  /** Of the admin API. */
  readonly admin: string;
  readonly dir: string;
}

export interface ReadyText {
  readonly paint: Paint;
  readonly tookMs: number;
  /** In front of other commands, so that they find this cluster: empty where they do by themselves. */
  readonly prefix: string;
  /** One that can be killed, to see what happens. */
  readonly osd: number;
  /** Whether it runs behind this terminal. */
  readonly isDetached: boolean;
}

/** Whole lines, all of which a terminal of 24 shows at once. */
export function readyLines({ s3, zookeeper }: Ready, text: ReadyText): string[] {
  const { paint, tookMs, prefix, osd, isDetached } = text;
  const { endpoint, accessKey, secretKey } = s3;
  const seconds = (tookMs / 1_000).toFixed(1);
  const end = isDetached ? `${prefix}npx kelp down ends it.` : "Ctrl-C ends it; all data stays.";
  return [
    `${paint("good", "Ready")} after ${seconds} s. ${end}`,
    `  S3          ${paint("strong", endpoint)}`,
    `  access key  ${accessKey}`,
    `  secret key  ${secretKey}`,
    `  ZooKeeper   ${zookeeper}`,
    "",
    "Lines to paste into another terminal. With the aws CLI:",
    `  export AWS_ACCESS_KEY_ID=${accessKey}`,
    `  export AWS_SECRET_ACCESS_KEY=${secretKey}`,
    `  aws --endpoint-url ${endpoint} s3 mb s3://photos`,
    `  aws --endpoint-url ${endpoint} s3 cp README.md s3://photos/`,
    "",
    "With curl:",
    `  s3() { curl -sS --aws-sigv4 aws:amz:us-east-1:s3 \\`,
    `    -H "x-amz-content-sha256: UNSIGNED-PAYLOAD" \\`,
    `    --user ${accessKey}:${secretKey} "$@"; }`,
    `  s3 -X PUT ${endpoint}/notes`,
    `  s3 -T README.md ${endpoint}/notes/`,
    `  s3 ${endpoint}/notes/README.md`,
    "",
    "And watch the cluster:",
    `  ${prefix}npx kelp watch`,
    `  ${prefix}npx kelp osd kill ${osd}`,
  ].map((line) => `${line}\n`);
}

/** A word of a shell's command that is nothing but this text, whatever is in it. */
export function shellWord(text: string): string {
  return /^[\w%+,./:=@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
