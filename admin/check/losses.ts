/** Ends recorded losses, by refilling the keys of buckets or by accepting them (invariant L30). */
import { messageOf } from "../../cluster/base/error.ts";
import { sanitize } from "../../cluster/base/format.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { type Loss, readLosses, removeLosses } from "../../cluster/coordination/loss-list.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { listExposureWarnings } from "../history/bucket-restore.ts";
import { openIndex } from "../s3/gateway.ts";
import { parseBucketName } from "../view/buckets.ts";
import { parseTarget } from "../view/history.ts";
import { optionalText } from "../view/json-schema.ts";
import { refillBucket } from "./refill.ts";

const REFILL_WARNING =
  "deleted keys may return, and changes that no backup or replica has stay lost; refilled objects get a private ACL, and the history of their range starts again";

/** Shows the losses before the confirmation. */
type ShowLosses = (losses: readonly Loss[]) => void;

async function selectLosses(client: ZooKeeperClient, target: string | undefined) {
  const all = await readLosses(client);
  const losses = all.filter((each) => target === undefined || each.target === target);
  if (losses.length === 0 && target !== undefined)
    throw new OperationError("NOT_FOUND", `${target} has no recorded loss; see kelp health`);
  return losses;
}

export const acceptLosses = defineOperation({
  name: "data.loss.accept",
  summary: "Give up lost data",
  allow: [],
  input: { target: optionalText },
  output: "internal",
  async run(context, { target }, show: ShowLosses) {
    const { client } = context.session;
    const losses = await selectLosses(client, target);
    show(losses);
    if (losses.length > 0)
      context.caller.confirm?.("this gives up the data above, and lets its last backups expire");
    for (const loss of losses) await context.audit(`giving up ${loss.target}: ${loss.message}`);
    await removeLosses(client, losses);
    return await readLosses(client);
  },
  audit: ({ target }) => `accepted the recorded losses of ${target ?? "the cluster"}`,
});

export const refillLosses = defineOperation({
  name: "data.loss.refill",
  summary: "Add the lost keys of buckets from their backups and replicas",
  allow: [],
  input: { target: optionalText, from: optionalText },
  output: "internal",
  async run(context, { target: selected, from }, show: ShowLosses) {
    const { client } = context.session;
    const { confirm, progress, signal } = context.caller;
    const all = await selectLosses(client, selected);
    show(all);
    const refillable = all.filter((each) => each.range !== undefined);
    const targets = new Set(refillable.map((each) => each.target));
    if (targets.size > 1 && from?.includes("/"))
      throw usageError(
        `several buckets lost keys; name the one that ${from} is a copy of, as in --refill s3://photos`,
      );
    if (targets.size > 0) confirm?.(await describeRefill(context, targets));
    for (const target of targets) {
      await context.audit(`started to refill ${target}`);
      const losses = refillable.filter((each) => each.target === target);
      try {
        const refilled = await refillBucket(context, target, losses, from);
        if (refilled.length > 0) await removeLosses(client, refilled);
        if (refilled.length < losses.length)
          throw new OperationError("NOT_FOUND", "found no full copy from before the loss");
      } catch (error) {
        signal?.throwIfAborted();
        progress?.printLine(sanitize(`Cannot refill ${target}: ${messageOf(error)}`));
      }
    }
    return await readLosses(client);
  },
  audit: (_, remaining) => `finished a refill; recorded losses left: ${remaining.length}`,
});

/** Names every setting that exposes the objects, because their age is not yet known (invariant H18). */
async function describeRefill(context: OperationContext, targets: Iterable<string>) {
  const { buckets } = await openIndex(context);
  const lines = [REFILL_WARNING];
  for (const name of targets) {
    const bucketName = parseBucketName(parseTarget(name).name);
    try {
      const bucket = await buckets.get(bucketName);
      lines.push(...(await listExposureWarnings(context, bucket.owner, bucket, 0)));
    } catch (error) {
      lines.push(`cannot review the settings of ${name}: ${messageOf(error)}`);
    }
  }
  return lines.join("\n  ");
}
