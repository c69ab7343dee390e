/** The headers and the XML document of server-side encryption. */
import { createHash } from "node:crypto";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  checkChildren,
  malformedXml,
  optionalChild,
  optionalText,
  readXml,
  requiredChild,
  requiredText,
  type XmlElement,
  type XmlSource,
} from "../../../client/s3/protocol/xml-reader.ts";
import { fieldsXml, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import { type EncryptionRequest, type EncryptionRule, keyIdOf } from "../../service/encryption.ts";
import type { Envelope } from "../../service/object-metadata.ts";
import { KEY_SIZE } from "../../store/key-store.ts";
import type { HttpRequest } from "./request.ts";

const ALGORITHM = "x-amz-server-side-encryption";
const KEY_ID = "x-amz-server-side-encryption-aws-kms-key-id";
const AES = "AES256";
const KMS = "aws:kms";
const ROOT = "ServerSideEncryptionConfiguration";
const DEFAULTS = "ApplyServerSideEncryptionByDefault";
const BLOCKED = "BlockedEncryptionTypes";

const customerHeaders = (prefix: string) => ({
  algorithm: `${prefix}-customer-algorithm`,
  key: `${prefix}-customer-key`,
  md5: `${prefix}-customer-key-md5`,
});
const CUSTOMER_HEADERS = {
  target: customerHeaders(ALGORITHM),
  source: customerHeaders("x-amz-copy-source-server-side-encryption"),
} as const;

interface EncryptedRequest {
  readonly headers: HttpRequest["headers"];
  /** Whether the request came over HTTPS or directly over loopback. */
  readonly isConfidential: boolean;
}

/** Unlike `invalidArgument`, this omits the value, which may be a key. */
function invalid(name: string, message: string): S3Error {
  return new S3Error("InvalidArgument", message, { details: { ArgumentName: name } });
}

/** The encryption of a request, as policies see it. An unknown algorithm is rejected later. */
export interface EncryptionParameters {
  readonly algorithm?: string | undefined;
  readonly keyId?: string | undefined;
  readonly customerAlgorithm?: string | undefined;
}

export function encryptionParameters(headers: HttpRequest["headers"]): EncryptionParameters {
  return {
    algorithm: headers[ALGORITHM],
    keyId: headers[KEY_ID],
    ...customerKeyParameters(headers, "target"),
  };
}

export function customerKeyParameters(
  headers: HttpRequest["headers"],
  object: keyof typeof CUSTOMER_HEADERS,
): EncryptionParameters {
  return { customerAlgorithm: headers[CUSTOMER_HEADERS[object].algorithm] };
}

export function describeEncryption(request: EncryptionRequest): EncryptionParameters {
  if (request.mode === "SSE-KMS") return { algorithm: KMS, keyId: request.keyId };
  return request.mode === "SSE-S3" ? { algorithm: AES } : { customerAlgorithm: AES };
}

/** Reads the encryption of a new object. Rejects an empty header, which could satisfy a policy. */
export function readEncryption(request: EncryptedRequest): EncryptionRequest | undefined {
  const { [ALGORITHM]: algorithm, [KEY_ID]: keyId } = request.headers;
  const customerKey = readCustomerKey(request);
  if (algorithm === undefined && keyId === undefined) {
    return customerKey && { mode: "SSE-C", customerKey };
  }
  if (customerKey !== undefined) {
    throw invalid(ALGORITHM, `A customer key cannot be combined with ${ALGORITHM}.`);
  }
  checkAlgorithm(algorithm, keyId, [ALGORITHM, KEY_ID]);
  return keyId === undefined ? { mode: "SSE-S3" } : { mode: "SSE-KMS", keyId };
}

function checkAlgorithm(
  algorithm: string | undefined,
  keyId: string | undefined,
  [algorithmName, keyName]: readonly [string, string],
): void {
  if (algorithm !== AES && algorithm !== KMS) {
    throw invalid(algorithmName, `${algorithmName} must be ${AES} or ${KMS}.`);
  }
  if ((algorithm === KMS) !== (keyId !== undefined)) {
    throw invalid(keyName, `${keyName} is required with ${KMS}, and not allowed with ${AES}.`);
  }
}

/** Reads the SSE-C key of the addressed object, or of the source of a copy. */
export function readCustomerKey(
  request: EncryptedRequest,
  object: keyof typeof CUSTOMER_HEADERS = "target",
): Uint8Array | undefined {
  const names = CUSTOMER_HEADERS[object];
  const { [names.algorithm]: algorithm, [names.key]: text, [names.md5]: md5 } = request.headers;
  if (algorithm === undefined && text === undefined && md5 === undefined) return undefined;
  if (!request.isConfidential) {
    throw new S3Error("InvalidRequest", "Requests with a customer key must use HTTPS.");
  }
  if (algorithm !== AES) throw invalid(names.algorithm, `${names.algorithm} must be ${AES}.`);
  const key = Buffer.from(text ?? "", "base64");
  if (key.byteLength !== KEY_SIZE || key.toString("base64") !== text) {
    throw invalid(names.key, `${names.key} must be a 256-bit key in base64.`);
  }
  if (md5 !== createHash("md5").update(key).digest("base64")) {
    throw invalid(names.md5, `${names.md5} must be the MD5 of the key in base64.`);
  }
  return key;
}

/** Rejects a request for SSE-S3 or SSE-KMS where it could have no effect. */
export function rejectEncryptionRequest(headers: HttpRequest["headers"]): void {
  const name = [ALGORITHM, KEY_ID].find((each) => headers[each] !== undefined);
  if (name === undefined) return;
  const message = "The encryption parameters are not applicable to this object.";
  throw new S3Error("InvalidRequest", message, { details: { Header: name } });
}

/** The response headers that describe an object's encryption. `headers` are the request's. */
export function encryptionHeaders(
  envelope: Envelope | undefined,
  headers: HttpRequest["headers"],
): Record<string, string> {
  if (envelope === undefined) return {};
  if (envelope.mode === "SSE-S3") return { [ALGORITHM]: AES };
  if (envelope.mode === "SSE-KMS") return { [ALGORITHM]: KMS, [KEY_ID]: keyIdOf(envelope) };
  const { algorithm, md5 } = CUSTOMER_HEADERS.target;
  const { [md5]: digest } = headers;
  return { [algorithm]: AES, ...(digest !== undefined && { [md5]: digest }) };
}

export function readEncryptionRule(source: XmlSource): EncryptionRule {
  const root = readXml(source, ROOT);
  checkChildren(root, "Rule");
  const rule = requiredChild(root, "Rule");
  checkChildren(rule, DEFAULTS, "BucketKeyEnabled", BLOCKED);
  const blocked = optionalChild(rule, BLOCKED);
  // A rule that only blocks a type means SSE-S3, which is the default of every bucket in Amazon S3.
  const defaults = blocked ? optionalChild(rule, DEFAULTS) : requiredChild(rule, DEFAULTS);
  const keyId = defaults && readDefaultKeyId(defaults);
  const bucketKey = optionalText(rule, "BucketKeyEnabled") ?? "false";
  if (bucketKey !== "true" && bucketKey !== "false") {
    throw malformedXml("BucketKeyEnabled must be true or false.");
  }
  const blockedType = blocked && readBlockedType(blocked);
  return { keyId, hasBucketKey: bucketKey === "true", blockedType };
}

/** Returns undefined for SSE-S3. */
function readDefaultKeyId(defaults: XmlElement): string | undefined {
  checkChildren(defaults, "SSEAlgorithm", "KMSMasterKeyID");
  const keyId = optionalText(defaults, "KMSMasterKeyID");
  checkAlgorithm(requiredText(defaults, "SSEAlgorithm"), keyId, ["SSEAlgorithm", "KMSMasterKeyID"]);
  return keyId;
}

function readBlockedType(blocked: XmlElement): EncryptionRule["blockedType"] {
  checkChildren(blocked, "EncryptionType");
  const type = optionalText(blocked, "EncryptionType");
  if (type === undefined || type === "NONE" || type === "SSE-C") return type;
  throw malformedXml(`The EncryptionType of ${BLOCKED} must be NONE or SSE-C.`);
}

export function encryptionRuleXml({ keyId, hasBucketKey, blockedType }: EncryptionRule): XmlNode {
  const defaults = { SSEAlgorithm: keyId === undefined ? AES : KMS, KMSMasterKeyID: keyId };
  const rule: XmlNode[] = [
    [DEFAULTS, fieldsXml(defaults)],
    ["BucketKeyEnabled", String(hasBucketKey)],
  ];
  if (blockedType !== undefined) rule.push([BLOCKED, [["EncryptionType", blockedType]]]);
  return [ROOT, [["Rule", rule]]];
}
