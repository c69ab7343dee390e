/**
 * The metadata and settings of accounts and containers. They are stored as the headers that set
 * them, with lowercase names.
 */
import type { HttpRequest } from "../s3/protocol/request.ts";
import { storedSwiftSettings } from "../store/bucket-quota.ts";
import { cachePerBucket, readSetting } from "../store/buckets.ts";
import { SwiftError } from "./swift-error.ts";

export const MAX_META_NAME_BYTES = 128;
export const MAX_META_VALUE_BYTES = 256;
export const MAX_META_COUNT = 90;
export const MAX_META_TOTAL_BYTES = 4_096;

export type Settings = ReadonlyMap<string, string>;
export const NO_SETTINGS: Settings = new Map();

export const getContainerSettings = cachePerBucket(
  (bucket): Settings => readSetting(bucket, "swift", storedSwiftSettings) ?? NO_SETTINGS,
);

export const READ_ACL = "x-container-read";
export const WRITE_ACL = "x-container-write";
export const VERSIONS_LOCATION = "x-versions-location";
export const HISTORY_LOCATION = "x-history-location";
export const CONTAINER_SETTINGS = [READ_ACL, WRITE_ACL, VERSIONS_LOCATION, HISTORY_LOCATION];

/** Maps the headers of account quotas to their older names, under which they are stored. */
export const ACCOUNT_QUOTAS: ReadonlyMap<string, string> = new Map([
  ["x-account-quota-bytes", "x-account-meta-quota-bytes"],
  ["x-account-quota-count", "x-account-meta-quota-count"],
]);

/** Names the setting that holds the Keystone domain of an ACL's names. No header sets or shows it. */
export function domainSettingOf(acl: string): string {
  return `domain-of-${acl}`;
}

type Scope = "account" | "container";

/** Whether a setting grants access, so that only the account's owner may see it. */
export function isAccessSetting(name: string): boolean {
  return /^x-container-(?:read|write)$|^x-(?:account|container)-meta-temp-url-key/.test(name);
}

/** Returns the settings that a request changes. An empty value removes a setting. */
export function readChanges(scope: Scope, headers: HttpRequest["headers"]): Map<string, string> {
  const changes = new Map<string, string>();
  const prefix = `x-${scope}-meta-`;
  for (const [header, value = ""] of Object.entries(headers)) {
    const isRemoval = header.startsWith("x-remove-");
    // Swift runs on WSGI, which does not distinguish underscores from hyphens.
    const requested = header.replace(/^x-remove-/, "x-").replaceAll("_", "-");
    const name = ACCOUNT_QUOTAS.get(requested) ?? requested;
    const isSetting = scope === "container" && CONTAINER_SETTINGS.includes(name);
    if (!isSetting && !name.startsWith(prefix)) continue;
    if (!isRemoval) changes.set(name, value);
    else if (!changes.has(name)) changes.set(name, "");
    if (!isRemoval && /-meta-quota-(?:bytes|count)$/.test(name) && !/^\d{0,15}$/.test(value)) {
      throw new SwiftError(400, `${header} must be a non-negative integer.`);
    }
  }
  return changes;
}

/** Throws if the result exceeds the limits on metadata. */
export function applyChanges(scope: Scope, current: Settings, changes: Settings): Settings {
  const settings = new Map([...current, ...changes]);
  for (const [name, value] of changes) if (value === "") settings.delete(name);
  checkMetadata(`x-${scope}-meta-`, settings);
  return settings;
}

/** Enforces the limits on metadata. Clients match these messages, so do not reword them. */
export function checkMetadata(prefix: string, headers: Settings): void {
  let [count, bytes] = [0, 0];
  for (const [header, value] of headers) {
    if (!header.startsWith(prefix)) continue;
    const name = header.slice(prefix.length);
    if (name === "") throw new SwiftError(400, "Metadata name cannot be empty");
    if (name.length > MAX_META_NAME_BYTES) {
      throw new SwiftError(400, `Metadata name too long; max ${MAX_META_NAME_BYTES}`);
    }
    if (value.length > MAX_META_VALUE_BYTES) {
      throw new SwiftError(400, `Metadata value longer than ${MAX_META_VALUE_BYTES}: ${name}`);
    }
    count += 1;
    bytes += name.length + value.length;
  }
  if (count > MAX_META_COUNT) {
    throw new SwiftError(400, `Too many metadata items; max ${MAX_META_COUNT}`);
  }
  if (bytes > MAX_META_TOTAL_BYTES) {
    throw new SwiftError(400, `Total metadata too large; max ${MAX_META_TOTAL_BYTES}`);
  }
}

/** Returns the settings as response headers. */
export function visibleSettings(settings: Settings, isOwner: boolean): Record<string, string> {
  return Object.fromEntries(
    [...settings].filter(([name]) => name.startsWith("x-") && (isOwner || !isAccessSetting(name))),
  );
}

export function readBoolean(text = ""): boolean {
  return /^(?:true|t|yes|y|on|1)$/i.test(text);
}
