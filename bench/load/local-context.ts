import { OperationContext, type Session } from "../../admin/core/context.ts";
import { connectStringOf } from "../../agent/layout/daemons.ts";
import { readLayout } from "../../agent/layout/data-directory.ts";
import { openKeyring } from "../../agent/layout/keyring.ts";
import { keyPath } from "../../agent/layout/layout.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";

const SESSION_TIMEOUT_MS = 30_000;

/** Runs admin operations in this process, against the `kelp up` cluster in `directory`. */
export async function withLocalContext<T>(
  directory: string,
  body: (context: OperationContext) => Promise<T>,
): Promise<T> {
  const coordinator = connectStringOf(assertDefined(readLayout(directory), "the cluster's layout"));
  return await withContext({ coordinator, keyFile: keyPath(directory) }, body);
}

/** Like `withLocalContext`, for any cluster. */
export async function withContext<T>(
  { coordinator, keyFile }: { readonly coordinator: string; readonly keyFile: string },
  body: (context: OperationContext) => Promise<T>,
): Promise<T> {
  const keyring = await openKeyring(keyFile);
  const client = openCoordinator({
    ...REAL_MACHINE,
    coordinator,
    keyring,
    sessionTimeoutMs: SESSION_TIMEOUT_MS,
  });
  const closers: (() => Promise<void>)[] = [];
  const onClose: Session["onClose"] = (close) => closers.push(close);
  try {
    await client.connected();
    return await new Promise((resolve, fail) => {
      const session = {
        coordinator,
        client,
        keyring,
        machine: REAL_MACHINE,
        label: "bench",
        log: SILENT_LOG,
        fail,
        onClose,
      };
      body(new OperationContext(session, { role: "admin", author: "bench" })).then(resolve, fail);
    });
  } finally {
    await Promise.all(closers.map((close) => close()));
    await client.close();
  }
}
