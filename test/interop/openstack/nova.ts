/** Real Nova and Placement services on SQLite, and a client for Nova's API. */
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { formatIni, type Ini } from "../../harness/ini.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { Guest } from "../vm/guest.ts";
import { pasteFilter, pythonCommand, readGuideSection } from "./cinder.ts";
import { type ComputeHost, installFiles } from "./compute-host.ts";
import type { Keystone, KeystoneUser } from "./keystone.ts";

/** Nova shares the compute host's only CPU with an emulated instance, so polls must be rare. */
const WAIT = { timeoutMs: 600_000, intervalMs: 3_000 };
const API_PORT = 8_774;
const MICROVERSION = "2.79";

const API_PIPELINE: Ini = {
  "composite:osapi_compute": {
    use: "call:nova.api.openstack.urlmap:urlmap_factory",
    "/v2.1": "v21",
  },
  "pipeline:v21": { pipeline: "id faults token context router" },
  "filter:id": pasteFilter("nova.api.compute_req_id:ComputeReqIdMiddleware.factory"),
  "filter:faults": pasteFilter("nova.api.openstack:FaultWrapper.factory"),
  "filter:token": pasteFilter("keystonemiddleware.auth_token:filter_factory"),
  "filter:context": pasteFilter("nova.api.auth:NovaKeystoneContext.factory"),
  "app:router": { "paste.app_factory": "nova.api.openstack.compute:APIRouterV21.factory" },
};

export class Nova {
  readonly #host: ComputeHost;
  readonly #url: string;
  readonly #token: string;

  private constructor(host: ComputeHost, url: string, token: string) {
    this.#host = host;
    this.#url = url;
    this.#token = token;
  }

  /** The services run until the end of the current test. `user` must be an admin. */
  static async start(keystone: Keystone, user: KeystoneUser, host: ComputeHost): Promise<Nova> {
    const { address, shell } = host;
    const url = `http://${address}:${API_PORT}/v2.1`;
    const credentials = keystone.credentialsOf(user);
    await keystone.addService("nova", "compute", url);
    await startPlacement(keystone, credentials);
    await startStubs(keystone);
    await installFiles(shell, {
      "/etc/nova/api-paste.ini": formatIni(API_PIPELINE),
      "/etc/nova/nova.conf": formatConfig(address, credentials),
    });
    onTestFinished(async ({ task }) => {
      if (task.result?.state === "fail")
        process.stderr.write(await shell.run("tail -n 80 {libvirtd,multipathd,nova}.log"));
    });
    const command = pythonCommand("nova-server.py").join(" ");
    await shell.run(
      `mkdir -p nova/instances; ${command} --config-file /etc/nova/nova.conf &>nova.log & ` +
        "until grep -qsx listening nova.log; do kill -0 $! || exit; sleep 2; done",
      WAIT.timeoutMs,
    );
    return new Nova(host, url, await keystone.issueToken(user));
  }

  /** Sends a request as an admin. `line` is "METHOD /path". */
  async send(line: string, body?: object) {
    const [method = "", path] = line.split(" ");
    const headers = {
      "content-type": "application/json",
      "openstack-api-version": `compute ${MICROVERSION}`,
      "x-auth-token": this.#token,
    };
    const response = await fetch(this.#url + path, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    if (response.ok) return JSON.parse(text || "{}");
    throw new Error(`Nova: ${line} failed with status ${response.status}: ${text}`);
  }

  /** Waits for the instance's latest action, such as "reboot". Rejects if it fails. */
  async waitForAction(serverId: string, name: string): Promise<void> {
    const list = `GET /servers/${serverId}/os-instance-actions`;
    const hasSucceeded = async () => {
      const [latest] = (await this.send(list)).instanceActions;
      if (latest?.action !== name) return false;
      const { instanceAction } = await this.send(`${list}/${latest.request_id}`);
      const events: { event: string; result: string | null }[] = instanceAction.events;
      if (events.some(({ result }) => result === "Error"))
        throw new Error(`Nova: ${name} failed: ${JSON.stringify(events)}`);
      return events.some(({ event, result }) => event.startsWith("compute_") && result !== null);
    };
    await waitFor(`Nova has finished the action ${name}`, hasSucceeded, WAIT);
  }

  /** Connects to the instance's serial port, and waits until it has booted. */
  async openConsole(serverId: string): Promise<Guest> {
    // A failed build still counts as a successful action.
    const { server } = await this.send(`GET /servers/${serverId}`);
    expect(server.status, server.fault?.message).toBe("ACTIVE");
    const { address, shell } = this.#host;
    const port = /service='(\d+)'/.exec(await shell.run(`virsh dumpxml ${serverId}`))?.[1];
    return Guest.waitForBoot(connect(Number(port), address), WAIT.timeoutMs);
  }
}

function formatConfig(address: string, credentials: Ini[string]): string {
  return formatIni({
    DEFAULT: {
      my_ip: address,
      osapi_compute_listen_port: API_PORT,
      state_path: "/run/nova",
      compute_driver: "libvirt.LibvirtDriver",
      transport_url: "fake://",
      rpc_response_timeout: WAIT.timeoutMs / 1_000,
      // Periodic tasks and heartbeats would compete with requests for SQLite's write lock.
      periodic_enable: false,
      report_interval: 0,
      service_down_time: 86_400,
    },
    api_database: { connection: "sqlite:////run/nova/api.db" },
    database: { connection: "sqlite:////run/nova/main.db" },
    oslo_concurrency: { lock_path: "/run/lock" },
    libvirt: { virt_type: "qemu", cpu_mode: "none", ...readGuideSection("libvirt") },
    vnc: { enabled: false },
    serial_console: { enabled: true, proxyclient_address: address },
    keystone_authtoken: credentials,
    service_user: { send_service_user_token: true, ...credentials },
    cinder: credentials,
    neutron: credentials,
    placement: credentials,
  });
}

async function startPlacement(keystone: Keystone, credentials: Ini[string]): Promise<void> {
  const directory = temporaryDirectory();
  const config = formatIni({
    placement_database: {
      connection: `sqlite:///${directory}/placement.db`,
      sqlite_synchronous: false,
      sync_on_startup: true,
    },
    keystone_authtoken: credentials,
  });
  await writeFile(join(directory, "placement.conf"), config);
  const daemon = new Daemon([...pythonCommand("placement-server.py"), keystone.address], {
    env: { OS_PLACEMENT_CONFIG_DIR: directory },
  });
  onTestFinished(() => daemon.kill());
  const findPort = () => /listening on port (\d+)\n/.exec(daemon.stdout)?.[1];
  const port = await daemon.until("Placement is listening", findPort, WAIT);
  await keystone.addService("placement", "placement", `http://${keystone.address}:${port}`);
}

/**
 * Stands in for Neutron and Glance. Even for an instance without a network or an image, Nova lists
 * its ports, and looks up Glance's URL.
 */
async function startStubs(keystone: Keystone): Promise<void> {
  const body = JSON.stringify({ extensions: [], networks: [], ports: [], security_groups: [] });
  const server = createServer((_, response) => {
    response.writeHead(200, { "content-type": "application/json", connection: "close" }).end(body);
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, keystone.address), "listening");
  const { address, port } = server.address() as AddressInfo;
  await keystone.addService("neutron", "network", `http://${address}:${port}`);
  await keystone.addService("glance", "image", `http://${address}:${port}`);
}
