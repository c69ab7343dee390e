/** The history period that new buckets, volumes and file systems get. */
import type { OperationContext } from "./context.ts";

export async function readDefaultHistory(context: OperationContext): Promise<number> {
  if (!(await context.map()).features.has("history")) return 0;
  const { readGatewayConfig } = await import("./gateway.ts");
  return (await readGatewayConfig(context)).values.defaultHistory;
}
