/** `kelp gateway class`: edits the gateways' storage-classes setting, and prepares the pools. */
import type { Command } from "@commander-js/extra-typings";
import { CONFIG_TABLES } from "../../../admin/view/settings.ts";
import { errorWithHint, OperationError } from "../../../cluster/base/operation-error.ts";
import {
  listCentralConfig,
  removeCentral,
  setCentralConfig,
} from "../../../cluster/coordination/central-config.ts";
import { readLatestMap } from "../../../cluster/coordination/map-reader.ts";
import { GATEWAY_APPLICATION } from "../../../cluster/map/pool-info.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { gatewayConfig } from "../../../gateway/daemon/gateway-config.ts";
import { readRecordedPools } from "../../../gateway/store/pools.ts";
import { formatUnknownName } from "../../args/did-you-mean.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addControllerOptions,
  type ControllerFlags,
  withController,
} from "../../connect/controller.ts";
import { withCluster } from "../../connect/coordinator.ts";
import { addQueryOptions } from "../../connect/latest-map.ts";
import { print } from "../../output/output.ts";
import { formatTable } from "../../output/table.ts";

const ENTRY = { who: "gateway", name: "storage-classes" } as const;
const SETTING = gatewayConfig.storageClasses;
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
    .action(setClass);
  addQueryOptions(subcommand(group, "rm", "remove a class; its objects stay readable"))
    .argument("<class>", CLASS_HELP)
    .action((name, flags) =>
      withCluster(flags, async ({ client }) => {
        const classes = await readClasses(client);
        if (!classes.delete(name)) {
          const message = formatUnknownName({ kind: "class", plural: "classes" }, name, [
            ...classes.keys(),
          ]);
          throw new OperationError("INVALID", message);
        }
        await writeClasses(client, classes);
        await print(flags, { name }, () => [`removed storage class ${name}\n`]);
      }),
    );
}

function setClass(name: string, pool: string, flags: ControllerFlags): Promise<void> {
  return withController(flags, async (controller) => {
    const { client } = controller.session;
    const map = await readLatestMap(client);
    const [id, settings] = [...map.poolSettings].find(([, each]) => each.name === pool) ?? [];
    if (settings === undefined) {
      const hint = "Create it first with kelp pool create.";
      throw errorWithHint("REJECTED", `pool "${pool}" does not exist`, hint);
    }
    const isFree = settings.application === "" || settings.application === GATEWAY_APPLICATION;
    if (!isFree || id === (await readRecordedPools(client))?.index) {
      const problem = `pool "${pool}" holds ${isFree ? "the bucket index" : `${settings.application} data`}`;
      throw errorWithHint("REJECTED", problem, "Use another pool.");
    }
    const classes = (await readClasses(client)).set(name, pool);
    if (SETTING.parse(SETTING.format(classes))?.get(name) !== pool) {
      const message = `cannot define storage class "${name}": expected ${SETTING.expects}`;
      throw new OperationError("INVALID", message);
    }
    // The application tag lets gateways use the pool. Renaming or deleting it then needs --force.
    await controller.execute(
      { type: "poolSet", name: pool, application: GATEWAY_APPLICATION, confirm: false },
      flags,
    );
    await writeClasses(client, classes);
    await print(flags, { name, pool }, () => [
      `new ${name} objects are stored in pool "${pool}"\n`,
    ]);
  });
}

async function readClasses(client: ZooKeeperClient): Promise<Map<string, string>> {
  const entries = await listCentralConfig(client);
  const entry = entries.find(({ who, name }) => who === ENTRY.who && name === ENTRY.name);
  return new Map(entry && SETTING.parse(entry.text));
}

async function writeClasses(client: ZooKeeperClient, classes: ReadonlyMap<string, string>) {
  if (classes.size === 0) await removeCentral(client, ENTRY);
  else await setCentralConfig(client, CONFIG_TABLES, { ...ENTRY, text: SETTING.format(classes) });
}
