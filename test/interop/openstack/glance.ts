/** A real Glance on SQLite that stores its images in Kelp, and a client for its API. */
import { execFile } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { onTestFinished } from "vitest";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { formatIni, parseIni } from "../../harness/ini.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { type ObjectStore, readGuideFiles } from "./guide.ts";
import { RELEASE_PYTHON } from "./release.ts";

const BIN = dirname(RELEASE_PYTHON);
const WAIT = { timeoutMs: 600_000, intervalMs: 1_000 };

export class Glance {
  readonly #url: string;
  readonly #token: string;

  private constructor(url: string, token: string) {
    this.#url = url;
    this.#token = token;
  }

  /** The service runs until the end of the current test. `protocol` is "Swift" or "S3". */
  static async start(store: ObjectStore, protocol: string): Promise<Glance> {
    const { keystone } = store;
    const directory = temporaryDirectory();
    const user = await keystone.createUser("glance-api", "admin");
    const [guide = "", references = ""] = readGuideFiles(
      `Store Glance images over ${protocol}`,
      store,
    );
    const config = formatIni({
      ...parseIni(guide.replace("/etc/glance", directory)),
      database: { connection: `sqlite:///${directory}/glance.db`, sqlite_synchronous: false },
      paste_deploy: {
        flavor: "keystone",
        config_file: join(BIN, "../etc/glance/glance-api-paste.ini"),
      },
      keystone_authtoken: keystone.credentialsOf(user),
      os_glance_staging_store: { filesystem_store_datadir: join(directory, "staging") },
      os_glance_tasks_store: { filesystem_store_datadir: join(directory, "tasks") },
    });
    const configFile = join(directory, "glance-api.conf");
    await writeFile(configFile, config);
    await writeFile(join(directory, "glance-swift.conf"), references);
    await promisify(execFile)(join(BIN, "glance-manage"), ["--config-file", configFile, "db_sync"]);

    const [port] = await freePorts(1);
    const address = `${keystone.address}:${port}`;
    const options = ["--bind", address, "--threads", "8", "--timeout", "0"];
    const daemon = new Daemon([join(BIN, "gunicorn"), ...options, "glance.wsgi.api:application"], {
      env: { OS_GLANCE_CONFIG_DIR: directory, HOME: directory },
    });
    // SIGKILL would leave the worker running.
    onTestFinished(() => daemon.kill("SIGINT"), WAIT.timeoutMs);
    const isHealthy = () =>
      fetch(`http://${address}/healthcheck`).then(
        ({ ok }) => ok,
        () => false,
      );
    await daemon.until("Glance is healthy", isHealthy, WAIT);
    await keystone.addService("glance", "image", `http://${address}`);
    return new Glance(`http://${address}/v2/images`, await keystone.issueToken(user));
  }

  /** Creates a public image, and returns its ID. */
  async upload(disk_format: string, data: Uint8Array<ArrayBuffer>): Promise<string> {
    const fields = { name: "test", visibility: "public", container_format: "bare", disk_format };
    const { id } = JSON.parse(await (await this.#send("POST", "", JSON.stringify(fields))).text());
    await this.#send("PUT", `/${id}/file`, data);
    return id;
  }

  async download(id: string): Promise<Buffer> {
    return Buffer.from(await (await this.#send("GET", `/${id}/file`)).arrayBuffer());
  }

  async remove(id: string): Promise<void> {
    await this.#send("DELETE", `/${id}`);
  }

  async #send(method: string, path: string, body?: string | Uint8Array<ArrayBuffer>) {
    const type = typeof body === "string" ? "application/json" : "application/octet-stream";
    const headers = { "content-type": type, "x-auth-token": this.#token };
    const response = await fetch(this.#url + path, { method, headers, body: body ?? null });
    if (response.ok) return response;
    const reason = await response.text();
    throw new Error(`Glance: ${method} ${path} failed with status ${response.status}: ${reason}`);
  }
}
