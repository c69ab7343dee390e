/** Opens the object service in a command, which then reads and writes S3 data without a gateway. */

import { randomUuid } from "../../cluster/runtime/machine.ts";
import { findClassPool } from "../../gateway/daemon/watch-config.ts";
import { ObjectService } from "../../gateway/service/object-service.ts";
import { withRequestTimeout } from "../../gateway/store/operation.ts";
import { Quotas } from "../../gateway/store/quotas.ts";
import { ReadTracker } from "../../gateway/store/read-tracker.ts";
import { Reservations } from "../../gateway/store/reservations.ts";
import { perSession } from "../core/context.ts";
import { newGatewayId, openIndex, openMasterKeys, readGatewayConfig } from "./gateway.ts";
import { openUsers } from "./users.ts";

/** Users' quotas and storage classes are read once per session, and later changes are not seen. */
export const openObjects = perSession(async (session) => {
  const { client, pools, index, buckets } = await openIndex({ session });
  await client.ready();
  const keys = await openMasterKeys({ session });
  const config = await readGatewayConfig({ session });
  const { log, machine } = session;
  const users = await openUsers({ session }).list(({ message }) => log.warn(message));
  const usersById = new Map(users.map((user) => [user.id, user]));
  const shared = { ...index, log, newId: () => newGatewayId(machine) };
  const reservations = new Reservations(shared);
  session.onClose(async () => reservations.stop());
  const storage = {
    ...shared,
    buckets,
    keys,
    reservations,
    stripes: { client: withRequestTimeout(client), pool: pools.data },
    quotas: new Quotas(buckets, index.clock),
    users: { byId: (id: string) => usersById.get(id) },
    readers: new ReadTracker({ ...shared, name: `command.${randomUuid(machine)}` }),
    // Damage needs no separate report, because the command shows the error to the operator.
    reportDamage: () => {},
    maxRetentionMs: () => config.values.retentionMax,
    findClassPool: (name: string) => findClassPool({ config, map: client.map, pools }, name),
  };
  return { objects: new ObjectService(storage), storage, buckets, keys };
});
