/** Runs Tempest's API tests against the services in a Keystone's catalog. */
import { execFile } from "node:child_process";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { formatIni, type Ini } from "../../harness/ini.ts";
import { type Keystone, PASSWORD } from "./keystone.ts";
import { RELEASE_PYTHON } from "./release.ts";

const SCRIPT = fileURLToPath(new URL("run-tempest.py", import.meta.url));
export const TEMPEST_TEST_COUNT = 141;
export const TEMPEST_TIMEOUT_MS = 600_000;

/** Tests are named "Class.method". */
export interface TempestOutcomes {
  readonly passed: readonly string[];
  /** The traceback of each failed test or fixture. */
  readonly failed: Readonly<Record<string, string>>;
  /** The reason for each skipped test. */
  readonly skipped: Readonly<Record<string, string>>;
}

/** Tempest skips the tests of features that `origin` does not list in /info. */
export async function runTempest(
  keystone: Keystone,
  origin: string,
  directory: string,
): Promise<TempestOutcomes> {
  await keystone.createUser("reseller", "ResellerAdmin");
  const info = JSON.parse(await (await fetch(`${origin}/info`)).text());
  const settings = {
    service_available: { swift: true, cinder: false, glance: false, nova: false },
    "object-storage": { operator_role: "member", reseller_admin_role: "ResellerAdmin" },
    "object-storage-feature-enabled": { discoverable_apis: Object.keys(info).join() },
  };
  return await runTempestPackage(keystone, "object_storage", settings, directory);
}

/** `name` is a package in tempest.api, and `settings` has its sections of tempest.conf. */
export async function runTempestPackage(
  keystone: Keystone,
  name: string,
  settings: Ini,
  directory: string,
  timeoutMs = TEMPEST_TIMEOUT_MS,
): Promise<TempestOutcomes> {
  const config = formatIni({
    DEFAULT: { log_dir: directory, log_file: "tempest.log" },
    oslo_concurrency: { lock_path: directory },
    auth: {
      admin_username: "admin",
      admin_password: PASSWORD,
      admin_project_name: "admin",
      admin_domain_name: "Default",
    },
    identity: { uri_v3: keystone.url, v3_endpoint_type: "public" },
    ...settings,
  });
  await writeFile(join(directory, "tempest.conf"), config);
  const output = join(directory, "outcomes.json");
  await promisify(execFile)(RELEASE_PYTHON, ["-B", "-Wignore", SCRIPT, name, output], {
    cwd: directory,
    env: { TEMPEST_CONFIG_DIR: directory },
    timeout: timeoutMs,
  });
  return JSON.parse(await readFile(output, "utf8"));
}
