/** Reads the settings for Glance and for Cinder's backups from docs/how-to/clouds.md. */
import { readHowTo } from "../../harness/guides.ts";
import { type Keystone, type KeystoneUser, PASSWORD } from "./keystone.ts";

/** A gateway, with credentials for S3 and for Swift. */
export interface ObjectStore {
  readonly endpoint: string;
  readonly keys: { readonly accessKey: string; readonly secretKey: string };
  readonly keystone: Keystone;
  readonly user: KeystoneUser;
}

/** Returns the configuration files in a section of the guide, with real addresses and credentials. */
export function readGuideFiles(heading: string, store: ObjectStore): string[] {
  const { endpoint, keys, keystone, user } = store;
  const blocks = readHowTo("clouds", heading).split("```ini\n").slice(1);
  return blocks.map((block) =>
    block
      .slice(0, block.indexOf("```"))
      .replace("http://kelp:9000", endpoint)
      .replace("http://keystone:5000/v3", keystone.url)
      .replace("PROJECT:USER", `${user.project}:${user.name}`)
      .replace("PASSWORD", PASSWORD)
      .replace("ACCESS_KEY", keys.accessKey)
      .replace("SECRET_KEY", keys.secretKey),
  );
}
