/** An in-memory cluster with a gateway, to which the tests and the fuzzer apply files. */
import { stringify } from "yaml";
import { type ApplyOptions, applyDeclaration } from "../../../admin/apply/apply.ts";
import { parseDeclaration } from "../../../admin/apply/file.ts";
import { describeCluster } from "../../../admin/apply/print.ts";
import { OperationContext, type Session } from "../../../admin/core/context.ts";
import { LocalDaemons } from "../../../agent/testing/local-daemons.ts";
import { createMemoryStorage } from "../../../agent/testing/storage.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";

export type MemoryCluster = Awaited<ReturnType<typeof startMemoryCluster>>;

/** `{ env: TEXT }` resolves to TEXT, so that a file can spell out its secrets. */
export function parseFile(file: string | object) {
  const text = typeof file === "string" ? file : stringify(file, { aliasDuplicateObjects: false });
  return parseDeclaration("kelp.yaml", text, ({ env = "" }) => env);
}

export async function startMemoryCluster(fail: (error: unknown) => void) {
  const storage = await createMemoryStorage({ osds: 1 });
  const daemons = new LocalDaemons(storage);
  const { zookeeper, address } = await daemons.start("us-east-1");
  const access = { coordinator: zookeeper, keyring: storage.keyring };
  const client = openCoordinator({ ...access, ...REAL_MACHINE, sessionTimeoutMs: 30_000 });
  const closers: (() => Promise<void>)[] = [];
  const session: Session = {
    ...access,
    client,
    machine: REAL_MACHINE,
    label: "apply",
    log: SILENT_LOG,
    fail,
    onClose: (close) => closers.push(close),
  };
  const records: string[] = [];
  const onAudit = (text: string) => void records.push(text);
  const context = new OperationContext(session, { role: "admin", author: "ann", onAudit });
  await client.connected();
  return {
    context,
    records,
    endpoint: `http://${address}`,
    apply: async (file: string | object, options?: ApplyOptions) =>
      await applyDeclaration(context, parseFile(file), options),
    print: () => describeCluster(context),
    async stop() {
      await Promise.all(closers.map((close) => close()));
      await client.close();
      await daemons.stop();
    },
  };
}
