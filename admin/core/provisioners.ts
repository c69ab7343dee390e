/**
 * The role provisioner, for the CSI and Cinder drivers. It manages only its own volumes and file
 * systems (invariant A8).
 */

import type { Service } from "../../client/service.ts";
import { findPool } from "../../client/service-pools.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import type { OperationContext } from "./context.ts";

/** Returns a provisioner's user ID, or undefined for any other caller, which sees all records. */
export function provisionerOf({ caller }: OperationContext): string | undefined {
  if (caller.role !== "apiProvisioner") return undefined;
  return assertDefined(caller.userId, "the user ID of a provisioner");
}

/**
 * Throws DENIED if a provisioner names a pool other than the service's default one and those that
 * an operator has tagged for the service. Other callers may use any pool.
 */
export async function guardPool(
  context: OperationContext,
  service: Service,
  name = service.poolName,
): Promise<void> {
  if (provisionerOf(context) === undefined || name === service.poolName) return;
  if (findPool(service, await context.map(), name) !== undefined) return;
  const hint = `An operator can allow it with kelp pool set ${name} application ${service.application}.`;
  throw errorWithHint("DENIED", `pool ${name} is not set up for ${service.noun}s`, hint);
}
