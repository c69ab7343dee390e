/** Splits object keys, and links to them. */
import { linkTo } from "../../client/route.ts";
import { KeyName } from "../../ui/key-name.tsx";
import { actingUser, type Bucket } from "./s3.ts";

/** Returns the key up to and including its last slash. */
export function folderOf(key: string): string {
  return key.slice(0, key.lastIndexOf("/") + 1);
}

/** Returns the last segment of the key that is not empty, or the key if there is none. */
export function baseName(key: string): string {
  return key.split("/").findLast((segment) => segment !== "") ?? key;
}

export function linkToBucket(
  { owner, name }: Bucket,
  query: Partial<Record<"prefix" | "key" | "version" | "view", string | undefined>> = {},
): string {
  return linkTo("buckets", name, { user: actingUser(owner), ...query });
}

export function linkToBucketList(owner: Bucket["owner"]): string {
  return linkTo("buckets", "", { user: actingUser(owner) });
}

/** Links to the bucket list, the bucket and each folder of `prefix`. */
export function Breadcrumbs({ bucket, prefix }: { bucket: Bucket; prefix: string }) {
  const segments = prefix.split("/").slice(0, -1);
  return (
    <nav class="buckets-breadcrumbs" aria-label="Breadcrumbs">
      <a href={linkToBucketList(bucket.owner)}>Buckets</a>
      <a href={linkToBucket(bucket)}>{bucket.name}</a>
      {segments.map((segment, index) => {
        const folder = `${segments.slice(0, index + 1).join("/")}/`;
        return (
          <a key={folder} href={linkToBucket(bucket, { prefix: folder })}>
            {segment.trim() === "" ? <i>blank</i> : <KeyName text={segment} />}
          </a>
        );
      })}
    </nav>
  );
}
