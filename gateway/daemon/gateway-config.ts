/** The gateway's settings in the central configuration. */
import { defineConfig } from "../../cluster/config/config.ts";
import { boolean } from "../../cluster/config/config-value.ts";

export const gatewayConfig = defineConfig({
  // The destination is only a command-line option. As a central setting, it would let an S3 admin
  // append to any file on the gateways' hosts.
  accessLog: boolean({
    about:
      "Whether to log every S3 request, to the gateway's --access-log-file or standard output.",
    default: false,
    runtime: true,
  }),
});
