/** Runs the Cinder driver and os-brick in a Linux guest, against two iSCSI servers and an HTTPS API. */
import { execFile } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { MULTIPATH_CONFIG, MULTIPATH_CONFIG_PATH } from "../../../block/initiator/settings.ts";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { formatIni } from "../../harness/ini.ts";
import { interopTool } from "../../harness/interop.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { GUEST_TIMEOUT_MS } from "../vm/guest.ts";
import { bootLinux, describeWithLinux, startIscsi, startMultipath } from "../vm/linux-guest.ts";
import { backendSettings, pythonCommand } from "./cinder.ts";
import { releasePackage } from "./release.ts";

async function startCluster(ip: string) {
  const directory = temporaryDirectory();
  const toArguments = (line: string) => [...line.split(" "), "--dir", directory];
  const start = async (line: string) => {
    const daemon = spawnKelp(toArguments(line));
    onTestFinished(() => daemon.kill("SIGINT"));
    await daemon.until(`${line} is ready`, () => daemon.stdout.endsWith("\n"), {
      timeoutMs: GUEST_TIMEOUT_MS,
    });
    return daemon.stdout;
  };
  const kelp = async (line: string) =>
    (await promisify(execFile)(process.execPath, [KELP_SCRIPT, ...toArguments(line)])).stdout;
  const { dashboard } = JSON.parse(
    await start(`up --tls --json --port 0 --monitors 1 --osds 1 --no-nbd --no-nfs --listen ${ip}`),
  );
  for (const port of [3_260, 3_261])
    await start(`nbd run --listen 127.0.0.1:0 --iscsi ${ip}:${port}`);
  return { kelp, url: `https://${ip}:${new URL(dashboard).port}` };
}

describeWithLinux("os-brick", () =>
  interopTool(releasePackage("cinder"))("Cinder driver", () => {
    test.each(["a single path", "multipath"])(
      "copies images, and reads back data over %s",
      async (mode) => {
        const net = new NetHosts(0);
        onTestFinished(net.remove);
        const { kelp, url } = await startCluster(net.ipOf(254));
        await kelp("user create cinder --role provisioner");
        const { accessKey, secretKey } = JSON.parse(
          await kelp("user key create cinder --api --json"),
        );
        const directory = temporaryDirectory();
        const write = async (name: string, text: string) => {
          await writeFile(join(directory, name), text);
          return join(directory, name);
        };
        const config = formatIni({
          DEFAULT: { state_path: "/run", use_stderr: true },
          database: { connection: "sqlite://" },
          oslo_concurrency: { lock_path: "/run/lock" },
          kelp: backendSettings({
            kelp_api_urls: url,
            kelp_ca_file: await write("ca.pem", await kelp("auth ca")),
            kelp_access_key: accessKey,
            kelp_secret_key: secretKey,
            use_multipath_for_image_xfer: `${mode === "multipath"}`,
          }),
        });

        const guest = await bootLinux(net, 61, 768);
        await startIscsi(guest);
        if (mode === "multipath") {
          await guest.run(
            `install -D ${await write("kelp.conf", MULTIPATH_CONFIG)} ${MULTIPATH_CONFIG_PATH}`,
          );
          await startMultipath(guest);
        }
        const command = pythonCommand("cinder-attach.py").join(" ");
        await guest.run(
          `${command} --config-file ${await write("cinder.conf", config)}`,
          2 * GUEST_TIMEOUT_MS,
        );
        await expect
          .poll(async () => JSON.parse(await kelp("volume ls --json")), { timeout: 60_000 })
          .toEqual([]);
      },
    );
  }),
);
