/** A gRPC client for the CSI drivers, and a controller for a test cluster. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Client, credentials, status } from "@grpc/grpc-js";
import { onTestFinished } from "vitest";
import type { Outgoing, Service } from "../../csi/protocol/protobuf.ts";
import type { RequestOf, ResponseOf } from "../../csi/protocol/server.ts";
import { CONTROLLER } from "../../csi/protocol/services.ts";
import { spawnKelp } from "../harness/cluster/daemon.ts";
import type { LocalCluster } from "../harness/cluster/local-cluster.ts";
import { temporaryDirectory } from "../harness/temporary-directory.ts";

export const MIB = 1 << 20;

const accessMode = { mode: "SINGLE_NODE_WRITER" } as const;
export const EXT4 = { mount: {}, accessMode };
export const XFS = { mount: { fsType: "xfs" }, accessMode };
export const RAW = { block: {}, accessMode };
export const SHARED = { mount: {}, accessMode: { mode: "MULTI_NODE_MULTI_WRITER" } } as const;

export type Stub<S extends Service> = {
  [M in keyof S["methods"]]: (request: Outgoing<RequestOf<S, M>>) => Promise<ResponseOf<S, M>>;
};

/** Each call has its own connection, like the kubelet's. An error's `code` is the status name. */
export function connect<S extends Service>({ definition }: S, address: string): Stub<S> {
  const options = { "grpc.use_local_subchannel_pool": 1, "grpc.enable_http_proxy": 0 };
  const methods = Object.entries(definition).map(([name, method]) => [
    name,
    (request: object) =>
      new Promise((resolve, reject) => {
        const client = new Client(address, credentials.createInsecure(), options);
        const { path, requestSerialize: encode, responseDeserialize: decode } = method;
        client.makeUnaryRequest(path, encode, decode, request, (error, response) => {
          client.close();
          if (error) reject(Object.assign(error, { code: status[error.code] }));
          else resolve(response);
        });
      }),
  ]);
  return Object.fromEntries(methods);
}

/** Runs `kelp csi controller` until the end of the current test. */
export async function startController(cluster: LocalCluster, url = cluster.info.admin) {
  const directory = temporaryDirectory();
  const secret = "0123456789abcdef".repeat(2);
  await cluster.kelp("user", "provisioner", "csi", "--access-key=csi", `--secret-key=${secret}`);
  writeFileSync(join(directory, "key"), `csi:${secret}\n`);
  const { caFile } = cluster.info;
  const daemon = spawnKelp([
    ...["csi", "controller", `--socket-dir=${directory}`, `--url=${url}`],
    ...[`--api-key-file=${directory}/key`, ...(caFile ? [`--ca-file=${caFile}`] : [])],
  ]);
  onTestFinished(() => daemon.kill());
  await daemon.waitForLine(/csi: listening/);
  const stub = (kind: string) => connect(CONTROLLER, `unix:${directory}/${kind}.csi.kelp.sock`);
  return { block: stub("block"), shared: stub("shared"), daemon, directory };
}
