/** Real Cinder services on SQLite with Kelp's driver, and a client for their API. */
import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { expect } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { formatIni, type Ini } from "../../harness/ini.ts";
import { type Keystone, PYTHON } from "./keystone.ts";

const GUIDE = readFileSync("docs/how-to/cinder.md", "utf8");
export const BACKENDS = ["kelp", "kelp2"];
export const MICROVERSION = "3.70";
const TIMEOUT_MS = 180_000;

/** Returns the command that runs a script in this directory, with the driver on its path. */
export function pythonCommand(script: string): string[] {
  const path = resolve("test/interop/openstack", script);
  return ["env", `PYTHONPATH=${resolve("deploy/cinder")}`, PYTHON, "-B", "-Wignore", path];
}

/** Returns the options of an INI section that ends a code block of the guide. */
export function readGuideSection(name: string): Record<string, string> {
  const section = assertDefined(GUIDE.split(`[${name}]\n`)[1]?.split("\n```")[0], `[${name}]`);
  return Object.fromEntries(section.split("\n").map((line) => line.split(" = ")));
}

/** Returns the guide's section of cinder.conf, with other values for the options in `overrides`. */
export function backendSettings(overrides: Record<string, string>): Record<string, string> {
  const entries = Object.entries(readGuideSection("kelp"));
  return Object.fromEntries(entries.map(([name, value]) => [name, overrides[name] ?? value]));
}

export const pasteFilter = (factory: string) => ({ "paste.filter_factory": factory });
const API_PIPELINE: Ini = {
  "composite:osapi_volume": { use: "call:cinder.api:root_app_factory", "/": "root", "/v3": "v3" },
  "app:root": { "paste.app_factory": "cinder.api.versions:Versions.factory" },
  "pipeline:v3": { pipeline: "id faults token context router" },
  "filter:id": pasteFilter("cinder.api.middleware.request_id:RequestId.factory"),
  "filter:faults": pasteFilter("cinder.api.middleware.fault:FaultWrapper.factory"),
  "filter:token": pasteFilter("keystonemiddleware.auth_token:filter_factory"),
  "filter:context": pasteFilter("cinder.api.middleware.auth:CinderKeystoneContext.factory"),
  "app:router": { "paste.app_factory": "cinder.api.v3.router:APIRouter.factory" },
};

/** The fields by which Tempest filters listings. */
const FILTERS = {
  volume: ["availability_zone", "bootable", "metadata", "name", "status"],
  snapshot: ["name", "status", "volume_id"],
};

export class Cinder {
  readonly daemon: Daemon;
  readonly #url: string;
  readonly #token: string;

  private constructor(daemon: Daemon, url: string, token: string) {
    this.daemon = daemon;
    this.#url = url;
    this.#token = token;
  }

  /** The services write their debug log to cinder.log in `directory`. */
  static async start(
    keystone: Keystone,
    directory: string,
    settings: Record<string, string>,
    otherSections: Ini = {},
  ): Promise<Cinder> {
    const [port = 0] = await freePorts(1);
    const url = `http://${keystone.address}:${port}/v3`;
    await keystone.addService("cinder", "volumev3", `${url}/%(project_id)s`);
    const user = await keystone.createUser("cinder", "admin");
    const write = async (name: string, text: string) => {
      await writeFile(join(directory, name), text);
      return join(directory, name);
    };
    const config = formatIni({
      DEFAULT: {
        host: "node",
        debug: true,
        log_file: join(directory, "cinder.log"),
        state_path: directory,
        transport_url: "fake://",
        // Only the last service of a process sends heartbeats.
        service_down_time: 86_400,
        enabled_backends: BACKENDS.join(),
        osapi_volume_listen: keystone.address,
        osapi_volume_listen_port: port,
        api_paste_config: await write("paste.ini", formatIni(API_PIPELINE)),
        resource_query_filters_file: await write("filters.json", JSON.stringify(FILTERS)),
      },
      database: { connection: `sqlite:///${directory}/cinder.db`, sqlite_synchronous: false },
      oslo_concurrency: { lock_path: directory },
      keystone_authtoken: { service_token_roles: "admin", ...keystone.credentialsOf(user) },
      // The scheduler subtracts the full size of new volumes until the next capacity report.
      backend_defaults: { max_over_subscription_ratio: 1_000 },
      ...Object.fromEntries(
        BACKENDS.map((name) => [name, backendSettings({ volume_backend_name: name, ...settings })]),
      ),
      ...otherSections,
    });
    const configFile = await write("cinder.conf", config);
    const daemon = new Daemon([...pythonCommand("cinder-server.py"), "--config-file", configFile]);
    try {
      await daemon.until("Cinder is listening", () => daemon.stdout.includes("listening"), {
        timeoutMs: TIMEOUT_MS,
      });
      return new Cinder(daemon, `${url}/${user.projectId}`, await keystone.issueToken(user));
    } catch (error) {
      await daemon.kill();
      throw error;
    }
  }

  /** Sends a request as an admin, with a service token as Nova does. `line` is "METHOD /path". */
  async send(line: string, body?: object) {
    const [method = "", path] = line.split(" ");
    const headers = {
      "content-type": "application/json",
      "openstack-api-version": `volume ${MICROVERSION}`,
      "x-auth-token": this.#token,
      "x-service-token": this.#token,
    };
    const response = await fetch(this.#url + path, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    if (response.ok || (method === "GET" && response.status === 404))
      return JSON.parse(text || "{}");
    throw new Error(`Cinder: ${line} failed with status ${response.status}: ${text}`);
  }

  /** Returns the ID of the new resource, once it is available. */
  async create(kind: "volume" | "snapshot", fields: object, path = `${kind}s`): Promise<string> {
    const { id } = (await this.send(`POST /${path}`, { [kind]: fields }))[kind];
    expect(await this.settle(kind, id)).toBe("available");
    return id;
  }

  async remove(kind: "volume" | "snapshot", id: string): Promise<void> {
    await this.send(`DELETE /${kind}s/${id}`);
    expect(await this.settle(kind, id)).toBe("deleted");
  }

  /** Waits for the end of an operation, and returns the status of its resource. */
  settle(kind: "volume" | "snapshot", id: string): Promise<string> {
    const probe = async () => {
      const status = (await this.send(`GET /${kind}s/${id}`))[kind]?.status ?? "deleted";
      return (status.startsWith("error") || !status.endsWith("ing")) && status;
    };
    return waitFor(`${kind} ${id} has settled`, probe, { timeoutMs: TIMEOUT_MS, intervalMs: 250 });
  }
}
