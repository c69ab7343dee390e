/** The monitors' settings in the central configuration. All others are in zoo.cfg. */
import { defineConfig } from "../../cluster/config/config.ts";
import { ipRanges } from "../../cluster/config/config-value.ts";

export const monitorConfig = defineConfig({
  anonymousClients: ipRanges({
    about:
      "Addresses that may use the ZooKeeper port without a credential, despite kelp.requireCredential.",
    runtime: true,
  }),
});
