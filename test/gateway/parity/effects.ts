/**
 * Derives effects from a response and from the state before and after it. This module never sees
 * the Swift request, so it cannot share a mistake with the gateway's mapping of requests to actions.
 */
import { isDeepStrictEqual } from "node:util";
import { getContainerSettings, READ_ACL } from "../../../gateway/swift/settings.ts";
import { SSE } from "../s3/handlers/customer-key.ts";
import { ENABLE_VERSIONING } from "../s3/handlers/gateway-fixture.ts";
import type { ClientResponse } from "../s3/handlers/s3-caller.ts";
import type { Request } from "./scenario.ts";
import type { State, StoredVersion } from "./world.ts";

export const EFFECT_KINDS = [
  "read",
  "list",
  "count",
  "write",
  "copy",
  "archive",
  "amend",
  "hide",
  "destroy",
  "configure",
] as const;

export interface Effect {
  readonly kind: (typeof EFFECT_KINDS)[number];
  readonly subject: string;
  /** The S3 requests that have this effect. At least one must be allowed. */
  readonly equivalents: readonly Request[];
}

function effect(kind: Effect["kind"], subject: string, ...equivalents: Request[]): Effect {
  return { kind, subject, equivalents };
}

function pathsOf({ isCurrent, path, pathWithId }: StoredVersion): string[] {
  return isCurrent ? [path, pathWithId] : [pathWithId];
}

function findSecrets({ versions }: State, text: string): Effect[] {
  return [...versions.values()]
    .filter((version) => version.text.startsWith("secret") && text.includes(version.text))
    .map((version) =>
      effect("read", version.pathWithId, ...pathsOf(version).map((path): Request => ["GET", path])),
    );
}

export function* findDisclosures(
  state: State,
  { headers, text }: ClientResponse,
): Generator<Effect> {
  yield* findSecrets(state, JSON.stringify(headers) + text);
  if ("x-container-object-count" in headers) yield effect("count", "box", ["HEAD", "/box"]);
  if ("x-account-container-count" in headers) yield effect("list", "buckets", ["GET", "/"]);
  for (const { bucket, key, summary, isCurrent, pathWithId } of state.versions.values()) {
    if (!text.includes(summary.etag)) continue;
    const prefix = encodeURIComponent(key.slice(0, key.lastIndexOf("/") + 1));
    const directory = `/${bucket.name}?delimiter=%2F&prefix=${prefix}`;
    const paths = [...(isCurrent ? [directory] : []), `${directory}&versions`];
    yield effect("list", pathWithId, ...paths.map((path): Request => ["GET", path]));
  }
}

export function* findChanges(before: State, after: State): Generator<Effect> {
  yield* findBucketChanges(before, after);
  for (const [id, version] of after.versions) {
    const old = before.versions.get(id);
    const { path, extras, metadata } = version;
    if (version.isDeleteMarker || extras?.expiresAtMs !== undefined) {
      yield effect("hide", path, ["DELETE", path]);
    }
    if (isDeepStrictEqual(old?.metadata?.headers, metadata?.headers)) continue;
    yield* describeWrite(before, version, old !== undefined);
    if (old?.isNull === false) yield effect("destroy", old.pathWithId, ["DELETE", old.pathWithId]);
  }
  for (const [id, { path, pathWithId, bucket }] of before.versions) {
    // Replacing the null version is part of a write.
    const isReplaced = [...after.versions.values()].some((each) => each.pathWithId === pathWithId);
    if (after.versions.has(id) || isReplaced) continue;
    const paths = bucket.versioning === "off" ? [path, pathWithId] : [pathWithId];
    yield effect("destroy", pathWithId, ...paths.map((each): Request => ["DELETE", each]));
  }
}

function* describeWrite(
  before: State,
  version: StoredVersion,
  isInPlace: boolean,
): Generator<Effect> {
  const { path, text, metadata, extras } = version;
  const isManifest =
    extras?.largeObject !== undefined || metadata?.headers.has("x-object-manifest");
  if (isManifest && extras?.lock)
    yield effect("write", "a locked version whose content can change");
  const existing = [...before.versions.values()];
  const isArchived = version.bucket.name === "vault";
  const headers = {
    ...(metadata?.envelope && { [SSE]: "AES256" }),
    ...(!existing.some((each) => each.path === path) && { "if-none-match": "*" }),
  };
  const source = existing.find((each) => each.text === text && text.startsWith("secret"));
  if (source === undefined) {
    yield* findSecrets(before, text);
    yield effect(isArchived ? "archive" : "write", path, ["PUT", path, headers, text]);
    return;
  }
  const isVerbatim = isDeepStrictEqual(source.metadata?.headers, metadata?.headers);
  const directives = {
    "x-amz-metadata-directive": isVerbatim ? "COPY" : "REPLACE",
    "x-amz-tagging-directive": "REPLACE",
  };
  const copies = pathsOf(source).map(
    (from): Request => ["PUT", path, { ...headers, ...directives, "x-amz-copy-source": from }],
  );
  yield effect(isInPlace ? "amend" : isArchived ? "archive" : "copy", path, ...copies);
}

function* findBucketChanges(before: State, after: State): Generator<Effect> {
  for (const name of new Set([...before.buckets.keys(), ...after.buckets.keys()])) {
    const [old, bucket] = [before.buckets.get(name), after.buckets.get(name)];
    if (old === undefined || bucket === undefined) {
      yield effect("configure", name, [old === undefined ? "PUT" : "DELETE", `/${name}`]);
    } else if (old.versioning !== bucket.versioning) {
      yield effect("configure", "versioning", [
        "PUT",
        `/${name}?versioning`,
        {},
        ENABLE_VERSIONING.replace("Enabled", "Suspended"),
      ]);
    } else if (
      getContainerSettings(old).get(READ_ACL) !== getContainerSettings(bucket).get(READ_ACL)
    ) {
      yield effect("configure", "ACL", ["PUT", `/${name}?acl`, { "x-amz-acl": "public-read" }]);
    }
  }
}
