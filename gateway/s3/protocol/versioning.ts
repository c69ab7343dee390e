/** Whether a bucket keeps the versions that are overwritten. */
import { oneOf, type TypeOf } from "../../../cluster/wire/codec.ts";
import { checkChildren, optionalText, readXml } from "../xml/xml-reader.ts";
import { given, type XmlNode } from "../xml/xml-writer.ts";
import { S3Error } from "./s3-error.ts";

/** A bucket that never had either has none: once begun, it can only be suspended. */
export const versioningRecord = oneOf("Enabled", "Suspended");
export type Versioning = TypeOf<typeof versioningRecord>;

export function readVersioning(body: string | Uint8Array): Versioning {
  const root = readXml(body, "VersioningConfiguration");
  checkChildren(root, "Status", "MfaDelete");
  if (optionalText(root, "MfaDelete") === "Enabled") {
    throw new S3Error("NotImplemented", "MFA Delete is not built.");
  }
  const status = optionalText(root, "Status");
  if (status === "Enabled" || status === "Suspended") return status;
  throw new S3Error("IllegalVersioningConfigurationException");
}

export function versioningXml(versioning: Versioning | undefined): XmlNode {
  return ["VersioningConfiguration", given("Status", versioning)];
}
