/** `kelp gateway class` and `kelp gateway gc`. */
import type { Command } from "@commander-js/extra-typings";
import { readClasses, removeStorageClass, setStorageClass } from "../../../admin/s3/config.ts";
import { formatBytes, sanitize } from "../../../cluster/base/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addControllerOptions, type ControllerFlags, perform } from "../../connect/controller.ts";
import { addQueryOptions, withCluster } from "../../connect/coordinator.ts";
import { print, printLine } from "../../output/output.ts";
import { formatTable } from "../../output/table.ts";

const CLASS_HELP = "class name in capitals, as clients send it in x-amz-storage-class";

export function registerStorageClass(gateway: Command): void {
  const group = subcommand(gateway, "class", "define storage classes as names for data pools");
  addQueryOptions(subcommand(group, "ls", "list the storage classes")).action((flags) =>
    withCluster(flags, async ({ client }) => {
      const classes = [...(await readClasses(client))].map(([name, pool]) => ({ name, pool }));
      const rows = classes.map(({ name, pool }) => [name, pool]);
      await print(flags, classes, () =>
        rows.length === 0
          ? ["no storage classes are defined; all objects use the default data pool\n"]
          : formatTable([{ title: "CLASS" }, { title: "POOL" }], rows),
      );
    }),
  );
  addControllerOptions(subcommand(group, "set", "store new objects of a class in a pool"))
    .argument("<class>", CLASS_HELP)
    .argument("<pool>", "an existing pool")
    .action(async (name, pool, flags) => {
      const result = await perform(flags, setStorageClass, { name, pool });
      await printLine(
        flags,
        result,
        `new ${name} objects are stored in pool "${pool}"; kelp bucket convert moves existing ones`,
      );
    });
  addQueryOptions(subcommand(group, "rm", "remove a class; its objects stay readable"))
    .argument("<class>", CLASS_HELP)
    .action(async (name, flags) => {
      const result = await perform(flags, removeStorageClass, { name });
      await printLine(flags, result, `removed storage class ${name}`);
    });
}

export async function runGc(flags: ControllerFlags & { readonly now?: true }): Promise<void> {
  const { runGarbageCollection } = await import("../../../admin/s3/gateway.ts");
  const input = { skipGracePeriod: flags.now };
  const { errors, ...result } = await perform(flags, runGarbageCollection, input);
  const { collectedBytes, pendingBytes, silentGateways } = result;
  const isImmediate = flags.now === true && silentGateways.length === 0;
  const reason = isImmediate
    ? "being read, in a read-only PG, or deleted during this run"
    : "in the grace period";
  await print(flags, result, () => [
    `collected ${formatBytes(collectedBytes)}\n`,
    pendingBytes > 0 && errors.length === 0 ? `kept ${formatBytes(pendingBytes)}: ${reason}\n` : "",
    collectedBytes > 0 ? "The OSDs now free the disk space; kelp df shows what is left.\n" : "",
  ]);
  if (errors.length > 0) {
    const lines = ["garbage collection failed on some shards:", ...errors.map(sanitize)];
    throw new OperationError("FAILED", lines.join("\n  "));
  }
  if (silentGateways.length > 0) {
    const names = silentGateways.map((name) => `gateway.${sanitize(name)}`).join(", ");
    const hint = "A gateway that crashed is forgotten after 10 minutes.";
    const message = `did not skip the grace period: no response from ${names}\n  ${hint}`;
    throw new OperationError("TIMEOUT", message);
  }
}
