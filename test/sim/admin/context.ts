// Operations load modules on demand. That is real I/O, so it must happen before a simulation.
import "../../admin/core/all-operations.ts";
import { OperationContext, type Session } from "../../../admin/core/context.ts";
import { randomBytes } from "../../../cluster/base/prng.ts";
import { connectZooKeeper, KEYRING } from "../controller/daemons.ts";
import type { SimEnv } from "../engine/process.ts";

/** Returns the context of an admin in a simulated process. Its connections end with the process. */
export function openContext(env: SimEnv<never>, coordinator: string): OperationContext {
  const session: Session = {
    coordinator,
    client: connectZooKeeper(env, coordinator),
    keyring: KEYRING,
    machine: {
      clock: env.clock,
      network: env.streams,
      randomBytes: (size) => Buffer.from(randomBytes(env.prng, size)),
    },
    label: env.name,
    log: env.log,
    fail: env.exit,
    onClose: () => {},
  };
  return new OperationContext(session, { role: "admin", author: env.name });
}
