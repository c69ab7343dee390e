/** Who sent a form from a browser: the signature is among its fields, and is over the policy among them. */
import { S3Error } from "../protocol/s3-error.ts";
import { checkAlgorithm, parseCredential } from "./authorization-v4.ts";
import { ANY_SIZE, checkPolicy, type FormFields, type SizeRange } from "./post-policy.ts";
import { signatureDoesNotMatch } from "./signature-mismatch.ts";
import { hmacSha1 } from "./signature-v2.ts";
import { hmacHex, isSameSignature, type SigningKeys } from "./signing-keys.ts";
import { parseBasic } from "./timestamp.ts";

export interface PostForm {
  /** What came in front of the file, by names in lower case; the key with its ${filename} replaced. */
  readonly fields: FormFields;
  /** That of the request: a field that names another one does not count. */
  readonly bucket: string;
  readonly nowMs: number;
}

export interface FormIdentity {
  /** Undefined for who did not sign. */
  readonly accessKey: string | undefined;
  readonly scheme: "v4" | "v2" | "anonymous";
  readonly via: "form";
  /** The policy covers the field that says it. Undefined for version 2. */
  readonly signedMs: number | undefined;
  /** How long the file may be: for checkFileSize. */
  readonly sizes: SizeRange;
}

const FIELDS_V4 = ["x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature"];
const FIELDS_V2 = ["awsaccesskeyid", "signature"];

/** Throws an S3Error unless the form is signed right or not at all. */
export function authenticateForm(
  { fields, bucket, nowMs }: PostForm,
  secretOf: (accessKey: string) => string,
  keys: SigningKeys,
): FormIdentity {
  const isV4 = FIELDS_V4.some((name) => fields.has(name));
  if (!isV4 && !FIELDS_V2.some((name) => fields.has(name))) {
    const [accessKey, signedMs] = [undefined, undefined];
    return { accessKey, scheme: "anonymous", via: "form", signedMs, sizes: ANY_SIZE };
  }
  const [policy = "", ...others] = valuesOf(fields, ["policy", ...(isV4 ? FIELDS_V4 : FIELDS_V2)]);
  const accessKey = isV4
    ? checkV4(policy, others, secretOf, keys)
    : checkV2(policy, others, secretOf);
  const sizes = checkPolicy(policy, new Map([...fields, ["bucket", bucket]]), nowMs);
  const signedMs = isV4 ? parseBasic(fields.get("x-amz-date") ?? "") : undefined;
  return { accessKey, scheme: isV4 ? "v4" : "v2", via: "form", signedMs, sizes };
}

function valuesOf(fields: FormFields, names: readonly string[]): string[] {
  return names.map((name) => {
    const value = fields.get(name);
    if (value !== undefined) return value;
    const message = `The form must have a field named ${name} in front of the file.`;
    const details = { ArgumentName: name, ArgumentValue: "" };
    throw new S3Error("InvalidArgument", message, { details });
  });
}

function checkV4(
  policy: string,
  [algorithm = "", credential = "", , signature = ""]: readonly string[],
  secretOf: (accessKey: string) => string,
  keys: SigningKeys,
): string {
  const refuse = (reason: string) =>
    new S3Error("InvalidArgument", `The signature of the form is not valid; ${reason}`);
  checkAlgorithm(algorithm, refuse);
  const { accessKey, scope } = parseCredential(credential, refuse);
  const key = keys.find(secretOf(accessKey), scope);
  checkSignature({ accessKey, signature, policy, computed: hmacHex(key, policy) });
  return accessKey;
}

function checkV2(
  policy: string,
  [accessKey = "", signature = ""]: readonly string[],
  secretOf: (accessKey: string) => string,
): string {
  checkSignature({ accessKey, signature, policy, computed: hmacSha1(secretOf(accessKey), policy) });
  return accessKey;
}

interface SignedPolicy {
  readonly accessKey: string;
  readonly signature: string;
  readonly policy: string;
  readonly computed: string;
}

function checkSignature({ accessKey, signature, policy, computed }: SignedPolicy): void {
  if (isSameSignature(signature, computed)) return;
  throw signatureDoesNotMatch({ accessKey, signature, stringToSign: policy });
}
