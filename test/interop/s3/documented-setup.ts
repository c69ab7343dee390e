/**
 * Extracts client setup from docs/how-to/s3-clients.md, so that the documented steps are the tested ones.
 */
import { readFileSync } from "node:fs";
import { assertDefined } from "../../../cluster/base/assert.ts";

const DOCUMENT = new URL("../../../docs/how-to/s3-clients.md", import.meta.url);

export interface S3Access {
  readonly port: string;
  readonly accessKey: string;
  readonly secretKey: string;
}

/**
 * Returns the first code block under the client's heading, with the real port and keys substituted.
 */
export function documentedSetup(client: string, access: S3Access): string {
  const section = readFileSync(DOCUMENT, "utf8").split(`\n## ${client}\n`)[1];
  const block = /^```\w+\n(.*?)^```$/ms.exec(assertDefined(section, `a section on ${client}`))?.[1];
  return assertDefined(block, `a block on ${client}`)
    .replaceAll(/\b9000\b/g, access.port)
    .replaceAll(/\bACCESS_KEY\b/g, access.accessKey)
    .replaceAll(/\bSECRET_KEY\b/g, access.secretKey);
}
