/** Drives a local cluster in the backup tests. */
import { S3 } from "@aws-sdk/client-s3";
import { expect } from "vitest";
import type { ProtectionView } from "../../../admin/view/protection.ts";
import { resolveCluster } from "../../../cli/connect/coordinator.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";

export type Access = Readonly<Record<"endpoint" | "accessKey" | "secretKey", string>>;
export type Site = ReturnType<typeof useSite>;

export function useSite(...options: string[]) {
  const cluster = useLocalCluster("--single", ...options);
  const run = (command: string) => {
    const { coordinator, keyFile } = resolveCluster({ dir: cluster.directory });
    return runInProcess([
      ...command.split(" "),
      "--json",
      "--coordinator",
      coordinator,
      "--key-file",
      keyFile,
    ]);
  };
  const json = async (command: string) => {
    const { out, err, exitCode } = await run(command);
    expect(exitCode, `${command}: ${err}`).toBe(0);
    return JSON.parse(out);
  };
  return {
    cluster,
    run,
    json,
    addRemote: ({ endpoint, accessKey, secretKey }: Access) =>
      json(`remote create vault ${endpoint} --access-key ${accessKey} --secret-key=${secretKey}`),
    connect({ accessKey, secretKey }: Omit<Access, "endpoint"> = cluster.info.s3): S3 {
      const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
      const { endpoint } = cluster.info.s3;
      return new S3({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
    },
    async readStates() {
      const { groups }: ProtectionView = await json("backup status");
      return Object.fromEntries(
        groups.flatMap(({ items }) => items.map(({ name, state }) => [name, state])),
      );
    },
  };
}
