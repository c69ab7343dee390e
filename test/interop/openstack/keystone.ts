/** A real Keystone on SQLite, and a client for the parts of its API that the tests need. */
import { randomBytes } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { formatIni, type Ini } from "../../harness/ini.ts";
import type { InteropTool } from "../../harness/interop.ts";
import { sourcePath } from "../../harness/kelp-script.ts";

/** Debian's Python packages are installed for this interpreter, which may not be first in PATH. */
export const PYTHON = "/usr/bin/python3";
/** The password of every user. */
export const PASSWORD = "kelp-test-password";
const START_TIMEOUT_MS = 180_000;
const SERVER_SCRIPT = sourcePath("test/interop/openstack/keystone-server.py");

/** Describes a module that Debian packages as python3-NAME. */
export function pythonPackage(name: string): InteropTool {
  const command = `/usr/lib/python3/dist-packages/${name}/__init__.py`;
  return { command, debianPackage: `python3-${name.replace("_", "-")}` };
}

/** A user with a role in a project. Both are in the same domain. */
export interface KeystoneUser {
  readonly name: string;
  readonly userId: string;
  readonly project: string;
  readonly projectId: string;
}

export class Keystone {
  /** The v3 endpoint. */
  readonly url: string;
  readonly daemon: Daemon;
  #adminToken = "";

  private constructor(url: string, daemon: Daemon) {
    this.url = url;
    this.daemon = daemon;
  }

  /** The user `admin` has the role `admin` in the project `admin`. */
  static async start(directory: string, address = "127.0.0.1"): Promise<Keystone> {
    const [port] = await freePorts(1);
    const keys = join(directory, "keys");
    await mkdir(keys, { recursive: true, mode: 0o700 });
    await writeFile(join(keys, "0"), `${randomBytes(32).toString("base64url")}=`);
    const configFile = join(directory, "keystone.conf");
    const config = formatIni({
      DEFAULT: { use_stderr: true },
      database: { connection: `sqlite:///${directory}/keystone.db`, sqlite_synchronous: false },
      cache: { enabled: true, backend: "dogpile.cache.memory" },
      identity: { password_hash_rounds: 4 },
      fernet_tokens: { key_repository: keys },
      fernet_receipts: { key_repository: keys },
      credential: { key_repository: keys },
    });
    await writeFile(configFile, config);
    const args = [configFile, address, `${port}`, PASSWORD];
    const daemon = new Daemon([PYTHON, "-B", SERVER_SCRIPT, ...args]);
    const keystone = new Keystone(`http://${address}:${port}/v3`, daemon);
    try {
      await daemon.until("Keystone is listening", () => daemon.stdout.includes("listening"), {
        timeoutMs: START_TIMEOUT_MS,
      });
      await keystone.#signIn();
      return keystone;
    } catch (error) {
      await daemon.kill();
      throw error;
    }
  }

  /** The IP address, on which the other services of this machine also listen. */
  get address(): string {
    return new URL(this.url).hostname;
  }

  /** Returns the settings with which a service signs in as `user`. */
  credentialsOf(user: KeystoneUser): Ini[string] {
    return {
      auth_type: "password",
      auth_url: this.url,
      username: user.name,
      password: PASSWORD,
      user_domain_id: "default",
      project_id: user.projectId,
    };
  }

  /** Adds an object store to the catalog. `origin` is a scheme, host and port. */
  addObjectStore(origin: string): Promise<void> {
    return this.addService("swift", "object-store", `${origin}/v1/AUTH_%(project_id)s`);
  }

  async addService(name: string, type: string, url: string): Promise<void> {
    const service_id = await this.#create("service", { name, type });
    await this.#create("endpoint", {
      service_id,
      url,
      interface: "public",
      region_id: "RegionOne",
    });
  }

  /** Returns the ID of the new domain. */
  createDomain(name: string): Promise<string> {
    return this.#create("domain", { name });
  }

  /** Also creates the project and the role, unless they exist. */
  async createUser(
    name: string,
    role: string,
    project = name,
    domain_id = "default",
  ): Promise<KeystoneUser> {
    const projectId = await this.#findOrCreate("project", project, { domain_id });
    const userId = await this.#create("user", { name, domain_id, password: PASSWORD });
    const roleId = await this.#findOrCreate("role", role);
    await this.#send("PUT", `projects/${projectId}/users/${userId}/roles/${roleId}`);
    return { name, userId, project, projectId };
  }

  /** Without a project, the token is unscoped. */
  async issueToken({ name, project }: { name: string; project?: string }): Promise<string> {
    const domain = { id: "default" };
    const user = { name, domain, password: PASSWORD };
    const identity = { methods: ["password"], password: { user } };
    const scope = project === undefined ? "unscoped" : { project: { name: project, domain } };
    const { headers } = await this.#send("POST", "auth/tokens", { auth: { identity, scope } });
    return assertDefined(headers.get("x-subject-token") ?? undefined, "a token");
  }

  async revokeToken(token: string): Promise<void> {
    await this.#send("DELETE", "auth/tokens", undefined, { "x-subject-token": token });
  }

  /** Setting a password revokes all of the user's tokens. */
  async revokeAllTokens({ userId }: KeystoneUser): Promise<void> {
    await this.#send("PATCH", `users/${userId}`, { user: { password: PASSWORD } });
  }

  async #signIn(): Promise<void> {
    this.#adminToken = await this.issueToken({ name: "admin", project: "admin" });
  }

  async #findOrCreate(type: string, name: string, fields = {}): Promise<string> {
    const response = await this.#send("GET", `${type}s?name=${name}`);
    const found = JSON.parse(await response.text());
    return found[`${type}s`][0]?.id ?? (await this.#create(type, { name, ...fields }));
  }

  /** Returns the ID of the new resource. */
  async #create(type: string, fields: object): Promise<string> {
    const response = await this.#send("POST", `${type}s`, { [type]: fields });
    return JSON.parse(await response.text())[type].id;
  }

  async #send(method: string, path: string, body?: object, headers = {}): Promise<Response> {
    const token = this.#adminToken && { "x-auth-token": this.#adminToken };
    const response = await fetch(`${this.url}/${path}`, {
      method,
      headers: { "content-type": "application/json", ...token, ...headers },
      body: body === undefined ? null : JSON.stringify(body),
    });
    if (response.ok) return response;
    const reason = `${await response.text()}\n${this.daemon.outputTail}`;
    throw new Error(`Keystone: ${method} ${path} failed with status ${response.status}: ${reason}`);
  }
}
