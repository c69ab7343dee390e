/**
 * Envelope encryption of objects.
 *
 *   cluster key -> master key version (key-store.ts), or the customer's key
 *               -> data key, one per version or multipart upload
 *               -> segment keys -> blocks (data-key.ts)
 *
 * The envelope in an object's metadata holds the wrapped data key. The wrapping key depends on the
 * bucket ID and the object key, so an envelope is useless under another name (invariant G15).
 */
import { createHash } from "node:crypto";
import type { ObjectData } from "../../client/class/bucket-index/index-values.ts";
import { TAG_SIZE } from "../../cluster/auth/gcm.ts";
import { unwrapKey, wrapKey } from "../../cluster/auth/secrets.ts";
import { concatBytes, equalBytes, toHex } from "../../cluster/base/bytes.ts";
import { bool, oneOf, optional, str, type TypeOf } from "../../cluster/wire/codec.ts";
import { extendedRecord } from "../../cluster/wire/versioned.ts";
import { isServiceError, ServiceError } from "../service-error.ts";
import { type Bucket, readSetting } from "../store/buckets.ts";
import { DEFAULT_KEY, deriveKey, KEY_SIZE, type KeyStore } from "../store/key-store.ts";
import { DataKey, decryptionFailed, SegmentSigner } from "./data-key.ts";
import type { Envelope } from "./object-metadata.ts";

const BINDING_SIZE = 16;

/** `keyId` names a master key of the bucket's tenant. */
export type EncryptionRequest =
  | { readonly mode: "SSE-S3" }
  | { readonly mode: "SSE-KMS"; readonly keyId: string }
  | { readonly mode: "SSE-C"; readonly customerKey: Uint8Array };

/** A bucket's default encryption: SSE-KMS if it has a `keyId`, and SSE-S3 otherwise. */
export const encryptionRule = extendedRecord(
  {
    keyId: optional(str),
    /** Has no effect: S3 Bucket Keys save calls to an external KMS, and Kelp makes none. */
    hasBucketKey: bool,
  },
  /** S3's `BlockedEncryptionTypes`. Needs the feature "release-0-4". */
  { blockedType: optional(oneOf("NONE", "SSE-C")) },
);
export type EncryptionRule = TypeOf<typeof encryptionRule>;

export function hasDefaultEncryption({ settings }: Pick<Bucket, "settings">): boolean {
  return settings.has("encryption");
}

/** Throws if the bucket blocks new objects with this kind of encryption. */
export function checkModeAllowed(bucket: Bucket, mode: Envelope["mode"] | undefined): void {
  if (mode !== "SSE-C" || readSetting(bucket, "encryption", encryptionRule)?.blockedType !== mode)
    return;
  const message = "The bucket blocks uploads with a customer key (SSE-C). Omit the key.";
  throw new ServiceError("ENCRYPTION_BLOCKED", message);
}

export function toRequest({ keyId }: EncryptionRule): EncryptionRequest {
  return keyId === undefined ? { mode: "SSE-S3" } : { mode: "SSE-KMS", keyId };
}

/** Returns the encryption of a new object: the requested one, or else the bucket's default. */
export function withDefaultEncryption(
  requested: EncryptionRequest | undefined,
  bucket: Bucket,
): EncryptionRequest | undefined {
  if (requested !== undefined) return requested;
  const rule = readSetting(bucket, "encryption", encryptionRule);
  return rule && toRequest(rule);
}

/** Returns the KMS key ID of an envelope: the name of its master key without the tenant. */
export function keyIdOf({ keyName }: Envelope): string {
  return keyName.slice(keyName.indexOf(":") + 1);
}

export interface ObjectCipher {
  readonly dataKey: DataKey;
  readonly envelope: Envelope;
}

/** Generates and wraps the data key of a new version or multipart upload. */
export async function createCipher(
  keys: KeyStore,
  { bucket, key }: { readonly bucket: Bucket; readonly key: string },
  request: EncryptionRequest,
): Promise<ObjectCipher> {
  const master =
    request.mode === "SSE-C"
      ? { name: "", version: "", material: keys.strengthen(request.customerKey) }
      : await keys.getNewest(masterKeyName(bucket, request));
  const material = keys.generateDataKey();
  const binding = bindingOf(bucket, key);
  const wrappedKey = wrapKey(wrappingKey(master.material, binding), material);
  const { mode } = request;
  return {
    dataKey: new DataKey(material),
    envelope: { mode, keyName: master.name, keyVersion: master.version, binding, wrappedKey },
  };
}

/** Like bucket names, key IDs are resolved within a tenant. */
export function masterKeyName({ tenant }: Bucket, request: EncryptionRequest): string {
  if (request.mode !== "SSE-KMS") return DEFAULT_KEY;
  const { keyId } = request;
  if (!keyId.includes(":")) return tenant === "" ? keyId : `${tenant}:${keyId}`;
  const message = "The KMS key ID must be the name of a key, without an ARN or a tenant.";
  throw new ServiceError("MASTER_KEY_NOT_FOUND", message);
}

/** Unwraps a data key. Returns undefined if there is neither an envelope nor a customer key. */
export async function openDataKey(
  keys: KeyStore,
  envelope: Envelope | undefined,
  customerKey: Uint8Array | undefined,
): Promise<DataKey | undefined> {
  const dataKey = openWithCustomerKey(keys, envelope, customerKey);
  if (envelope === undefined || dataKey !== undefined) return dataKey;
  const master = await keys.getVersion(envelope.keyName, envelope.keyVersion);
  return unwrapDataKey(master.material, envelope);
}

export function unwrapDataKey(masterKey: Uint8Array, envelope: Envelope): DataKey {
  const material = unwrapKey(wrappingKey(masterKey, envelope.binding), envelope.wrappedKey);
  if (material === undefined) throw decryptionFailed("The data key");
  return new DataKey(material);
}

/** Throws CUSTOMER_KEY_INVALID if the customer key is wrong, missing or not applicable. */
export function openWithCustomerKey(
  keys: KeyStore,
  envelope: Envelope | undefined,
  customerKey: Uint8Array | undefined,
): DataKey | undefined {
  const invalid = (message: string) => new ServiceError("CUSTOMER_KEY_INVALID", message);
  if (envelope?.mode !== "SSE-C") {
    if (customerKey === undefined) return undefined;
    throw invalid("The object is not encrypted with a customer key. Omit the key.");
  }
  if (customerKey === undefined) {
    throw invalid("The object is encrypted with a customer key. Send the key with the request.");
  }
  const { binding, wrappedKey } = envelope;
  const master = keys.strengthen(customerKey, envelope.keyVersion);
  const material = unwrapKey(wrappingKey(master, binding), wrappedKey);
  if (material === undefined) throw invalid("The customer key does not match the object's key.");
  return new DataKey(material);
}

/** Encrypts inline data, or signs the manifest of stripes that are already encrypted. */
export function sealData({ dataKey, envelope }: ObjectCipher, data: ObjectData) {
  if (data.type === "inline") {
    return { data: { ...data, bytes: dataKey.encryptInline(data.bytes) }, envelope };
  }
  return { data, envelope: { ...envelope, manifestTag: dataKey.sign("manifest", data.segments) } };
}

/** The inverse of `sealData`. */
export function unsealData({ dataKey, envelope }: ObjectCipher, data: ObjectData): ObjectData {
  if (data.type === "inline") return { ...data, bytes: dataKey.decryptInline(data.bytes) };
  if (dataKey.hasSigned("manifest", data.segments, envelope.manifestTag)) return data;
  // The signing key of a multipart upload may have made the tag instead (upload-keys.ts).
  const uploadSigner = new SegmentSigner(dataKey.deriveSigningKey());
  uploadSigner.verify("manifest", data.segments, envelope.manifestTag);
  return data;
}

/**
 * Makes an envelope valid under another name without opening it. The original binding still wraps the
 * data key, and a tag after it authenticates the new name.
 */
export function rebind(
  keys: KeyStore,
  envelope: Envelope,
  bucket: Pick<Bucket, "id">,
  key: string,
): Envelope {
  const [original, name] = [envelope.binding.subarray(0, BINDING_SIZE), bindingOf(bucket, key)];
  if (equalBytes(original, name)) return { ...envelope, binding: original };
  const tag = keys.signBinding(concatBytes(original, name, envelope.wrappedKey));
  return { ...envelope, binding: concatBytes(original, tag.subarray(0, BINDING_SIZE)) };
}

/** Adapts an envelope from a backup, where the SSE-C salt is not sealed. Throws if its key is missing. */
export async function importEnvelope(keys: KeyStore, saved: Envelope): Promise<Envelope> {
  if (saved.mode === "SSE-C") {
    const salt = Buffer.from(saved.keyVersion, "hex");
    if (salt.byteLength !== KEY_SIZE) throw decryptionFailed("The salt");
    return { ...saved, keyVersion: keys.sealSalt(salt) };
  }
  await openDataKey(keys, saved, undefined).catch((error: unknown) => {
    if (!isServiceError(error, "MASTER_KEY_DISABLED")) throw error;
  });
  return saved;
}

/** Throws unless the envelope was created or rebound for this object. */
export function checkBinding(
  keys: KeyStore,
  envelope: Envelope,
  bucket: Pick<Bucket, "id">,
  key: string,
): void {
  if (equalBytes(envelope.binding, rebind(keys, envelope, bucket, key).binding)) return;
  throw decryptionFailed("The name of the object");
}

/** Throws unless the size in the index entry equals the data's size, which reads authenticate. */
export function checkSize(data: ObjectData, size: number): void {
  const dataSize =
    data.type === "inline"
      ? data.bytes.byteLength - TAG_SIZE
      : data.segments.reduce((sum, segment) => sum + segment.size, 0);
  if (size !== dataSize) throw decryptionFailed("The size of the object");
}

function bindingOf({ id }: Pick<Bucket, "id">, key: string): Uint8Array {
  const digest = createHash("sha256").update(JSON.stringify([id, key]));
  return digest.digest().subarray(0, BINDING_SIZE);
}

function wrappingKey(masterKey: Uint8Array, binding: Uint8Array): Uint8Array {
  return deriveKey(masterKey, "data key", toHex(binding.subarray(0, BINDING_SIZE)));
}

export function storedUnencrypted(): ServiceError {
  const message = "Default encryption was enabled during the upload. Send the object again.";
  return new ServiceError("WRITE_NOT_ENCRYPTED", message);
}

export function checkUploadEncrypted(
  bucket: Bucket,
  { envelope }: { readonly envelope: Envelope | undefined },
): void {
  if (envelope !== undefined || !hasDefaultEncryption(bucket)) return;
  const message = "Default encryption was enabled after this upload began. Start a new upload.";
  throw new ServiceError("UPLOAD_NOT_ENCRYPTED", message);
}
