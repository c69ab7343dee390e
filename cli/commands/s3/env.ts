/** `kelp env`: prints the variables that point the aws CLI and SDKs at the local cluster. */
import type { Command } from "@commander-js/extra-typings";
import { DIRECTORY_HELP } from "../../../agent/layout/data-directory.ts";
import { shellQuote } from "../../../cluster/base/format.ts";
import { subcommand } from "../../args/subcommand.ts";
import { resolveEndpoint } from "../../connect/s3-endpoint.ts";
import { printJson, writeOut } from "../../output/output.ts";

/** Variables that would override the exported ones, or be sent along with the wrong keys. */
const CONFLICTING = ["AWS_ENDPOINT_URL_S3", "AWS_PROFILE", "AWS_SESSION_TOKEN"];

const HELP = `
Apply the variables to the current shell:
  eval "$(kelp env)"

The aws CLI reads AWS_ENDPOINT_URL since versions 1.29 and 2.13. With an older
one, add --endpoint-url "$AWS_ENDPOINT_URL" to each command.`;

export function registerEnv(program: Command): void {
  subcommand(program, "env", "print shell variables for the aws CLI and SDKs")
    .option("--dir <path>", DIRECTORY_HELP)
    .option("--json", "print the variables as JSON")
    .addHelpText("after", HELP)
    .action(async (flags) => {
      const [, { accessKey, secretKey, region, ca }, { origin, caFile }] =
        await resolveEndpoint(flags);
      // The JavaScript SDK ignores AWS_CA_BUNDLE and needs NODE_EXTRA_CA_CERTS. Keep an existing
      // value, because other programs such as npm may depend on it.
      const { NODE_EXTRA_CA_CERTS: nodeCa, AWS_CA_BUNDLE: awsCa } = process.env;
      const setsNodeCa = caFile !== undefined && (!nodeCa || nodeCa === caFile);
      if (caFile !== undefined && !setsNodeCa) {
        process.stderr.write(`kelp: NODE_EXTRA_CA_CERTS is already set; for Node, add ${caFile}\n`);
      }
      const variables = {
        AWS_ENDPOINT_URL: origin,
        AWS_ACCESS_KEY_ID: accessKey,
        AWS_SECRET_ACCESS_KEY: secretKey,
        AWS_REGION: region,
        AWS_DEFAULT_REGION: region,
        ...(caFile && { AWS_CA_BUNDLE: caFile }),
        ...(setsNodeCa && { NODE_EXTRA_CA_CERTS: caFile }),
      };
      if (flags.json) return await printJson(variables);
      await writeOut(process.stdout, [
        ...CONFLICTING.filter((name) => name in process.env).map((name) => `unset ${name};\n`),
        // The cluster's CA, from an earlier run, would replace the CAs that the endpoint needs.
        !caFile && ca && awsCa === ca.file ? "unset AWS_CA_BUNDLE;\n" : "",
        ...Object.entries(variables).map(([name, text]) => `export ${name}=${shellQuote(text)}\n`),
        process.stdout.isTTY ? '# To apply these variables, run: eval "$(kelp env)"\n' : "",
      ]);
    });
}
