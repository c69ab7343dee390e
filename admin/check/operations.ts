/** Checks and repairs buckets, volumes and file systems. */
import type { Checker } from "../../client/damage.ts";
import { formatQuantity, sanitize } from "../../cluster/base/format.ts";
import { errorWithHint, OperationError } from "../../cluster/base/operation-error.ts";
import type { ServiceRole } from "../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { APPLICATION_BY_ROLE } from "../../cluster/map/pool-info.ts";
import { pgIdCodec } from "../../cluster/message/osd-report.ts";
import { checkComplete } from "../../fs/catalog/record.ts";
import { createFileSystemChecker } from "../../fs/check/checker.ts";
import { openS3Checker } from "../../gateway/check/checker.ts";
import { checkPg } from "../cluster/cluster.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { openFileSystems } from "../files/file-systems.ts";
import { json, optionalText } from "../view/json-schema.ts";
import { openVolumes } from "../volumes/volumes.ts";
import { type CheckAccess, type CheckOptions, checkCluster } from "./check.ts";
import { openCopies } from "./copies.ts";
import { type RepairOptions, repairCluster } from "./repair.ts";

type Reporter = Pick<CheckOptions, "report" | "onProgress" | "onResume" | "signal">;

/** A check changes no data. It only updates the lists of damage, losses and lost PGs. */
export const checkData = defineOperation({
  name: "data.check",
  summary: "List damaged keys, volumes and files",
  allow: ["gateway", "nbd", "nfs"],
  input: {
    pg: json.optional(json.fromCodec(pgIdCodec)),
    fileSystem: optionalText,
    from: optionalText,
  },
  output: "internal",
  async run(context, { pg, fileSystem: name, from }, reporter: Reporter) {
    if (pg !== undefined) requireServicePg(await context.map(), pg);
    const subject = name === undefined ? undefined : ({ kind: "file-system", name } as const);
    const access = await openCheckers(context, from, name);
    return await checkCluster(access, { ...reporter, pg, subject });
  },
  audit: "read-only",
});

/** Besides the audit record below, repair.ts writes one before and after each subject's repair. */
export const repairData = defineOperation({
  name: "data.repair",
  summary: "Salvage what survived of damaged data",
  allow: [],
  input: { from: optionalText },
  output: "internal",
  async run(context, { from }, reporter: Reporter & Pick<RepairOptions, "onPlanned">) {
    const result = await repairCluster(await openCheckers(context, from), {
      ...reporter,
      label: context.session.label,
    });
    if (result.type !== "busy") return result.summary;
    throw new OperationError("BUSY", `another repair is running: ${sanitize(result.holder)}`);
  },
  audit: (_, { repaired }) => `finished a repair of ${formatQuantity(repaired.length, "item")}`,
});

/** Connects the checkers of all services, or only what is needed to check one file system. */
async function openCheckers(context: OperationContext, from?: string, fileSystem?: string) {
  const { client: zookeeper, keyring } = context.session;
  const { client, environment, fileSystems } = await openFileSystems(context);
  const checkers = new Map<ServiceRole, Checker>();
  if (fileSystem === undefined) {
    const copies = await openCopies(context, from);
    const { clock, randomBytes } = context.session.machine;
    const s3 = await openS3Checker({ zookeeper, client, clock, randomBytes, keyring, copies });
    if (s3 !== undefined) checkers.set("gateway", s3);
    checkers.set("nbd", (await openVolumes(context)).createChecker());
  } else checkComplete(await fileSystems.require(fileSystem));
  checkers.set("nfs", createFileSystemChecker(environment));
  return { zookeeper, client, controller: context, checkers } satisfies CheckAccess;
}

/** Throws unless the PG exists, in a pool of buckets, volumes or file systems. */
function requireServicePg(map: OsdMap, pg: PgId): void {
  checkPg(map, pg);
  const { name, application = "" } = map.poolSettings.get(pg.pool) ?? {};
  if (Object.values(APPLICATION_BY_ROLE).includes(application)) return;
  const problem = `PG ${formatPgId(pg)} is in pool ${name}, which holds no buckets, volumes or file systems`;
  throw errorWithHint("REJECTED", problem, `Run kelp object ls ${name} to list its objects.`);
}
