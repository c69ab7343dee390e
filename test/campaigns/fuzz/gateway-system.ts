/** The system under test: a gateway process in front of an in-memory cluster in this process. */

import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { registerDashboard } from "../../../admin/daemon/admin-port.ts";
import { SESSION_MS } from "../../../agent/layout/daemons.ts";
import { LocalDaemons } from "../../../agent/testing/local-daemons.ts";
import { createMemoryStorage } from "../../../agent/testing/storage.ts";
import { S3_ERRORS } from "../../../client/s3/protocol/s3-error.ts";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { signToken, startFakeIssuer } from "../../gateway/oidc/fake-issuer.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { adminTarget } from "./admin-target.ts";
import { startCsiTarget } from "./csi-target.ts";
import { HOST } from "./http-request.ts";
import { keystoneTarget } from "./keystone-target.ts";
import { rgwTarget } from "./rgw-target.ts";
import type { System } from "./runner.ts";
import { s3Target } from "./s3-target.ts";
import { stsTarget } from "./sts-target.ts";
import { swiftTarget } from "./swift-target.ts";
import { startWatched } from "./watched-process.ts";
import { startWebhookReceiver } from "./webhook-receiver.ts";

/** The caller must remove `directory`, after which `kelp` and `startGateway` no longer work. */
async function startCluster(onFailure: (reason: string) => void) {
  const directory = await mkdtemp(join(tmpdir(), "kelp-fuzz-"));
  const keyFile = join(directory, "cluster.key");
  const keyring = new Keyring(await createKeyFile(keyFile));
  const cluster = new LocalDaemons({ ...(await createMemoryStorage({ osds: 1 })), keyring });
  const { user, zookeeper } = await cluster.start("us-east-1");
  const args = [
    ...[KELP_SCRIPT, "gateway", "run", "--coordinator", zookeeper, "--key-file", keyFile],
    ...["--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--domain", HOST],
    ...["--log-level", "error", "--access-log", "--access-log-file", "/dev/null"],
  ];
  const onLog = (line: string) => {
    process.stderr.write(`gateway: ${line}\n`);
    // A client that has disconnected never sees its 500.
    if (line.includes(S3_ERRORS.InternalError[1])) onFailure("the gateway logged an InternalError");
    if (line.includes("admin API process ended")) onFailure("the admin API process ended");
  };
  const kelp = async (command: string) => {
    const access = ["--json", "--coordinator", zookeeper, "--key-file", keyFile];
    const words = [KELP_SCRIPT, ...command.split(" "), ...access];
    return JSON.parse((await promisify(execFile)(process.execPath, words)).stdout);
  };
  const startGateway = () => startWatched(args, { onFailure, onLog });
  const stop = () =>
    cluster.stop().catch((error) => onFailure(`a cluster daemon failed: ${error.stack}`));
  return { directory, keyring, zookeeper, user, kelp, startGateway, stop };
}

export async function startGatewaySystem(onFailure: (reason: string) => void): Promise<System> {
  const { directory, user, kelp, ...cluster } = await startCluster(onFailure);
  const receiver = await startWebhookReceiver();
  const issuer = await startFakeIssuer();
  const start = async () => {
    await kelp("config set gateway trusted-proxies 127.0.0.1");
    const gateway = await cluster.startGateway();
    await kelp("gateway class set ARCHIVE gateway.data");
    await kelp(`bucket webhook add fuzz ${receiver.url} --allow *`);
    await kelp(`user oidc create fuzz ${issuer.url} --client-id kelp --audience kelp`);
    await kelp("user oidc bind default fuzz app");
    await kelp("user create root --admin");
    const self = `http://${/127\.0\.0\.1:\d+/.exec(gateway.firstLine)}`;
    const keys = `--access-key=${user.accessKey} --secret-key=${user.secretKey.reveal()}`;
    await kelp(`remote create self ${self} ${keys} --allow default=fuzz*`);
    await kelp("user create driver --role provisioner");
    const admin = await kelp("user key create root --api");
    return { gateway, apiKeys: { admin, provisioner: await kelp("user key create driver --api") } };
  };
  const { gateway, apiKeys } = await start().finally(() => rm(directory, { recursive: true }));
  const [s3 = "", admin = ""] = gateway.firstLine.match(/127\.0\.0\.1:\d+/g) ?? [];
  const credentials = { accessKey: user.accessKey, secretKey: user.secretKey.reveal() };
  const { accessKey, secretKey } = apiKeys.provisioner;
  const csi = await startCsiTarget(new URL(`http://${admin}`), `${accessKey}:${secretKey}`);
  return {
    targets: [
      await adminTarget(admin, credentials, apiKeys, `http://${s3}`),
      swiftTarget(s3, credentials),
      keystoneTarget,
      stsTarget(s3, credentials, await signToken(issuer.url)),
      ...csi.targets,
      s3Target(s3, credentials),
    ],
    async stop() {
      await csi.stop();
      await gateway.stop();
      receiver.close();
      issuer.close();
      await cluster.stop();
    },
  };
}

/** Has its own cluster, because the admin target changes the URL to which RGW calls are forwarded. */
export async function startRgwSystem(onFailure: (reason: string) => void): Promise<System> {
  const { directory, keyring, zookeeper, kelp, ...cluster } = await startCluster(onFailure);
  const start = async () => {
    await kelp("user create cloud");
    const manager = await kelp("user key create cloud --api --rgw-admin");
    return { manager, gateway: await cluster.startGateway() };
  };
  const { manager, gateway } = await start().finally(() => rm(directory, { recursive: true }));
  const [s3 = "", admin = ""] = gateway.firstLine.match(/127\.0\.0\.1:\d+/g) ?? [];
  // Only monitors and controllers register their admin port.
  const client = openCoordinator({
    coordinator: zookeeper,
    keyring,
    ...REAL_MACHINE,
    sessionTimeoutMs: SESSION_MS,
  });
  const shutdown = new Shutdown(SILENT_LOG);
  const fail = (error: unknown) => onFailure(`cannot register the admin API: ${error}`);
  registerDashboard(client, { name: "fuzz" }, { url: `http://${admin}`, shutdown, fail });
  const stop = async () => {
    await gateway.stop();
    await shutdown.close();
    await client.close();
    await cluster.stop();
  };
  const target = await rgwTarget(s3, manager).catch(async (error: unknown) => {
    await stop();
    throw error;
  });
  return { targets: [target], stop };
}
