/** Real Cinder services on SQLite with Kelp's driver, and a client for their API. */
import { writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { expect } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { type WaitOptions, waitFor } from "../../harness/cluster/wait.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { readHowTo } from "../../harness/guides.ts";
import { formatIni, type Ini, parseIni } from "../../harness/ini.ts";
import type { LinuxGuest } from "../vm/linux-guest.ts";
import type { Keystone } from "./keystone.ts";
import { RELEASE_PYTHON } from "./release.ts";

const GUIDE = readHowTo("clouds", "Store Cinder volumes");
const BACKENDS = ["kelp", "kelp2"];
const MICROVERSION = "3.70";
const TIMEOUT_MS = 180_000;
/** A guest takes minutes to attach and read a volume on a busy machine. */
const GUEST_WAIT = { timeoutMs: 1_200_000, intervalMs: 2_000 };
const GUEST_PORT = 8_776;
/** Makes malloc reuse the buffers of backups, because page faults are slow in User-Mode Linux. */
const GUEST_ENVIRONMENT = `MALLOC_ARENA_MAX=1 MALLOC_MMAP_MAX_=0 MALLOC_TRIM_THRESHOLD_=${2 ** 30}`;

type Resource = "volume" | "snapshot" | "backup";

/** Returns the command that runs a script in this directory, with the driver on its path. */
export function pythonCommand(script: string): string[] {
  const path = resolve("test/interop/openstack", script);
  return ["env", `PYTHONPATH=${resolve("deploy/cinder")}`, RELEASE_PYTHON, "-B", "-Wignore", path];
}

/** Returns the options of an INI section in the guide. */
export function readGuideSection(name: string): Ini[string] {
  const blocks = [...GUIDE.matchAll(/```ini\n(.*?)```/gs)].map(([, block]) => block);
  return assertDefined(parseIni(blocks.join(""))[name], `[${name}]`);
}

/** Returns the guide's section of cinder.conf, with other values for the options in `overrides`. */
export function backendSettings(overrides: Record<string, string>): Ini[string] {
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

/** The sections of tempest.conf for a cloud that has only Cinder. */
export const TEMPEST_SETTINGS = {
  service_available: { cinder: true, glance: false, nova: false },
  volume: {
    backend_names: BACKENDS.join(),
    vendor_name: "Kelp",
    max_microversion: MICROVERSION,
    manage_snapshot_ref: "source-name,snapshot-%s",
  },
  "volume-feature-enabled": {
    backup: false,
    multi_backend: true,
    manage_volume: true,
    manage_snapshot: true,
    extend_attached_volume: true,
    extend_attached_encrypted_volume: true,
  },
};

export class Cinder {
  readonly daemon: Daemon;
  readonly #url: string;
  readonly #token: string;
  readonly #wait: WaitOptions;

  private constructor(daemon: Daemon, url: string, token: string, wait: WaitOptions) {
    this.#wait = wait;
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
    const listener = { address: keystone.address, port };
    const { url, token, configFile } = await configure(
      keystone,
      directory,
      listener,
      settings,
      otherSections,
    );
    const daemon = new Daemon([...pythonCommand("cinder-server.py"), "--config-file", configFile]);
    try {
      await daemon.until("Cinder is listening", () => daemon.stdout.includes("listening"), {
        timeoutMs: TIMEOUT_MS,
      });
      return new Cinder(daemon, url, token, { timeoutMs: TIMEOUT_MS, intervalMs: 250 });
    } catch (error) {
      await daemon.kill();
      throw error;
    }
  }

  /** Like `start`, but in a guest at `address`, where Cinder can attach volumes. Adds cinder-backup. */
  static async startInGuest(
    keystone: Keystone,
    directory: string,
    { guest, address }: { guest: LinuxGuest; address: string },
    settings: Record<string, string>,
    otherSections: Ini,
  ): Promise<Cinder> {
    const listener = { address, port: GUEST_PORT };
    const { url, token, configFile } = await configure(
      keystone,
      directory,
      listener,
      settings,
      otherSections,
    );
    const command = pythonCommand("cinder-server.py").join(" ");
    await guest.run(`mount -t hostfs -o ${directory} none ${directory}`);
    await guest.run(
      `${GUEST_ENVIRONMENT} ${command} --in-guest --config-file ${configFile} &>cinder.out & ` +
        "until grep -qsx listening cinder.out; do kill -0 $! || { cat cinder.out; exit 1; }; sleep 2; done",
      GUEST_WAIT.timeoutMs,
    );
    return new Cinder(guest.kernel, url, token, GUEST_WAIT);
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
  async create(kind: Resource, fields: object, path = `${kind}s`): Promise<string> {
    const { id } = (await this.send(`POST /${path}`, { [kind]: fields }))[kind];
    expect(await this.settle(kind, id)).toBe("available");
    return id;
  }

  async remove(kind: Resource, id: string): Promise<void> {
    await this.send(`DELETE /${kind}s/${id}`);
    expect(await this.settle(kind, id)).toBe("deleted");
  }

  /** Waits for the end of an operation, and returns the status of its resource. */
  settle(kind: Resource, id: string): Promise<string> {
    const probe = async () => {
      const status = (await this.send(`GET /${kind}s/${id}`))[kind]?.status ?? "deleted";
      return (status.startsWith("error") || !/ing(?:-|$)/.test(status)) && status;
    };
    return waitFor(`${kind} ${id} has settled`, probe, this.#wait);
  }
}

/** Registers Cinder in Keystone and writes its configuration. Returns an admin's URL and token. */
async function configure(
  keystone: Keystone,
  directory: string,
  { address, port }: { address: string; port: number },
  settings: Record<string, string>,
  { DEFAULT: defaults, ...otherSections }: Ini,
) {
  const url = `http://${address}:${port}/v3`;
  await keystone.addService("cinder", "volumev3", `${url}/%(project_id)s`);
  const user = await keystone.createUser("cinder", "admin");
  const write = async (name: string, text: string) => {
    await writeFile(join(directory, name), text);
    return join(directory, name);
  };
  const config = formatIni({
    DEFAULT: {
      ...readGuideSection("DEFAULT"),
      host: "node",
      debug: true,
      log_file: join(directory, "cinder.log"),
      state_path: directory,
      transport_url: "fake://",
      // Only the last service of a process sends heartbeats.
      service_down_time: 86_400,
      enabled_backends: BACKENDS.join(),
      osapi_volume_listen: address,
      osapi_volume_listen_port: port,
      api_paste_config: await write("paste.ini", formatIni(API_PIPELINE)),
      resource_query_filters_file: await write("filters.json", JSON.stringify(FILTERS)),
      ...defaults,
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
  return { url: `${url}/${user.projectId}`, token: await keystone.issueToken(user), configFile };
}
