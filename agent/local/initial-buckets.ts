/**
 * Creates the buckets that are named at startup (see presets.ts) directly in the index pool, before
 * any gateway listens.
 */
import { openOsds, type Session } from "../../admin/core/context.ts";
import { newGatewayId, openIndex } from "../../admin/s3/gateway.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { withControllerClient } from "../../cluster/coordination/client-messenger.ts";
import { loadRevocations } from "../../cluster/coordination/credential-renewal.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { privateAcl } from "../../gateway/s3/access/acl.ts";
import { storedAcl } from "../../gateway/s3/handlers/stored-settings.ts";
import { isServiceError } from "../../gateway/service-error.ts";
import type { BucketSetting } from "../../gateway/store/bucket-record.ts";
import type { Buckets } from "../../gateway/store/buckets.ts";
import { openPools } from "../../gateway/store/pools.ts";
import type { User } from "../../gateway/users/user.ts";
import type { PresetBucket } from "./presets.ts";

/**
 * Creates the gateways' pools if necessary, and runs `work` on the buckets in them. This loads the
 * revocation list into `access.keyring` once, and never refreshes it.
 */
export async function withBuckets(
  access: Pick<Session, "coordinator" | "client" | "keyring" | "fail">,
  work: (buckets: Buckets) => Promise<void>,
): Promise<void> {
  const closers: (() => Promise<void>)[] = [];
  const onClose: Session["onClose"] = (close) => closers.push(close);
  const session = { ...access, machine: REAL_MACHINE, label: "up", log: SILENT_LOG, onClose };
  try {
    await withRetries(access.client, () => loadRevocations(access));
    await createGatewayPools(session);
    await work((await openIndex({ session })).buckets);
  } finally {
    for (const close of closers) await close();
  }
}

/** Creates the pools that the first gateway would create, unless they exist. */
export async function createGatewayPools(session: Session): Promise<void> {
  const client = await openOsds({ session });
  const newId = () => newGatewayId(session.machine);
  await withControllerClient(session, (controller) =>
    openPools({ zookeeper: session.client, client, controller, newId, isDataPoolOptional: true }),
  );
}

/** Creates the bucket for the user. Leaves an existing bucket and its policy unchanged. */
export async function ensureBucket(
  buckets: Buckets,
  { id: owner, tenant, bucketsMax }: User,
  { name, policy }: PresetBucket,
  otherSettings: readonly (readonly [BucketSetting, Uint8Array])[] = [],
): Promise<void> {
  const settings = new Map(otherSettings);
  settings.set("acl", encode(storedAcl, privateAcl(owner)));
  if (policy !== undefined) settings.set("policy", utf8(policy));
  await buckets.get({ tenant, name }).catch((error: unknown) => {
    if (!isServiceError(error, "BUCKET_NOT_FOUND")) throw error;
    return buckets.create({ tenant, name, owner, settings, bucketsMax });
  });
}
