/** The JSON file that `kelp gateway run --keystone-config` names. */
import { readFile } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { trimTrailing } from "../../cluster/base/bytes.ts";
import { configError } from "../../cluster/base/error.ts";
import { Secret } from "../../cluster/config/config-value.ts";

export interface KeystoneConfig {
  /** The identity endpoint, ending in /v3. */
  readonly url: string;
  /** The service user that validates tokens, and the project in which it has that right. */
  readonly user: string;
  readonly userDomain: string;
  readonly password: Secret;
  readonly project: string;
  readonly projectDomain: string;
  /** Role names are lowercase, because Keystone compares them without case. */
  readonly operatorRoles: readonly string[];
  readonly resellerAdminRole: string;
  /** How long a validated token is cached, and so how long a revoked token may still work. */
  readonly cacheSeconds: number;
}

const DEFAULTS = {
  url: "",
  user: "",
  passwordFile: "",
  userDomain: "Default",
  project: "service",
  projectDomain: "Default",
  operatorRoles: ["admin", "member", "swiftoperator"],
  resellerAdminRole: "ResellerAdmin",
  cacheSeconds: 60,
};
const MAX_CACHE_SECONDS = 3_600;

/** Throws CONFIG_INVALID. A relative `passwordFile` is relative to the configuration file. */
export async function readKeystoneConfig(path: string): Promise<KeystoneConfig> {
  try {
    const { passwordFile, ...config } = parseKeystoneConfig(await readFile(path, "utf8"));
    const text = await readFile(resolve(dirname(path), passwordFile), "utf8");
    const password = trimTrailing(text, "\r\n");
    if (password === "") throw configError(`password file ${passwordFile} is empty`);
    return { ...config, password: new Secret(password) };
  } catch (cause) {
    throw configError(`cannot use Keystone configuration ${path}: ${(cause as Error).message}`);
  }
}

export function parseKeystoneConfig(text: string): typeof DEFAULTS {
  const config = { ...DEFAULTS, ...parseObject(text) };
  const { operatorRoles, cacheSeconds, ...names } = config;
  const isName = (value: unknown) => typeof value === "string" && value !== "";
  for (const [field, value] of Object.entries(names)) {
    if (!Object.hasOwn(DEFAULTS, field))
      throw configError(`unknown field ${JSON.stringify(field)}`);
    if (!isName(value)) throw configError(`"${field}" must be a non-empty string`);
  }
  if (!Array.isArray(operatorRoles) || !operatorRoles.every(isName)) {
    throw configError('"operatorRoles" must be a list of role names');
  }
  if (!Number.isInteger(cacheSeconds) || cacheSeconds < 0 || cacheSeconds > MAX_CACHE_SECONDS) {
    throw configError(`"cacheSeconds" must be an integer from 0 to ${MAX_CACHE_SECONDS}`);
  }
  const url = trimTrailing(config.url, "/");
  if (!/^https?:\/\/[^?#@]+$/.test(url) || !URL.canParse(url)) {
    throw configError('"url" must be a URL such as https://keystone.example.com:5000/v3');
  }
  return {
    ...config,
    url: url.endsWith("/v3") ? url : `${url}/v3`,
    operatorRoles: operatorRoles.map((role) => role.toLowerCase()),
    resellerAdminRole: config.resellerAdminRole.toLowerCase(),
  };
}

/** The parser's message would quote the file, which may be the password file by mistake. */
function parseObject(text: string): object {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    value = undefined;
  }
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return value;
  throw configError("the file must contain a valid JSON object");
}
