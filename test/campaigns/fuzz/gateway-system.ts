/** The system under test: a gateway process in front of an in-memory cluster in this process. */

import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { LocalDaemons } from "../../../agent/testing/local-daemons.ts";
import { createMemoryStorage } from "../../../agent/testing/storage.ts";
import { S3_ERRORS } from "../../../client/s3/protocol/s3-error.ts";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { signToken, startFakeIssuer } from "../../gateway/oidc/fake-issuer.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { adminTarget } from "./admin-target.ts";
import { startCsiTarget } from "./csi-target.ts";
import { HOST } from "./http-request.ts";
import { keystoneTarget } from "./keystone-target.ts";
import type { System } from "./runner.ts";
import { s3Target } from "./s3-target.ts";
import { stsTarget } from "./sts-target.ts";
import { swiftTarget } from "./swift-target.ts";
import { startWatched } from "./watched-process.ts";
import { startWebhookReceiver } from "./webhook-receiver.ts";

export async function startGatewaySystem(onFailure: (reason: string) => void): Promise<System> {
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
  const receiver = await startWebhookReceiver();
  const issuer = await startFakeIssuer();
  const kelp = async (command: string) => {
    const access = ["--json", "--coordinator", zookeeper, "--key-file", keyFile];
    const words = [KELP_SCRIPT, ...command.split(" "), ...access];
    return JSON.parse((await promisify(execFile)(process.execPath, words)).stdout);
  };
  const start = async () => {
    await kelp("config set gateway trusted-proxies 127.0.0.1");
    const gateway = await startWatched(args, { onFailure, onLog });
    await kelp("gateway class set ARCHIVE gateway.data");
    await kelp(`webhook add fuzz ${receiver.url} --allow *`);
    await kelp(`oidc create fuzz ${issuer.url} --client-id kelp --audience kelp`);
    await kelp("oidc bind default fuzz app");
    await kelp("user create root --admin");
    const self = `http://${/127\.0\.0\.1:\d+/.exec(gateway.firstLine)}`;
    const keys = `--access-key=${user.accessKey} --secret-key=${user.secretKey.reveal()}`;
    await kelp(`remote create self ${self} ${keys} --allow default=fuzz*`);
    await kelp("user create driver --role provisioner");
    const admin = await kelp("user api-key create root");
    return { gateway, apiKeys: { admin, provisioner: await kelp("user api-key create driver") } };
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
      await cluster.stop().catch((error) => onFailure(`a cluster daemon failed: ${error.stack}`));
    },
  };
}
